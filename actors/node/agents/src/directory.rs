//! The private directories in which a node keeps the files of its agents and notes on their work.

use jaco_model::{ErrorCode, Fault};
use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Creates a directory and those above it, for this user alone.
pub fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

pub fn unusable(directory: &Path, error: &io::Error) -> Fault {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::StorageFailed };
    Fault::new(code, format!("cannot write to {}: {error}", directory.display()))
}
