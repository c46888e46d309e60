//! The writable directories of a followed project, which hold data and get no committed files.

use crate::Failure;
use jaco_manifest::PathKind;
use std::collections::BTreeMap;
use std::path::Path;

/// The files that people commit because git stores no empty directory.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];

/// The compiler's advice for a person's apply, and that for a follow. An apply on a node would
/// mount a directory that no commit changes.
const ADVICE: [(&str, &str); 3] = [
    (
        "add :ro, run the apply on a node, or start with an empty volume by --new-volumes",
        "add :ro or mount its files one by one, so that commits change them; if it is for data, \
         mount a named volume",
    ),
    ("add :ro, or run the apply on a node", "add :ro, or mount a named volume"),
    ("by --new-volumes", "by your own `jaco apply --new-volumes`"),
];

pub(crate) fn is_placeholder(file: &Path) -> bool {
    PLACEHOLDERS.iter().any(|name| file.ends_with(name))
}

/// Counts the mounted directories of `project` that have only placeholders as empty.
pub(crate) fn ignore_placeholders(project: &Path, mounted: &mut BTreeMap<String, PathKind>) {
    for (path, kind) in mounted {
        let has_project_files = *kind == PathKind::NonEmptyDir && !path.starts_with('/');
        if has_project_files && has_only_placeholders(&project.join(path)) {
            *kind = PathKind::EmptyDir;
        }
    }
}

/// Links are not followed, and anything that cannot be read counts as content.
fn has_only_placeholders(directory: &Path) -> bool {
    let Ok(mut entries) = directory.read_dir() else { return false };
    entries.all(|entry| {
        let Ok(entry) = entry else { return false };
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            return has_only_placeholders(&entry.path());
        }
        is_placeholder(&entry.path())
    })
}

/// Replaces the advice that a follow cannot take.
pub(crate) fn advise_follow(failure: Failure) -> Failure {
    let Failure::Fault(mut body) = failure else { return failure };
    for fault in std::iter::once(&mut body.error).chain(&mut body.errors) {
        for (for_apply, for_follow) in ADVICE {
            fault.message = fault.message.replace(for_apply, for_follow);
        }
        if let Some(hint) = fault.details.get_mut("hint")
            && hint.contains("--new-volumes")
        {
            hint.push_str("; a follow has no such flag, so pass it to your own `jaco apply` first");
        }
    }
    Failure::Fault(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_manifest::Input;
    use std::fs;

    #[test]
    fn a_directory_with_only_placeholders_is_empty() {
        let project = tempfile::tempdir().unwrap();
        for file in ["data/.gitkeep", "data/db/.gitignore", "config/.gitkeep", "config/a/b.keep"] {
            let file = project.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let mut mounted =
            BTreeMap::from(["data", "config"].map(|path| (path.to_owned(), PathKind::NonEmptyDir)));
        ignore_placeholders(project.path(), &mut mounted);
        assert_eq!(mounted["data"], PathKind::EmptyDir);
        assert_eq!(mounted["config"], PathKind::NonEmptyDir);
    }

    #[test]
    fn the_advice_for_a_writable_directory_is_one_that_a_follow_can_take() {
        let text = "services: {web: {image: a, volumes: ['./config:/config']}}";
        let compose = jaco_manifest::parse_document(text, "compose.yaml").unwrap();
        let path_kind = |_: &str| PathKind::NonEmptyDir;
        let outcome = jaco_manifest::compile(&Input {
            name: Some("shop"),
            path_kind: Some(&path_kind),
            ..Input::new(&compose, vec!["compose.yaml".to_owned()])
        });
        let failure = advise_follow(Failure::manifest(outcome.problems.faults()));
        let message = &failure.fault().unwrap().message;
        assert!(message.ends_with("if it is for data, mount a named volume"), "{message}");
    }
}
