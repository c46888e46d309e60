//! Short paths for unix sockets, whose address has at most 107 bytes.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Calls `action` with a short path of the file `name` in a directory of any depth. Needs Linux.
///
/// # Errors
/// Fails if the directory cannot be opened, or `action` fails.
pub fn with_short_path<T>(
    directory: &Path,
    name: &str,
    action: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let directory = File::open(directory)?;
    action(Path::new(&format!("/proc/self/fd/{}/{name}", directory.as_raw_fd())))
}
