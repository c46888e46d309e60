//! The patterns of `backup.exclude` or `standby.exclude`, for one part.

use glob::{MatchOptions, Pattern};
use jaco_model::{ErrorCode, Fault};
use std::path::{Path, PathBuf};

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// The files of a part that a backup or a standby omits.
#[derive(Debug, Default)]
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
        let mut absolute = Vec::new();
        let mut anywhere = Vec::new();
        for text in patterns {
            if text.starts_with('/') {
                absolute.push(parse("", text)?);
            } else {
                anywhere.push(parse("**/", text)?);
            }
        }
        Ok(Excludes { target: target.into(), subpath: subpath.into(), absolute, anywhere })
    }

    /// Returns true if a pattern matches this path below the part's root, or a directory above it.
    /// A relative pattern does not match an entry that `is_needed`.
    pub(crate) fn matches(&self, path: &Path, is_needed: impl Fn(&Path) -> bool) -> bool {
        let is_omitted = |entry: &Path| matches_any(&self.anywhere, entry) && !is_needed(entry);
        if !self.anywhere.is_empty() && path.ancestors().any(is_omitted) {
            return true;
        }
        if self.absolute.is_empty() {
            return false;
        }
        // The container sees only the files below the subpath.
        let Ok(mounted) = path.strip_prefix(&self.subpath) else { return false };
        let in_container = PathBuf::from_iter(self.target.iter().chain(mounted));
        in_container.ancestors().any(|entry| matches_any(&self.absolute, entry))
    }
}

fn parse(prefix: &str, text: &str) -> Result<Pattern, Fault> {
    Pattern::new(&format!("{prefix}{}", text.trim_end_matches('/'))).map_err(|error| {
        let message = format!("`exclude` has the pattern {text:?}: {}", error.msg);
        Fault::new(ErrorCode::ValidationFailed, message)
    })
}

fn matches_any(patterns: &[Pattern], path: &Path) -> bool {
    patterns.iter().any(|pattern| pattern.matches_with(&path.to_string_lossy(), OPTIONS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_a_path_in_the_container_or_matches_at_every_depth() {
        let patterns = ["*.log", "tmp/cache/", "/data/a/*.pid", "/other", "data"].map(String::from);
        let excludes = Excludes::new(&patterns, "/data", Path::new("")).unwrap();
        for path in ["x.log", "a/b/.x.log", "a/tmp/cache", "tmp/cache/x", "a/x.pid"] {
            assert!(excludes.matches(Path::new(path), |_| false), "{path}");
        }
        assert!(excludes.matches(Path::new("a/x.pid"), |_| true));
        assert!(!excludes.matches(Path::new("x.log"), |_| true));
        for path in ["x.logs", "cache", "atmp/cache", "a/b/x.pid", "b/a/x.pid", "other"] {
            assert!(!excludes.matches(Path::new(path), |_| false), "{path}");
        }
    }
}
