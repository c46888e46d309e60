//! Pieces in memory, which can lose what was not synced.

use crate::Pieces;
use jaco_kit_core::hash::splitmix64;
use jaco_model::Fault;
use std::collections::BTreeMap;

/// The files of a [`crate::Store`].
#[derive(Clone, Debug, Default)]
pub struct MemoryPieces {
    pub(crate) files: BTreeMap<u64, Vec<u8>>,
    pub(super) synced_bytes: BTreeMap<u64, usize>,
    appending: u64,
}

impl MemoryPieces {
    /// Cuts the power. The seed decides how much of the unsynced ends survives.
    pub fn crash(&mut self, mut seed: u64) {
        for (number, bytes) in &mut self.files {
            let synced = self.synced_bytes.get(number).copied().unwrap_or(0);
            let unsynced = bytes.len().saturating_sub(synced);
            bytes.truncate(synced + splitmix64(&mut seed) as usize % (unsynced + 1));
        }
    }
}

impl Pieces for MemoryPieces {
    fn numbers(&self) -> Result<Vec<u64>, Fault> {
        Ok(self.files.keys().copied().collect())
    }

    fn create(&mut self, number: u64) -> Result<(), Fault> {
        self.files.insert(number, Vec::new());
        self.synced_bytes.remove(&number);
        self.appending = number;
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.files.entry(self.appending).or_default().extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self, number: u64) -> Result<(), Fault> {
        self.synced_bytes.insert(number, self.files.get(&number).map_or(0, Vec::len));
        Ok(())
    }

    fn read(&self, number: u64, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        let range = offset as usize..offset as usize + buffer.len();
        let Some(bytes) = self.files.get(&number).and_then(|bytes| bytes.get(range)) else {
            return Ok(false);
        };
        buffer.copy_from_slice(bytes);
        Ok(true)
    }

    fn remove(&mut self, number: u64) -> Result<(), Fault> {
        self.files.remove(&number);
        Ok(())
    }
}
