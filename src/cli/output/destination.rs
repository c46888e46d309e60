//! Decides what a path means that the user has named for output.
//!
//! Only a regular file that is named as such may be replaced. `/dev/stdout` and `/dev/fd/3` can lead
//! to one too, but they name an open descriptor, whose owner has decided whether it appends.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

/// The kernel's limit on the links in one path.
const LINKS_MAX: usize = 40;
/// The mode bit that an entry of `/proc/PID/fd` has if its descriptor is open for writing.
const OWNER_WRITES: u32 = 0o200;

/// The place that a path leads to.
#[derive(Debug)]
pub(crate) enum Destination {
    Stream(Stream),
    /// A regular file, a directory or nothing yet, at an absolute path that is no link.
    Path(PathBuf),
}

/// A destination that is written in place, and never replaced or truncated.
#[derive(Debug)]
pub(crate) enum Stream {
    StandardOutput,
    StandardError,
    /// Another open descriptor.
    Descriptor(PathBuf),
    PipeOrDevice(PathBuf),
}

impl Destination {
    /// Follows the links of a path, also one whose target does not exist yet.
    pub(crate) fn of(given: &Path) -> io::Result<Destination> {
        // The kernel goes first, because it refuses loops and other users' links in `/tmp`.
        let kind = match fs::metadata(given) {
            Ok(found) => Some(found.file_type()),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        if kind.is_some_and(|kind| kind.is_dir()) {
            return given.canonicalize().map(Destination::Path);
        }
        let mut path = std::path::absolute(given)?;
        for _ in 0..LINKS_MAX {
            if let Some(stream) = Stream::of_descriptor(&path) {
                return Ok(Destination::Stream(stream));
            }
            let Ok(target) = fs::read_link(&path) else { break };
            path.pop();
            path.push(target);
        }
        if kind.is_some_and(|kind| !kind.is_file()) {
            return Ok(Destination::Stream(Stream::PipeOrDevice(path)));
        }
        Ok(Destination::Path(path))
    }
}

impl Stream {
    /// Recognises an entry of `/dev/fd`, which on Linux is a link to `/proc/PID/fd`.
    fn of_descriptor(path: &Path) -> Option<Stream> {
        let directory = path.parent()?.canonicalize().ok()?;
        let is_own = directory == Path::new("/dev/fd")
            || fs::canonicalize("/proc/self/fd").is_ok_and(|own| own == directory);
        let is_of_a_process = directory.starts_with("/proc")
            && directory.components().next_back() == Some(Component::Normal("fd".as_ref()));
        match path.file_name()?.to_str()? {
            "1" if is_own => Some(Stream::StandardOutput),
            "2" if is_own => Some(Stream::StandardError),
            _ if is_own || is_of_a_process => Some(Stream::Descriptor(path.to_owned())),
            _ => None,
        }
    }

    /// Opens it for writing. A named pipe blocks until it has a reader.
    pub(crate) fn open(&self) -> io::Result<File> {
        match self {
            Stream::StandardOutput => Ok(io::stdout().as_fd().try_clone_to_owned()?.into()),
            Stream::StandardError => Ok(io::stderr().as_fd().try_clone_to_owned()?.into()),
            Stream::Descriptor(path) => {
                if path.symlink_metadata()?.permissions().mode() & OWNER_WRITES == 0 {
                    let message = "this descriptor is not open for writing";
                    return Err(io::Error::new(ErrorKind::PermissionDenied, message));
                }
                // Linux opens the file anew, and would write from its start.
                File::options().append(true).open(path)
            }
            Stream::PipeOrDevice(path) => File::options().write(true).open(path),
        }
    }
}

/// Returns true if what is printed would end up in `file`.
pub(super) fn is_standard_output(file: &File) -> bool {
    let identity = |file: &File| file.metadata().map(|found| (found.dev(), found.ino())).ok();
    let output = Stream::StandardOutput.open().ok().and_then(|output| identity(&output));
    output.is_some() && output == identity(file)
}
