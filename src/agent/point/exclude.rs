//! The patterns of `backup.exclude`, for one part.

use glob::{MatchOptions, Pattern};
use jaco_model::{ErrorCode, Fault};
use std::path::{Path, PathBuf};

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// The files of a part that a backup omits.
#[derive(Debug)]
pub(crate) struct Excludes {
    /// The path in the container of the part's directory `subpath`.
    target: PathBuf,
    subpath: PathBuf,
    absolute: Vec<Pattern>,
    anywhere: Vec<Pattern>,
}

impl Excludes {
    pub(crate) fn new(
        patterns: &[String],
        target: &str,
        subpath: &Path,
    ) -> Result<Excludes, Fault> {
        let (mut absolute, mut anywhere) = (Vec::new(), Vec::new());
        for text in patterns {
            let (list, prefix) =
                if text.starts_with('/') { (&mut absolute, "") } else { (&mut anywhere, "**/") };
            let pattern = Pattern::new(&format!("{prefix}{}", text.trim_end_matches('/')));
            list.push(pattern.map_err(|error| {
                let message = format!("`backup.exclude` has the pattern {text:?}: {}", error.msg);
                Fault::new(ErrorCode::ValidationFailed, message)
            })?);
        }
        Ok(Excludes { target: target.into(), subpath: subpath.into(), absolute, anywhere })
    }

    /// Returns true if a pattern matches this path below the part's root, or a directory above it.
    pub(crate) fn matches(&self, path: &Path) -> bool {
        let matches = |pattern: &Pattern, path: &Path| {
            path.ancestors().any(|it| pattern.matches_with(&it.to_string_lossy(), OPTIONS))
        };
        let mounted = || {
            Some(PathBuf::from_iter(
                self.target.iter().chain(path.strip_prefix(&self.subpath).ok()?),
            ))
        };
        self.anywhere.iter().any(|it| matches(it, path))
            || self.absolute.iter().any(|it| mounted().is_some_and(|path| matches(it, &path)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_a_path_in_the_container_or_matches_at_every_depth() {
        let patterns = ["*.log", "tmp/cache/", "/data/a/*.pid", "/other", "data"].map(String::from);
        let excludes = Excludes::new(&patterns, "/data", Path::new("")).unwrap();
        for path in ["x.log", "a/b/.x.log", "a/tmp/cache", "tmp/cache/x", "a/x.pid"] {
            assert!(excludes.matches(Path::new(path)), "{path}");
        }
        for path in ["x.logs", "cache", "atmp/cache", "a/b/x.pid", "b/a/x.pid", "other"] {
            assert!(!excludes.matches(Path::new(path)), "{path}");
        }
    }
}
