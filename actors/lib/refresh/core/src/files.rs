//! The traits through which a refresh reaches its disks and its peer.
//!
//! They are used as trait objects, so all loops of a refresh are compiled and optimised in this crate.

use crate::{Change, EntryPath, Listed, Stamp};
use jaco_model::Fault;
use std::collections::BTreeMap;

/// The directories that a sender reads, or their copies.
pub trait Files: Sync {
    /// Returns the names of the parts, which must be equal on both sides.
    fn parts(&self) -> &[String];

    /// Visits each root and all entries below it, in any order. Links are not followed.
    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault>;

    /// Like [`Files::list`], but omits the skipped entries and all below them.
    fn list_except(
        &self,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
        visit: &mut dyn FnMut(Listed) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.list(&mut |listed| {
            let is_omitted = listed.path.ancestors().any(|above| is_skipped(&above));
            if is_omitted { Ok(()) } else { visit(listed) }
        })
    }

    /// Returns the paths of those entries of an earlier listing that are gone, or have another stamp.
    /// They are given in their order.
    ///
    /// A real disk answers this several times faster than it lists them.
    fn changed(&self, entries: &[&Listed]) -> Result<Vec<EntryPath>, Fault> {
        let mut stamps = BTreeMap::new();
        if !entries.is_empty() {
            self.list(&mut |listed| {
                stamps.insert(listed.path, listed.stamp);
                Ok(())
            })?;
        }
        let changed =
            entries.iter().filter(|listed| stamps.get(&listed.path) != Some(&listed.stamp));
        Ok(changed.map(|listed| listed.path.clone()).collect())
    }

    /// Opens the regular file that is at this path now, if any.
    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault>;

    /// Calls `work` once on each thread that may read, and returns the first failure.
    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault>;
}

/// A regular file that is open for reading.
pub trait OpenFile: Send + Sync {
    /// Returns its present stamp.
    fn stamp(&self) -> Result<Stamp, Fault>;

    /// Makes each later write change the stamp. Returns false if that is not possible.
    fn flush(&self) -> Result<bool, Fault>;

    /// Returns true only if the range has nothing but zeros.
    fn is_hole(&self, offset: u64, length: u64) -> bool;

    /// Fills the buffer up to the end of the file, and returns the number of bytes.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Fault>;
}

/// The copies that a receiver writes, and its own files beside them.
pub trait Destination: Files {
    /// Fails with `conflict` if an entry that the change needs is absent or of another kind.
    fn apply(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault>;

    /// Returns the present stamp of an entry.
    fn stamp(&mut self, path: &EntryPath) -> Result<Stamp, Fault>;

    /// Fails with `no_space` unless each part can grow by its number of bytes.
    fn check_room(&self, growth: &[u64]) -> Result<(), Fault>;

    /// Makes all changes of the copies durable, also those of an earlier receiver.
    fn sync(&mut self) -> Result<(), Fault>;

    /// Creates an empty file, in place of any present one.
    fn create_work(&mut self, file: WorkFile) -> Result<(), Fault>;

    /// Appends to the file that was created last.
    fn append_work(&mut self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault>;

    /// Fills the buffer and returns true, unless the file is absent or too short.
    fn read_work(&self, file: WorkFile, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault>;

    /// Syncs [`WorkFile::OpenJournal`], and then renames it durably to [`WorkFile::CompleteJournal`].
    fn complete_journal(&mut self) -> Result<(), Fault>;

    /// Removes a file durably, if it exists.
    fn remove_work(&mut self, file: WorkFile) -> Result<(), Fault>;

    /// Returns [`WorkFile::Ledger`], or `None` if it is absent.
    fn read_ledger(&self) -> Result<Option<Vec<u8>>, Fault>;

    /// Replaces [`WorkFile::Ledger`], whole and durably or not at all.
    fn replace_ledger(&mut self, bytes: &[u8]) -> Result<(), Fault>;
}

/// A file in the work directory of a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkFile {
    /// The listing and the hashes of the copies. It only saves reading, and is never synced.
    Index,
    /// The changes of a recovery point that is arriving.
    OpenJournal,
    /// The changes of a whole recovery point, which the copies may have only in part.
    CompleteJournal,
    /// The recovery point that the copies of a standby are.
    Ledger,
}

/// The way to the other side, which keeps the order of the messages.
pub trait Pipe: Sync {
    /// Sends one message of at most [`crate::MESSAGE_BYTES_MAX`] bytes. It may wait for the peer.
    fn send(&self, message: Vec<u8>) -> Result<(), Fault>;
}
