//! The standby's side of the log. A thread stores the rounds, also while a point is being applied.
//!
//! A streamed log has an agent of its own, and is only read here.

use super::pieces::PieceFiles;
use super::stream_files::StreamDirectory;
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::refresh::copies::Copies;
use crate::refresh::peer::{self, Peer};
use crate::refresh::start_thread;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_refresh::{History, Ledger};
use jaco_wal::{Store, StreamedLog, StreamedPoint, Watermark};
use jaco_wire::agent::{Request, StandbyState};
use std::cell::Cell;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

/// The log beside the copies. Drop it before the lock of the work directory.
pub(in crate::refresh) struct KeptLog {
    shared: Arc<Mutex<Shared>>,
    /// It gets one item for each message that the thread has handled, and disconnects at its end.
    receiving: Option<mpsc::Receiver<()>>,
    /// The number of items that were taken from it.
    n_awaited: Cell<u64>,
    streamed: StreamDirectory,
    /// The time of the last sound watermark. One may be read while it is written.
    streamed_time: Cell<Option<WallMs>>,
}

/// Copies that have got their log.
pub(in crate::refresh) struct Laid {
    pub(in crate::refresh) state: StandbyState,
    /// They lack log that their node has confirmed.
    pub(in crate::refresh) is_short: bool,
}

struct Shared {
    store: Store,
    pieces: PieceFiles,
    /// The name of the log of the last point that the daemon was told of.
    shipped: Option<String>,
    /// The reason why no further message is stored.
    failure: Option<Fault>,
}

impl KeptLog {
    pub(in crate::refresh) fn open(work: &Path) -> Result<KeptLog, Fault> {
        let mut pieces = PieceFiles::open(work)?;
        let store = Store::open(&mut pieces)?;
        let shared = Arc::new(Mutex::new(Shared { store, pieces, shipped: None, failure: None }));
        Ok(KeptLog {
            shared,
            receiving: None,
            n_awaited: Cell::new(0),
            streamed: StreamDirectory::for_reading(work),
            streamed_time: Cell::new(None),
        })
    }

    /// Returns the histories that a source must have reached to replace the log of the point.
    pub(in crate::refresh) fn histories(&self, ledger: &Ledger) -> Vec<History> {
        let Some(name) = name(ledger) else { return Vec::new() };
        locked(&self.shared).store.histories(name).to_vec()
    }

    /// Begins to store the rounds that arrive, and to tell the daemon their times.
    pub(in crate::refresh) fn receive(
        &mut self,
        daemon: &Daemon,
        peer: &Arc<Peer>,
    ) -> Result<(), Fault> {
        let (report, handled) = mpsc::channel();
        self.receiving = Some(handled);
        let shared = Arc::clone(&self.shared);
        let peer = Arc::clone(peer);
        let daemon = daemon.clone();
        start_thread("wal", move || {
            // A queue that nobody empties would block the other lane too.
            while let Ok(message) = peer.receive_log() {
                let reached = locked(&shared).keep(&message);
                let _ = report.send(());
                if let Some(time) = reached {
                    // The other thread fails without a daemon too.
                    let _ = daemon.call(&Request::LogReached(time), &[]);
                }
            }
        })
    }

    /// Tells the daemon the time of the log of the ledger's point, now and with each later round.
    pub(in crate::refresh) fn announce(
        &self,
        ledger: &Ledger,
        daemon: &Daemon,
    ) -> Result<(), Fault> {
        locked(&self.shared).shipped = name(ledger).map(str::to_owned);
        let Some(time) = self.time(ledger) else { return Ok(()) };
        daemon.call(&Request::LogReached(time), &[]).map(drop)
    }

    /// Waits until the rounds are stored that the source has sent before its last other message. So
    /// no point of the files counts before the log has reached its mark.
    pub(in crate::refresh) fn await_stored(&self, peer: &Peer) -> Result<(), Fault> {
        let Some(handled) = &self.receiving else { return Ok(()) };
        let n_earlier = peer.n_earlier_logs();
        if n_earlier == self.n_awaited.get() {
            return Ok(());
        }
        for _ in self.n_awaited.replace(n_earlier)..n_earlier {
            handled.recv().map_err(|_| peer::closed())?;
        }
        locked(&self.shared).failure.clone().map_or(Ok(()), Err)
    }

    /// Waits until all rounds of a pipe that has closed are stored.
    pub(in crate::refresh) fn finish(&self) {
        if let Some(handled) = &self.receiving {
            while handled.recv().is_ok() {}
        }
    }

    /// Removes the log of earlier points. Fails if a round could not be stored, because the source
    /// would otherwise go on without points.
    pub(in crate::refresh) fn trim(&self, ledger: &Ledger) -> Result<(), Fault> {
        let Shared { store, pieces, failure, .. } = &mut *locked(&self.shared);
        store.trim(name(ledger), pieces)?;
        failure.clone().map_or(Ok(()), Err)
    }

