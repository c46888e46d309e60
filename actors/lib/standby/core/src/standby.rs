//! The agents on a standby's node: [`StandbyAgent`] takes recovery points, and [`settle`] makes the
//! volume copies ready for a promotion.
//!
//! A recovery point changes the copies only from a complete, synced journal, which is applied again
//! after a crash. The [`Ledger`] then records which point they are. WAL is stored beside the copies and
//! goes into `pg_wal` only when they are settled, so the next point finds them as the last one left them.
//!
//! The agent reports a time to its daemon only once the data of that time is durable. An automatic
//! failover relies on that time to limit what it loses.

mod stored_wal;
mod wal_store;

pub use stored_wal::{Settled, StoredWal, WalFiles};
pub use wal_store::{WalStoreAgent, WalStoreFiles};

use crate::{InjectedBug, is_injected};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_refresh::{
    Destination, HistoryFiles, Inheritance, Ledger, Pipe, Scope, StandbySide, Step,
};
use jaco_wire::agent::{PassProgress, Request, StandbyNews, StandbyState};
use std::time::Duration;
use stored_wal::PointWal;

/// The volume copies of a standby, and their history files.
pub trait StandbyDisk {
    fn copies(&mut self) -> &mut dyn Destination;

    /// Returns the copies for changes whose owners are ids of this host, and not of the source.
    fn unshifted_copies(&mut self) -> &mut dyn Destination;

    /// Describes copies that a move has left behind, which are whole without a recovery point.
    fn inheritance(&self) -> Result<Option<Inheritance>, Fault>;

    /// Returns the positions of the parts that pass from one standby to the next, and the history
    /// files of all parts.
    fn kept_parts(&mut self) -> Option<(&[usize], &mut dyn HistoryFiles)>;
}

/// The receiver of recovery points, for the life of one connection. It is useless after an error.
#[derive(Debug)]
pub struct StandbyAgent {
    side: StandbySide,
    /// The times of the last answer to the source and of the one before, by the driver's clock.
    answered_at: Duration,
    answered_before_at: Duration,
}

/// The result of [`StandbyAgent::open`].
#[derive(Debug)]
pub enum Opened {
    Ready(Box<StandbyAgent>),
    /// The copies are diverged or damaged, and take no recovery point.
    Refused(StandbyState),
}

/// Sends a request to the agent's daemon, and waits until that has handled it.
type Tell<'a> = dyn FnMut(Request) -> Result<(), Fault> + 'a;

impl StandbyAgent {
    /// Recovers from any crash, and tells the daemon what the copies have. The key must be random.
    /// With `must_be_whole`, copies without a recovery point are damaged, and are not filled again.
    ///
    /// The clock that the other methods get starts when this one returns.
    pub fn open(
        disk: &mut dyn StandbyDisk,
        wal: &mut StoredWal,
        files: &mut dyn WalFiles,
        key: [u8; 32],
        must_be_whole: bool,
        tell: &mut Tell<'_>,
    ) -> Result<Opened, Fault> {
        let inheritance = disk.inheritance()?;
        let mut side = StandbySide::open(disk.copies(), key, inheritance)?;
        side.require(&wal.histories(side.ledger()));
        if let Some((parts, histories)) = disk.kept_parts() {
            side.keep(parts, histories)?;
        }
        let mut agent =
            StandbyAgent { side, answered_at: Duration::ZERO, answered_before_at: Duration::ZERO };
        match wal.state(agent.side.ledger(), files) {
            StandbyState::Filling if must_be_whole => {
                Ok(Opened::Refused(StandbyState::Damaged(ledger_gone())))
            }
            StandbyState::Diverged { .. } | StandbyState::Damaged(_) => {
                agent.close(disk.copies(), wal, files).map(Opened::Refused)
            }
            state @ (StandbyState::Filling | StandbyState::Whole { .. }) => {
                tell(Request::StandbyNews(StandbyNews { state, age: None }))?;
                agent.side.check_no_point_dropped(disk.copies())?;
                Ok(Opened::Ready(Box::new(agent)))
            }
        }
    }

    /// Handles a message of the source. All WAL that was sent before it must be stored, because the
    /// message may have a cut-off LSN.
    ///
    /// Applying a point can take minutes, in which further WAL must be stored. So this method leaves
    /// the WAL alone, and [`StandbyAgent::follow_up`] must follow each step but [`Step::Taken`].
    pub fn receive(
        &mut self,
        message: &[u8],
        copies: &mut dyn Destination,
        source: &dyn Pipe,
        clock: impl FnOnce() -> Duration,
    ) -> Result<Step, Fault> {
        let step = self.side.receive(message, copies, source)?;
        if step != Step::Taken {
            self.answered_before_at = std::mem::replace(&mut self.answered_at, clock());
        }
        Ok(step)
    }

