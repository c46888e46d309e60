//! The writable directories of a followed project, which hold data and get no committed files.

use jaco_manifest::PathKind;
use std::collections::BTreeMap;
use std::path::Path;

/// The files that people commit because git stores no empty directory.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];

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

#[cfg(test)]
mod tests {
    use super::*;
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
}
