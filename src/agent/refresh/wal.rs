//! The files and the thread through which the agents of a standby reach PostgreSQL's WAL.

mod pieces;
mod replica;
mod stream_files;
mod thread;

pub(crate) use replica::Replica;
pub(super) use stream_files::{PIECE_BYTES, StreamDirectory};
pub(super) use thread::WalThread;

use jaco_model::Fault;
use jaco_standby::WalFiles;
use jaco_wal::{Pieces, StreamFiles};
use pieces::PieceFiles;
use std::path::Path;

/// The WAL in a work directory whose lock the agent holds.
pub(super) struct WalDirectories {
    shipped: PieceFiles,
    streamed: StreamDirectory,
}

impl WalDirectories {
    pub(super) fn open(work: &Path) -> Result<WalDirectories, Fault> {
        let shipped = PieceFiles::open(work)?;
        Ok(WalDirectories { shipped, streamed: StreamDirectory::for_reading(work) })
    }
}

impl WalFiles for WalDirectories {
    fn shipped(&mut self) -> &mut dyn Pieces {
        &mut self.shipped
    }

    fn streamed(&self) -> &dyn StreamFiles {
        &self.streamed
    }

    fn was_streamed(&self) -> Result<bool, Fault> {
        self.streamed.exists()
    }

    fn clear_unused_stream(&mut self) -> Result<(), Fault> {
        self.streamed.clear_if_unused()
    }
}
