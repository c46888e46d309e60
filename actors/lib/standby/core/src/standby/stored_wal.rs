//! [`StoredWal`]: the WAL beside a standby's volume copies, and the time to which it brings them.
//!
//! The seal of a recovery point names the WAL that may continue it, and no other WAL is ever written
//! into that point. The standby's time is that of its oldest data, so WAL advances it only up to the
//! time of the files beside the database.

use crate::{InjectedBug, is_injected};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_refresh::{Destination, History, Ledger};
use jaco_wal::{Pieces, Store, StreamFiles, StreamedPoint, StreamedWal, Watermark};
use jaco_wire::agent::StandbyState;

/// The files in which a standby keeps both kinds of WAL.
pub trait WalFiles {
    fn shipped(&mut self) -> &mut dyn Pieces;

    /// Only a [`crate::WalStoreAgent`] writes these.
    fn streamed(&self) -> &dyn StreamFiles;

    /// Returns true if the standby has ever had `sync`.
    fn was_streamed(&self) -> Result<bool, Fault>;

    /// Removes the streamed WAL, unless its agent runs.
    fn clear_unused_stream(&mut self) -> Result<(), Fault>;
}

/// The WAL that may continue a recovery point.
pub(super) enum PointWal<'a> {
    Absent,
    /// Batches that were read from `pg_wal`, by their name in the [`Store`].
    Shipped(&'a str),
    /// The stream of the WAL receiver. The point is a base backup.
    Streamed(StreamedPoint),
}

impl<'a> PointWal<'a> {
    /// Decodes the one field in which the ledger stores either kind.
    pub(super) fn of(ledger: &'a Ledger) -> PointWal<'a> {
        match ledger.point().and_then(|point| point.wal_name.as_deref()) {
            Some(name) => {
                StreamedPoint::parse(name).map_or(PointWal::Shipped(name), PointWal::Streamed)
            }
            None => PointWal::Absent,
        }
    }

    fn shipped(self) -> Option<&'a str> {
        if let PointWal::Shipped(name) = self { Some(name) } else { None }
    }
}

/// Volume copies that have got their WAL.
#[derive(Debug)]
pub struct Settled {
    pub state: StandbyState,
    /// They lack WAL that their node has confirmed, so they may lack acknowledged commits.
    pub has_short_wal: bool,
}

/// One agent's view of the [`WalFiles`].
#[derive(Debug)]
pub struct StoredWal {
    store: Store,
    /// The name of the shipped WAL of the last point that the daemon was told of.
    followed: Option<String>,
    /// The time of the last sound watermark of the stream. One may be read while it is written.
    streamed_time: Option<WallMs>,
    /// The reason why no further batch is stored.
    pub failure: Option<Fault>,
}

impl StoredWal {
    pub fn open(files: &mut dyn WalFiles) -> Result<StoredWal, Fault> {
        let store = Store::open(files.shipped())?;
        Ok(StoredWal { store, followed: None, streamed_time: None, failure: None })
    }

    /// Stores a message of the [`crate::WalShipper`] durably. Returns the time to tell the daemon, if
    /// the message has advanced the WAL of the standby's point.
    pub fn receive(&mut self, message: &[u8], files: &mut dyn WalFiles) -> Option<WallMs> {
        if self.failure.is_some() {
            return None;
        }
        let before = self.followed_time();
        self.failure = self.store.receive(message, files.shipped()).err();
        self.followed_time().filter(|after| Some(*after) != before)
    }

    /// Fails if a batch could not be stored. The source would otherwise go on without recovery points.
    pub fn check_stored(&self) -> Result<(), Fault> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Returns the histories that a source must have reached to replace the WAL of the point.
    pub fn histories(&self, ledger: &Ledger) -> Vec<History> {
        let Some(name) = PointWal::of(ledger).shipped() else { return Vec::new() };
        self.store.histories(name).to_vec()
    }

    /// Makes [`StoredWal::receive`] report on the WAL of this point, and returns its present time.
    pub(super) fn follow_point(&mut self, ledger: &Ledger, files: &dyn WalFiles) -> Option<WallMs> {
        self.followed = PointWal::of(ledger).shipped().map(str::to_owned);
        self.time(ledger, files)
    }

