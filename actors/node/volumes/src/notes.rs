//! Small files in the data directory, which tell a restarted daemon what its predecessor had begun.

use jaco_agents::{create_private, unusable};
use jaco_kit::task;
use jaco_model::{ErrorCode, Fault};
use serde::de::DeserializeOwned;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A directory of notes, which is created with the first one.
#[derive(Clone, Debug)]
pub(crate) struct Notes(pub(crate) PathBuf);

/// The notes of a directory. One that cannot be read does not hide the others.
#[derive(Debug)]
pub(crate) struct Listing<T> {
    pub(crate) readable: Vec<T>,
    /// Set if there may be more notes.
    pub(crate) failure: Option<Fault>,
}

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

    /// Returns `None` only for a note that does not exist.
    pub(crate) async fn read<T: DeserializeOwned + Send + 'static>(
        &self,
        key: &str,
    ) -> Result<Option<T>, Fault> {
        let file = self.file(key);
        task::blocking(move || read_note(&file)).await
    }

    pub(crate) async fn list<T: DeserializeOwned + Send + 'static>(&self) -> Listing<T> {
        let directory = self.0.clone();
        task::blocking(move || read_notes(&directory)).await
    }

    fn file(&self, key: &str) -> PathBuf {
        self.0.join(blake3::hash(key.as_bytes()).to_hex().as_str())
    }

    async fn access<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let directory = self.0.clone();
        let file = self.file(key);
        let done = task::blocking(move || work(&directory, &file)).await;
        done.map_err(|error| unusable(&self.0, &error))
    }
}

fn read_notes<T: DeserializeOwned>(directory: &Path) -> Listing<T> {
    let mut listing = Listing { readable: Vec::new(), failure: None };
    let files = match files_in(directory) {
        Ok(files) => files,
        Err(error) => return Listing { failure: Some(unreadable(directory, &error)), ..listing },
    };
    // A file with an extension is the rest of a write that was cut.
    for file in files.iter().filter(|file| file.extension().is_none()) {
        match read_note::<T>(file) {
            Ok(note) => listing.readable.extend(note),
            Err(fault) => listing.failure = Some(fault),
        }
    }
    listing
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn read_note<T: DeserializeOwned>(file: &Path) -> Result<Option<T>, Fault> {
    match fs::read(file) {
        // The parser's error could quote the command of a hook.
        Ok(content) => serde_json::from_slice(&content).map(Some).map_err(|_| damaged(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(file, &error)),
    }
}

pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Fault {
    Fault::new(ErrorCode::StorageFailed, format!("cannot read {}: {error}", path.display()))
}

/// The remedy is in the message, because repeated work shows its fault only in the log.
fn damaged(file: &Path) -> Fault {
    let file = file.display();
    let message = format!("{file} is damaged; remove that file to go on without its check");
    Fault::new(ErrorCode::StorageFailed, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_missing_directory_has_no_notes() {
        let parent = tempfile::tempdir().unwrap();
        let notes = Notes(parent.path().join("notes"));
        assert_eq!(notes.read::<u32>("a").await, Ok(None));
        assert_eq!(notes.list::<u32>().await.failure, None);

        fs::write(&notes.0, "").unwrap();
        notes.read::<u32>("a").await.unwrap_err();
        notes.has("a").await.unwrap_err();
        assert!(notes.list::<u32>().await.failure.is_some());
    }

    #[tokio::test]
    async fn a_note_that_cannot_be_read_fails_alone() {
        let directory = tempfile::tempdir().unwrap();
        let notes = Notes(directory.path().to_owned());
        notes.write("sound", b"1".to_vec()).await.unwrap();
        notes.write("damaged", b"{".to_vec()).await.unwrap();
        fs::create_dir(notes.file("unreadable")).unwrap();

        for key in ["damaged", "unreadable"] {
            let fault = notes.read::<u32>(key).await.unwrap_err();
            assert!(fault.message.contains(notes.file(key).to_str().unwrap()), "{fault}");
        }
        assert_eq!(notes.read::<u32>("sound").await, Ok(Some(1)));
        let listing = notes.list::<u32>().await;
        assert_eq!(listing.readable, [1]);
        assert!(listing.failure.is_some());
    }
}