    /// Tells the daemon of a new time, and removes the WAL of earlier points. Returns the final state
    /// of copies that have diverged.
    pub fn follow_up(
        &self,
        step: Step,
        copies: &mut dyn Destination,
        wal: &mut StoredWal,
        files: &mut dyn WalFiles,
        now: Duration,
        tell: &mut Tell<'_>,
    ) -> Result<Option<StandbyState>, Fault> {
        let ledger = self.side.ledger();
        match step {
            Step::Taken => {}
            Step::Answered => wal.trim(ledger, files)?,
            Step::Advanced(scope, timing) => {
                let state = wal.state(ledger, files);
                let age_at_answer =
                    timing.age_after((self.answered_at - self.answered_before_at).into());
                let age =
                    age_at_answer.std() + wal_lag(&state, timing.time) + (now - self.answered_at);
                tell(Request::StandbyNews(StandbyNews { state, age: Some(age.into()) }))?;
                if let Some(time) = wal.follow_point(ledger, files) {
                    tell(Request::WalReached(time))?;
                }
                wal.trim(ledger, files)?;
                if scope == Scope::All && !matches!(PointWal::of(ledger), PointWal::Streamed(_)) {
                    files.clear_unused_stream()?;
                }
            }
            Step::Diverged => return self.close(copies, wal, files).map(Some),
        }
        Ok(None)
    }

    /// Returns the progress of copies that have no recovery point yet.
    pub fn filling_progress(&self) -> Option<PassProgress> {
        if self.side.ledger().point().is_some() {
            return None;
        }
        self.side.progress()
    }

    /// Copies that have diverged outlast the files of their WAL, so they get it now.
    fn close(
        &self,
        copies: &mut dyn Destination,
        wal: &StoredWal,
        files: &mut dyn WalFiles,
    ) -> Result<StandbyState, Fault> {
        Ok(wal.write_into(copies, self.side.ledger(), files)?.state)
    }
}

/// Returns the time by which the WAL ends before the instant that the source has confirmed.
fn wal_lag(state: &StandbyState, confirmed: WallMs) -> Duration {
    let StandbyState::Whole { time, .. } = state else { return Duration::ZERO };
    Millis(confirmed.0.saturating_sub(time.0)).std()
}

/// Makes the copies a set of files on which their services can start, if they can be: applies or drops
/// the journal, and writes the stored WAL into `pg_wal`. Repeating the call is harmless.
///
/// `wants_new_timeline` keeps a promoted server from archiving segments under the old primary's names.
pub fn settle(
    disk: &mut dyn StandbyDisk,
    files: &mut dyn WalFiles,
    wants_new_timeline: bool,
) -> Result<Settled, Fault> {
    let (settled, ledger) = settle_in_place(disk, files)?;
    if wants_new_timeline && is_one_point(&settled.state) {
        leave_timeline(disk.unshifted_copies(), &ledger)?;
    }
    Ok(settled)
}

/// Settles the copies, and makes `clones` equal to them if they are one recovery point. The clones
/// must shift no ids, and the key must be random.
///
/// `wants_new_timeline` applies only to the clones, because the standby goes on following its primary.
pub fn clone_standby(
    disk: &mut dyn StandbyDisk,
    files: &mut dyn WalFiles,
    clones: &mut (dyn Destination + Send),
    key: [u8; 32],
    wants_new_timeline: bool,
) -> Result<StandbyState, Fault> {
    let (Settled { state, .. }, ledger) = settle_in_place(disk, files)?;
    if let StandbyState::Whole { .. } = state {
        jaco_refresh::clone_files(disk.copies(), clones, key)?;
        if wants_new_timeline {
            leave_timeline(clones, &ledger)?;
        }
    }
    Ok(state)
}

/// Performs the steps of [`settle`] after which the copies can still take recovery points.
fn settle_in_place(
    disk: &mut dyn StandbyDisk,
    files: &mut dyn WalFiles,
) -> Result<(Settled, Ledger), Fault> {
    let inheritance = disk.inheritance()?;
    let mut ledger = Ledger::settle(disk.copies(), inheritance)?;
    let wal = StoredWal::open(files)?;
    let settled = wal.write_into(disk.copies(), &ledger, files)?;
    if let Some((parts, histories)) = disk.kept_parts() {
        ledger.hand_over(parts, &wal.histories(&ledger), histories)?;
    }
    // The new primary has no standby yet, so its commits would wait for ever.
    if is_one_point(&settled.state)
        && files.was_streamed()?
        && !is_injected(InjectedBug::KeptSyncSetting)
    {
        jaco_wal::remove_sync_setting(disk.unshifted_copies())?;
    }
    Ok((settled, ledger))
}

fn is_one_point(state: &StandbyState) -> bool {
    matches!(state, StandbyState::Whole { .. } | StandbyState::Diverged { .. })
}

fn leave_timeline(copies: &mut dyn Destination, ledger: &Ledger) -> Result<(), Fault> {
    match PointWal::of(ledger) {
        PointWal::Streamed(point) => jaco_wal::prepare_base_backup(copies, &point),
        PointWal::Absent | PointWal::Shipped(_) => jaco_wal::request_new_timeline(copies),
    }
}

fn ledger_gone() -> Fault {
    Fault::new(ErrorCode::NotFound, "the file with the time of the standby has been removed")
}
