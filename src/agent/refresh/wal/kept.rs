//! The standby's side of the log. A thread stores the rounds, also while a point is being applied.

use super::pieces::PieceFiles;
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::refresh::copies::Copies;
use crate::refresh::peer::{self, Peer};
use crate::refresh::start_thread;
use jaco_model::{Fault, WallMs};
use jaco_refresh::{History, Ledger};
use jaco_wal::Store;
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
        Ok(KeptLog { shared, receiving: None, n_awaited: Cell::new(0) })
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
        let reached = locked(&self.shared).time();
        let Some(time) = reached else { return Ok(()) };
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

    /// Returns the state that the copies would have with the log.
    pub(in crate::refresh) fn state(&self, ledger: &Ledger) -> StandbyState {
        let store = &locked(&self.shared).store;
        with_log(ledger, store, name(ledger).and_then(|name| store.time(name)))
    }

    /// Lays the log into copies that are whole, and returns their state.
    pub(in crate::refresh) fn lay(
        &self,
        ledger: &Ledger,
        copies: &mut Copies,
    ) -> Result<StandbyState, Fault> {
        let Shared { store, pieces, .. } = &*locked(&self.shared);
        let time = match (ledger.state(), name(ledger)) {
            (StandbyState::Whole { .. } | StandbyState::Diverged { .. }, Some(name)) => {
                match cut(ledger, store) {
                    Some(mark) => store.lay_up_to(name, mark, pieces, copies)?,
                    None => store.lay(name, pieces, copies)?,
                }
            }
            _ => None,
        };
        Ok(with_log(ledger, store, time))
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
