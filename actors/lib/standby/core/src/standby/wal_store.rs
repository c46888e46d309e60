//! [`WalStoreAgent`]: stores and confirms the WAL that a primary with `sync` streams (ADR 0100).
//!
//! Commits wait for its confirmations, so it shares no lock and no connection with the agent that takes
//! recovery points. It only reads that agent's ledger, to learn which base backup the copies have. A
//! confirmation says whether the WAL continues that backup, because only then would a promotion
//! have the commits.

use super::stored_wal::PointWal;
use jaco_model::Fault;
use jaco_refresh::{History, Ledger};
use jaco_wal::{Received, StreamFiles, StreamStore, Watermark};
use jaco_wire::agent::{StandbyState, WalConfirmation, WalResume};
use std::time::Duration;

/// The shortest time between two readings of the ledger.
const LEDGER_INTERVAL: Duration = Duration::from_millis(200);

/// The work files of a standby, as its WAL store has them.
pub trait WalStoreFiles {
    fn stream(&mut self) -> &mut dyn StreamFiles;

    /// Returns true while a recovery point is arriving, or is being applied.
    fn has_journal(&self) -> Result<bool, Fault>;

    fn read_ledger(&self) -> Result<Ledger, Fault>;
}

/// The receiver of one stream after the other. It is useless after an error.
#[derive(Debug)]
pub struct WalStoreAgent {
    store: StreamStore,
    ledger: Ledger,
    next_reading: Duration,
}

impl WalStoreAgent {
    /// The WAL is stored in files of about `piece_bytes`.
    pub fn open(files: &mut dyn WalStoreFiles, piece_bytes: usize) -> Result<WalStoreAgent, Fault> {
        let store = StreamStore::open(files.stream(), piece_bytes)?;
        Ok(WalStoreAgent { store, ledger: Ledger::default(), next_reading: Duration::ZERO })
    }

    /// Returns the LSN from which a new stream can continue the stored WAL.
    pub fn connect(&mut self, files: &mut dyn WalStoreFiles) -> Result<Option<WalResume>, Fault> {
        self.follow_ledger(files)?;
        Ok(self.store.connect())
    }

    /// Stores a frame. Returns the final state of the copies if the primary has lost WAL that they have.
    pub fn receive(
        &mut self,
        frame: &[u8],
        files: &mut dyn WalStoreFiles,
    ) -> Result<Option<StandbyState>, Fault> {
        match self.store.receive(frame, files.stream())? {
            Received::Taken => {}
            // On a full disk, only the removal of earlier WAL makes room for the stream.
            Received::Begun => self.follow_ledger(files)?,
            Received::OlderSource => return self.diverged(files).map(Some),
        }
        Ok(None)
    }

    /// Syncs all frames so far, and returns the answer to them. `now` is by any monotonic clock.
    pub fn confirm(
        &mut self,
        files: &mut dyn WalStoreFiles,
        now: Duration,
    ) -> Result<Option<WalConfirmation>, Fault> {
        if now >= self.next_reading {
            self.next_reading = now + LEDGER_INTERVAL;
            self.follow_ledger(files)?;
        }
        self.store.confirm(files.stream())
    }

    fn follow_ledger(&mut self, files: &mut dyn WalStoreFiles) -> Result<(), Fault> {
        // In this order, a point that is applied meanwhile is seen in one of the two.
        let has_journal = files.has_journal()?;
        self.ledger = files.read_ledger()?;
        let is_whole = matches!(self.ledger.state(), StandbyState::Whole { .. });
        self.store.point = match PointWal::of(&self.ledger) {
            PointWal::Streamed(point) if is_whole => Some(point),
            _ => None,
        };
        // Copies that have diverged confirm no commit, but have yet to get their WAL.
        let is_filling = self.ledger.state() == StandbyState::Filling;
        if !has_journal && (is_whole || is_filling) {
            self.store.trim(files.stream())?;
        }
        Ok(())
    }

    fn diverged(&self, files: &mut dyn WalStoreFiles) -> Result<StandbyState, Fault> {
        let reached = Watermark::read(files.stream())?.time().unwrap_or_default();
        let time = self.ledger.point().map_or(reached, |point| point.time_with_wal(reached));
        let wal_time = (reached > time).then_some(reached);
        Ok(StandbyState::Diverged { time, wal_time, reason: History::older_data() })
    }
}
