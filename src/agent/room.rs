//! The room on a disk. No work fills one beyond 90 %, because the services on it go on writing.

use std::fs::File;

/// Stands for the room of a file system that reports no size, as some of FUSE do.
const UNKNOWN_BYTES: u64 = 1 << 50;

/// Returns the bytes that can be added to the file system of `file`.
pub(crate) fn bytes_left(file: &File) -> rustix::io::Result<u64> {
    let disk = rustix::fs::fstatvfs(file)?;
    // As in `df`, the blocks that are reserved for root do not count.
    let usable = disk.f_blocks.saturating_sub(disk.f_bfree) + disk.f_bavail;
    if usable == 0 {
        return Ok(UNKNOWN_BYTES);
    }
    Ok(disk.f_bavail.saturating_sub(usable / 10).saturating_mul(disk.f_frsize))
}
