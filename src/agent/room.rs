//! The room on a disk. No work fills one beyond 90 %, because the services on it go on writing.

use jaco_kit::disk_use;
use std::fs::File;

/// Stands for the room of a file system that reports no size, as some of FUSE do.
const UNKNOWN_BYTES: u64 = 1 << 50;

/// Returns the bytes that can be added to the file system of `file`.
pub(crate) fn bytes_left(file: &File) -> rustix::io::Result<u64> {
    let (used, available) = disk_use(&rustix::fs::fstatvfs(file)?);
    let usable = used.saturating_add(available);
    if usable == 0 {
        return Ok(UNKNOWN_BYTES);
    }
    Ok(available.saturating_sub(usable / 10))
}
