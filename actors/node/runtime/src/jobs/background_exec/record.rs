//! The file in which the recorder and the daemon note the course of a command.
//!
//! Each entry is a line of JSON. The recorder holds the file's lock for as long as it lives.

use rustix::process::Pid;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The end of a command in the background.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExecEnd {
    Exited(i64),
    /// The kernel has killed it, because the first process of its container has ended.
    KilledWithContainer,
    /// It has not started, for this reason. The code is the one that a shell would give.
    NotStarted {
        code: i64,
        reason: String,
    },
    /// Its result cannot be known, for this reason.
    Unknown(String),
}

/// One line of a [`Record`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    Started {
        pid: i32,
    },
    /// A daemon has sent SIGTERM.
    Signalled,
    Ended(ExecEnd),
}

/// The path of a command's record. A missing file is a record without entries and recorder.
#[derive(Debug)]
pub(super) struct Record(pub(super) PathBuf);

impl Record {
    pub(super) fn all_in(directory: &Path) -> Vec<Record> {
        let files = fs::read_dir(directory).into_iter().flatten().flatten();
        files.map(|file| Record(file.path())).collect()
    }

    /// Creates the file, and returns it locked.
    pub(super) fn create(&self) -> io::Result<File> {
        if let Some(directory) = self.0.parent() {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        let file = File::options().append(true).create(true).mode(0o600).open(&self.0)?;
        file.try_lock()?;
        Ok(file)
    }

    /// Adds an entry if it can. The engine is the second source of each fact.
    pub(super) fn append(&self, entry: &Entry) {
        let Ok(line) = serde_json::to_string(entry) else { return };
        if let Ok(mut file) = File::options().append(true).open(&self.0) {
            let _ = file.write_all(format!("{line}\n").as_bytes());
        }
    }

    pub(super) fn has_recorder(&self) -> bool {
        File::open(&self.0).is_ok_and(|file| file.try_lock_shared().is_err())
    }

    pub(super) fn pid(&self) -> Option<Pid> {
        self.entries().into_iter().find_map(|entry| match entry {
            Entry::Started { pid } => Pid::from_raw(pid),
            Entry::Signalled | Entry::Ended(_) => None,
        })
    }

    pub(super) fn is_signalled(&self) -> bool {
        self.entries().contains(&Entry::Signalled)
    }

    pub(super) fn end(&self) -> Option<ExecEnd> {
        self.entries().into_iter().find_map(|entry| match entry {
            Entry::Ended(end) => Some(end),
            Entry::Started { .. } | Entry::Signalled => None,
        })
    }

    pub(super) fn remove(&self) {
        // A leftover is a few bytes, until the next boot.
        let _ = fs::remove_file(&self.0);
    }

    fn entries(&self) -> Vec<Entry> {
        let text = fs::read_to_string(&self.0).unwrap_or_default();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_outlast_the_recorder_and_a_torn_one_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let record = Record(directory.path().join("commands/exec"));
        assert!(!record.has_recorder());
        let mut lock = record.create().unwrap();
        record.append(&Entry::Started { pid: 7 });
        assert!(record.has_recorder() && !record.is_signalled());
        assert_eq!(record.end(), None);

        record.append(&Entry::Signalled);
        record.append(&Entry::Ended(ExecEnd::Exited(3)));
        lock.write_all(b"{\"ended\":{\"exi").unwrap();
        lock.unlock().unwrap();
        assert!(!record.has_recorder() && record.is_signalled());
        assert_eq!((record.pid(), record.end()), (Pid::from_raw(7), Some(ExecEnd::Exited(3))));
    }
}