    /// Removes the streamed log of a group that no longer has `sync`. Call it just after a point.
    pub(in crate::refresh) fn remove_former_stream(&self, ledger: &Ledger) -> Result<(), Fault> {
        if streamed_point(ledger).is_some() {
            return Ok(());
        }
        self.streamed.clear_if_unused()
    }

    /// Returns true if the copies may have the setting that makes commits wait.
    pub(in crate::refresh) fn was_streamed(&self) -> Result<bool, Fault> {
        self.streamed.exists()
    }

    /// Returns the state that the copies would have with the log.
    pub(in crate::refresh) fn state(&self, ledger: &Ledger) -> StandbyState {
        let time = self.time(ledger);
        with_log(ledger, &locked(&self.shared).store, time)
    }

    /// Lays the log into copies that are whole.
    pub(in crate::refresh) fn lay(
        &self,
        ledger: &Ledger,
        copies: &mut Copies,
    ) -> Result<Laid, Fault> {
        if let state @ (StandbyState::Filling | StandbyState::Damaged(_)) = ledger.state() {
            return Ok(Laid { state, is_short: false });
        }
        let Shared { store, pieces, .. } = &*locked(&self.shared);
        let streamed = StreamedLog::read(&self.streamed)?;
        if let Some(point) = streamed_point(ledger) {
            return Ok(match streamed.lay(&point, &self.streamed, copies)? {
                Some(log) => {
                    Laid { state: with_log(ledger, store, log.time), is_short: !log.is_complete }
                }
                None => Laid { state: StandbyState::Damaged(log_lost()), is_short: true },
            });
        }
        let time = match (name(ledger), cut(ledger, store)) {
            (Some(name), Some(mark)) => store.lay_up_to(name, mark, pieces, copies)?,
            (Some(name), None) => store.lay(name, pieces, copies)?,
            (None, _) => None,
        };
        Ok(Laid { state: with_log(ledger, store, time), is_short: !streamed.is_within(copies)? })
    }

    /// Returns the time that the log of the ledger's point has reached.
    fn time(&self, ledger: &Ledger) -> Option<WallMs> {
        if streamed_point(ledger).is_none() {
            return locked(&self.shared).store.time(name(ledger)?);
        }
        // A failure leaves the standby older than it is.
        let time = Watermark::read(&self.streamed).ok().and_then(|watermark| watermark.time());
        self.streamed_time.set(time.or(self.streamed_time.get()));
        self.streamed_time.get()
    }
}

impl Shared {
    /// Stores a message. Returns the time of the shipped log if the message has changed it.
    fn keep(&mut self, message: &[u8]) -> Option<WallMs> {
        if self.failure.is_some() {
            return None;
        }
        let former = self.time();
        self.failure = self.store.receive(message, &mut self.pieces).err();
        let time = self.time();
        if time == former { None } else { time }
    }

    fn time(&self) -> Option<WallMs> {
        self.store.time(self.shipped.as_deref()?)
    }
}

impl Drop for KeptLog {
    fn drop(&mut self) {
        locked(&self.shared).failure = Some(peer::closed());
    }
}

fn name(ledger: &Ledger) -> Option<&str> {
    ledger.point()?.run.as_deref()
}

/// Returns `None` unless the copies have a live point.
pub(in crate::refresh) fn streamed_point(ledger: &Ledger) -> Option<StreamedPoint> {
    StreamedPoint::parse(name(ledger)?)
}

/// As in [`Store::cut`].
fn cut(ledger: &Ledger, store: &Store) -> Option<u64> {
    let point = ledger.point()?;
    store.cut(name(ledger)?, point.log_mark?, point.unlogged_time)
}

fn with_log(ledger: &Ledger, store: &Store, log_time: Option<WallMs>) -> StandbyState {
    let Some(point) = ledger.point() else { return ledger.state() };
    let time = point.time_with_log(log_time.unwrap_or_default());
    let is_ahead = log_time > Some(time) && cut(ledger, store).is_none();
    let log_time = if is_ahead { log_time } else { None };
    match ledger.state() {
        StandbyState::Whole { .. } => {
            StandbyState::Whole { time, is_logged: point.run.is_some(), log_time }
        }
        StandbyState::Diverged { reason, .. } => StandbyState::Diverged { time, log_time, reason },
        state @ (StandbyState::Filling | StandbyState::Damaged(_)) => state,
    }
}

fn log_lost() -> Fault {
    let message = "the log without which the standby's PostgreSQL cannot start is damaged or gone";
    Fault::new(ErrorCode::StorageFailed, message)
        .with("hint", "check the disk of the standby's node")
}
