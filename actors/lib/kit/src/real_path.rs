//! Resolves symlinks in a path that need not exist.

use std::path::{Path, PathBuf};

/// Resolves symlinks in the longest prefix of `path` that exists.
pub fn real_path(path: &Path) -> PathBuf {
    let real = |above: &Path| {
        Some(std::fs::canonicalize(above).ok()?.join(path.strip_prefix(above).ok()?))
    };
    path.ancestors().find_map(real).unwrap_or_else(|| path.to_owned())
}
