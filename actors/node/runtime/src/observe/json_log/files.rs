//! Opens the files of a log. The engine writes `PATH`, and rotates it to `PATH.1`, `PATH.2` and so on.

use bollard::models::ContainerInspectResponse;
use jaco_kit::task;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

/// The files that a log had at one moment. They outlive their rotation and the container.
pub(crate) struct LogFiles {
    pub(super) path: String,
    pub(super) max_files: usize,
    /// Oldest first, and at least one.
    pub(crate) files: Vec<LogFile>,
}

/// An open file, with its size at the time of opening.
#[derive(Clone)]
pub(crate) struct LogFile {
    pub(crate) file: Arc<File>,
    pub(crate) size: u64,
    pub(super) inode: u64,
}

impl LogFiles {
    /// Returns `None` if the files are not plain JSON, or this daemon cannot read them.
    pub(crate) async fn of(found: &ContainerInspectResponse) -> Option<LogFiles> {
        let logging = found.host_config.as_ref()?.log_config.as_ref()?;
        let option = |name: &str| logging.config.as_ref()?.get(name);
        let is_compressed = option("compress").is_some_and(|value| value != "false");
        if logging.typ.as_deref() != Some("json-file") || is_compressed {
            return None;
        }
        let max_files = option("max-file").and_then(|count| count.parse().ok()).unwrap_or(1);
        let path = found.log_path.clone().filter(|path| !path.is_empty())?;
        task::blocking(move || LogFiles::open(&path, max_files)).await.ok()
    }

    /// Goes from the newest name to the oldest, as the files do in a rotation. So a rotation can show
    /// a file twice or leave one name empty, but hides no file.
    pub(crate) fn open(path: &str, max_files: usize) -> io::Result<LogFiles> {
        let mut files: Vec<LogFile> = Vec::new();
        let mut follows_empty_name = false;
        for number in 0..max_files {
            let name = if number == 0 { path.to_owned() } else { format!("{path}.{number}") };
            let Some(opened) = LogFile::open(&name)? else {
                if follows_empty_name {
                    break;
                }
                follows_empty_name = true;
                continue;
            };
            follows_empty_name = false;
            if files.iter().all(|newer| newer.inode != opened.inode) {
                files.push(opened);
            }
        }
        if files.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        files.reverse();
        Ok(LogFiles { path: path.to_owned(), max_files, files })
    }

    /// Returns true if the log has as many files as the engine keeps, so its first lines may be gone.
    pub(crate) fn is_rotated(&self) -> bool {
        self.max_files > 1 && self.files.len() == self.max_files
    }
}

impl LogFile {
    fn open(name: &str) -> io::Result<Option<LogFile>> {
        let file = match File::open(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let metadata = file.metadata()?;
        Ok(Some(LogFile { file: Arc::new(file), size: metadata.len(), inode: metadata.ino() }))
    }
}
