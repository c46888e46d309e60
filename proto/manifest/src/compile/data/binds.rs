//! Decodes bind mounts. Relative sources are resolved later, in `project_paths.rs`.

use super::mounts::MountDraft;
use crate::compile::decode::context::{Context, Location};
use jaco_model::ErrorCode;
use jaco_model::spec::{Mount, MountKind};

pub(crate) const PROPAGATION: [&str; 6] =
    ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// A bind mount before defaults are applied.
#[derive(Debug, Default)]
pub(crate) struct Bind {
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) read_only: bool,
    pub(crate) create_host_path: Option<bool>,
    pub(crate) propagation: Option<String>,
    pub(crate) recursive: Option<String>,
    pub(crate) selinux: Option<String>,
}

/// Returns true if a mount source is a path rather than a volume name.
pub(crate) fn is_path(source: &str) -> bool {
    source.starts_with(['/', '.', '~', '\\']) || source.contains('/')
}

pub(crate) fn decode(cx: &mut Context, location: &Location, bind: Bind) -> Option<MountDraft> {
    let Bind { source, target, read_only, create_host_path, propagation, recursive, selinux } =
        bind;
    // Loading has already expanded every `~` that it could.
    if source.starts_with(['~', '\\']) {
        fail(cx, location, format!("{source}: cannot resolve this path; use an absolute path"));
        return None;
    }
    let project_path = project_path(&source);
    let trimmed = source.trim_end_matches('/');
    let source = if trimmed.is_empty() { "/" } else { trimmed }.to_owned();
    let kind = MountKind::Bind {
        source,
        create_host_path: create_host_path.unwrap_or(true),
        propagation,
        recursive,
        selinux,
        observed: None,
    };
    Some(MountDraft {
        project_path,
        creates_by_default: create_host_path.is_none(),
        ..Mount { kind, target, read_only }.into()
    })
}

/// Returns the normalised path of a relative source.
pub(crate) fn project_path(source: &str) -> Option<String> {
    (!source.starts_with('/')).then(|| normalise(source))
}

pub(crate) fn fail(cx: &mut Context, location: &Location, message: String) {
    cx.push(location.problem(ErrorCode::BindMountInvalid, message));
}

/// Normalises a relative path: removes `.` and keeps `..` only at the start.
fn normalise(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part != ".." || parts.pop_if(|last| *last != "..").is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_are_normalised() {
        for (path, expected) in [
            ("./data", "data"),
            ("data/db/", "data/db"),
            ("./a/../b", "b"),
            (".", ""),
            ("a/../../../x", "../../x"),
        ] {
            assert_eq!(normalise(path), expected);
        }
    }
}