    /// Removes the shipped WAL of earlier points.
    pub(super) fn trim(&mut self, ledger: &Ledger, files: &mut dyn WalFiles) -> Result<(), Fault> {
        self.store.trim(PointWal::of(ledger).shipped(), files.shipped())?;
        self.check_stored()
    }

    /// Returns the state that the copies would have with their WAL.
    pub(super) fn state(&mut self, ledger: &Ledger, files: &dyn WalFiles) -> StandbyState {
        let wal_time = self.time(ledger, files);
        self.state_with(ledger, wal_time)
    }

    /// Writes the WAL into the `pg_wal` of copies that are whole.
    pub(super) fn write_into(
        &self,
        copies: &mut dyn Destination,
        ledger: &Ledger,
        files: &mut dyn WalFiles,
    ) -> Result<Settled, Fault> {
        if let state @ (StandbyState::Filling | StandbyState::Damaged(_)) = ledger.state() {
            return Ok(Settled { state, has_short_wal: false });
        }
        let streamed = StreamedWal::read(files.streamed())?;
        let (wal_time, is_complete) = match PointWal::of(ledger) {
            PointWal::Streamed(point) => {
                match streamed.write_wal(&point, files.streamed(), copies)? {
                    Some(written) => (written.time, written.is_complete),
                    None => {
                        let state = StandbyState::Damaged(wal_of_base_backup_lost());
                        return Ok(Settled { state, has_short_wal: true });
                    }
                }
            }
            PointWal::Shipped(name) => {
                let end = self.cutoff_lsn(ledger).unwrap_or(u64::MAX);
                let time = self.store.write_wal_up_to(name, end, files.shipped(), copies)?;
                (time, streamed.is_within(copies)?)
            }
            // The last point of a server that has shut down has all WAL that it had streamed.
            PointWal::Absent => (None, streamed.is_within(copies)?),
        };
        Ok(Settled { state: self.state_with(ledger, wal_time), has_short_wal: !is_complete })
    }

    /// Returns the time that the WAL of the ledger's point has reached.
    fn time(&mut self, ledger: &Ledger, files: &dyn WalFiles) -> Option<WallMs> {
        match PointWal::of(ledger) {
            PointWal::Absent => None,
            PointWal::Shipped(name) => self.store.time(name),
            PointWal::Streamed(_) => {
                // After a failure, the standby only seems older than it is.
                let time = Watermark::read(files.streamed()).ok().and_then(|mark| mark.time());
                self.streamed_time = time.or(self.streamed_time);
                self.streamed_time
            }
        }
    }

    fn followed_time(&self) -> Option<WallMs> {
        self.store.time(self.followed.as_deref()?)
    }

    /// Returns `None` if a promotion replays all WAL.
    fn cutoff_lsn(&self, ledger: &Ledger) -> Option<u64> {
        if is_injected(InjectedBug::UncutWal) {
            return None;
        }
        let point = ledger.point()?;
        self.store.cut(PointWal::of(ledger).shipped()?, point.wal_cutoff?, point.outside_wal_time)
    }

    /// The state has a separate time of the WAL if the database would be newer than the other files.
    fn state_with(&self, ledger: &Ledger, wal_time: Option<WallMs>) -> StandbyState {
        let Some(point) = ledger.point() else { return ledger.state() };
        let time = point.time_with_wal(wal_time.unwrap_or_default());
        let is_ahead = wal_time > Some(time) && self.cutoff_lsn(ledger).is_none();
        let wal_time = if is_ahead { wal_time } else { None };
        match ledger.state() {
            StandbyState::Whole { .. } => {
                StandbyState::Whole { time, is_covered_by_wal: point.wal_name.is_some(), wal_time }
            }
            StandbyState::Diverged { reason, .. } => {
                StandbyState::Diverged { time, wal_time, reason }
            }
            state @ (StandbyState::Filling | StandbyState::Damaged(_)) => state,
        }
    }
}

fn wal_of_base_backup_lost() -> Fault {
    let message = "the WAL without which the standby's PostgreSQL cannot start is damaged or gone";
    Fault::new(ErrorCode::StorageFailed, message)
        .with("hint", "check the disk of the standby's node")
}
