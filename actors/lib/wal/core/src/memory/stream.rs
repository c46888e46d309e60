//! The files of the streamed WAL in memory, which can lose what was not synced.

use super::MemoryPieces;
use crate::stream::SECTOR_BYTES;
use crate::{Pieces, StreamFiles};
use jaco_kit_core::hash::splitmix64;
use jaco_model::{ErrorCode, Fault};

/// The files of a [`crate::StreamStore`].
#[derive(Clone, Debug, Default)]
pub struct MemoryStream {
    pub(crate) pieces: MemoryPieces,
    pub(crate) watermark: Vec<u8>,
    synced_watermark: Vec<u8>,
    /// The most bytes of all pieces.
    pub capacity: Option<u64>,
    /// The syncs of pieces and of the watermark.
    pub(crate) n_syncs: u64,
    /// All further syncs fail, as if the power had gone during the first of them.
    pub(crate) n_syncs_max: Option<u64>,
}

impl MemoryStream {
    /// Cuts the power. The seed decides which of the unsynced sectors survive.
    pub fn crash(&mut self, mut seed: u64) {
        if seed.is_multiple_of(2) {
            self.watermark.clone_from(&self.synced_watermark);
        }
        self.pieces.crash(seed);
        for (number, piece) in &mut self.pieces.files {
            let synced = self.pieces.synced_bytes.get(number).copied().unwrap_or(0);
            for sector in piece.chunks_mut(SECTOR_BYTES).skip(synced / SECTOR_BYTES) {
                if splitmix64(&mut seed).is_multiple_of(3) {
                    sector.fill(0);
                }
            }
        }
    }

    /// Changes the last byte of the last piece.
    pub fn damage(&mut self) {
        if let Some(byte) = self.pieces.files.values_mut().flatten().next_back() {
            *byte ^= 1;
        }
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.pieces.files.values().map(|piece| piece.len() as u64).sum()
    }

    fn begin_sync(&mut self) -> Result<(), Fault> {
        if self.n_syncs_max == Some(self.n_syncs) {
            return Err(Fault::new(ErrorCode::StorageFailed, "the power is gone"));
        }
        self.n_syncs += 1;
        Ok(())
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
        self.begin_sync()?;
        self.pieces.sync(number)
    }

    fn remove(&mut self, number: u64) -> Result<(), Fault> {
        self.pieces.remove(number)
    }

    fn check_room(&mut self, bytes: u64) -> Result<(), Fault> {
        if self.capacity.is_some_and(|capacity| self.used_bytes() + bytes > capacity) {
            return Err(Fault::new(ErrorCode::NoSpace, "the disk is full"));
        }
        Ok(())
    }

    fn read_watermark(&self) -> Result<Vec<u8>, Fault> {
        Ok(self.watermark.clone())
    }

    fn write_watermark(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.watermark = bytes.to_vec();
        Ok(())
    }

    fn sync_watermark(&mut self) -> Result<(), Fault> {
        self.begin_sync()?;
        self.synced_watermark.clone_from(&self.watermark);
        Ok(())
    }
}
