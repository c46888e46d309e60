//! Small files in the data directory, which tell a restarted daemon what its predecessor had begun.

use jaco_kit::task;
use jaco_model::{ErrorCode, Fault};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A directory of notes, which is created with the first one.
#[derive(Clone, Debug)]
pub(crate) struct Notes(pub(crate) PathBuf);

impl Notes {
    /// Stores a note durably.
    pub(crate) async fn write(&self, key: &str, content: Vec<u8>) -> Result<(), Fault> {
        self.access(key, move |directory, file| {
            create_private(directory)?;
            jaco_kit::write_atomic(file, &content)
        })
        .await
    }

    pub(crate) async fn has(&self, key: &str) -> Result<bool, Fault> {
        self.access(key, |_, file| file.try_exists()).await
    }

    /// Removes a note durably, if it exists.
    pub(crate) async fn remove(&self, key: &str) -> Result<(), Fault> {
        self.access(key, |directory, file| match fs::remove_file(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(directory)?.sync_all()),
        })
        .await
    }

    /// Returns the contents of all notes that can be read.
    pub(crate) async fn all(&self) -> Vec<Vec<u8>> {
        let directory = self.0.clone();
        task::blocking(move || {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            let files = entries.map(|entry| entry.path());
            // A file with an extension is the rest of a write that was cut.
            let whole = files.filter(|file| file.extension().is_none());
            whole.filter_map(|file| fs::read(file).ok()).collect()
        })
        .await
    }

    async fn access<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let directory = self.0.clone();
        let file = directory.join(blake3::hash(key.as_bytes()).to_hex().as_str());
        let done = task::blocking(move || work(&directory, &file)).await;
        done.map_err(|error| unusable(&self.0, &error))
    }
}

/// Creates a directory and those above it, for this user alone.
pub(crate) fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

pub(crate) fn unusable(directory: &Path, error: &io::Error) -> Fault {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::StorageFailed };
    Fault::new(code, format!("cannot write to {}: {error}", directory.display()))
}
