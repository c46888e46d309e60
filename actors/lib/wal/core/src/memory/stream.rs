//! The files of a streamed log in memory, which can lose what was not synced.

use super::MemoryPieces;
use crate::{Pieces, StreamFiles};
use jaco_model::{ErrorCode, Fault};

/// The files of a [`crate::StreamStore`].
#[derive(Clone, Debug, Default)]
pub struct MemoryStream {
    pub(crate) pieces: MemoryPieces,
    pub(crate) receipt: Vec<u8>,
    synced_receipt: Vec<u8>,
    pub is_full: bool,
    /// The syncs of pieces.
    pub n_syncs: u64,
}

impl MemoryStream {
    /// Cuts the power. The seed decides how much of the unsynced writes survives.
    pub fn crash(&mut self, seed: u64) {
        self.pieces.crash(seed);
        if seed.is_multiple_of(2) {
            self.receipt.clone_from(&self.synced_receipt);
        }
    }

    /// Changes the last byte of the last piece.
    pub fn damage(&mut self) {
        if let Some(byte) = self.pieces.files.values_mut().flatten().next_back() {
            *byte ^= 1;
        }
    }
}

impl StreamFiles for MemoryStream {
    fn numbers(&self) -> Result<Vec<u64>, Fault> {
        self.pieces.numbers()
    }

    fn read(&self, number: u64) -> Result<Vec<u8>, Fault> {
        Ok(self.pieces.files.get(&number).cloned().unwrap_or_default())
    }

    fn create(&mut self, number: u64) -> Result<(), Fault> {
        self.pieces.create(number)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.pieces.append(bytes)
    }

    fn sync(&mut self, number: u64) -> Result<(), Fault> {
        self.n_syncs += 1;
        self.pieces.sync(number)
    }

    fn remove(&mut self, number: u64) -> Result<(), Fault> {
        self.pieces.remove(number)
    }

    fn check_room(&mut self, _: u64) -> Result<(), Fault> {
        if self.is_full {
            return Err(Fault::new(ErrorCode::NoSpace, "the disk is full"));
        }
        Ok(())
    }

    fn read_receipt(&self) -> Result<Vec<u8>, Fault> {
        Ok(self.receipt.clone())
    }

    fn write_receipt(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.receipt = bytes.to_vec();
        Ok(())
    }

    fn sync_receipt(&mut self) -> Result<(), Fault> {
        self.synced_receipt.clone_from(&self.receipt);
        Ok(())
    }
}
