//! The simulated disks of the agents on a standby's node.

use crate::parts::Parts;
use jaco_model::Fault;
use jaco_refresh::{Destination, HistoryFiles, Inheritance};
use jaco_standby::{StandbyDisk, WalFiles};
use jaco_wal::memory::{MemoryPieces, MemoryStream};
use jaco_wal::{Pieces, StreamFiles};

/// The volume copies of a standby.
pub(super) struct Copies<'a> {
    pub(super) parts: &'a mut Parts,
    pub(super) inheritance: Option<Inheritance>,
    pub(super) kept: Vec<usize>,
}

impl StandbyDisk for Copies<'_> {
    fn copies(&mut self) -> &mut dyn Destination {
        self.parts
    }

    fn unshifted_copies(&mut self) -> &mut dyn Destination {
        self.parts
    }

    fn inheritance(&self) -> Result<Option<Inheritance>, Fault> {
        Ok(self.inheritance.clone())
    }

    fn kept_parts(&mut self) -> Option<(&[usize], &mut dyn HistoryFiles)> {
        Some((&self.kept, self.parts))
    }
}

/// The WAL beside them.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryWal {
    shipped: MemoryPieces,
    pub(crate) streamed: MemoryStream,
    pub(super) was_streamed: bool,
    /// Stands for the lock that a running WAL store has.
    pub(super) is_store_running: bool,
}

impl MemoryWal {
    pub(super) fn crash(&mut self, seed: u64) {
        self.shipped.crash(seed);
        self.streamed.crash(seed);
    }
}

impl WalFiles for MemoryWal {
    fn shipped(&mut self) -> &mut dyn Pieces {
        &mut self.shipped
    }

    fn streamed(&self) -> &dyn StreamFiles {
        &self.streamed
    }

    fn was_streamed(&self) -> Result<bool, Fault> {
        Ok(self.was_streamed)
    }

    fn clear_unused_stream(&mut self) -> Result<(), Fault> {
        if !self.is_store_running {
            self.streamed = MemoryStream::default();
        }
        Ok(())
    }
}
