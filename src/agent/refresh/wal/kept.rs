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
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

/// The log beside the copies. Drop it before the lock of the work directory.
pub(in crate::refresh) struct KeptLog {
    shared: Arc<Mutex<Shared>>,
    /// It disconnects when the thread has ended.
    receiving: Option<mpsc::Receiver<()>>,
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
        Ok(KeptLog { shared, receiving: None })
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
        let (running, ended) = mpsc::channel();
        self.receiving = Some(ended);
        let shared = Arc::clone(&self.shared);
        let peer = Arc::clone(peer);
        let daemon = daemon.clone();
        start_thread("wal", move || {
            // A queue that nobody empties would block the other lane too.
            while let Ok(message) = peer.receive_log() {
                let reached = locked(&shared).keep(&message);
                if let Some(time) = reached {
                    // The other thread fails without a daemon too.
                    let _ = daemon.call(&Request::LogReached(time), &[]);
                }
            }
            drop(running);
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

    /// Waits until all rounds of a pipe that has closed are stored.
    pub(in crate::refresh) fn finish(&self) {
        if let Some(ended) = &self.receiving {
            let _ = ended.recv();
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
        let time = name(ledger).and_then(|name| locked(&self.shared).store.time(name));
        with_log(ledger, time)
    }

    /// Lays the log into copies that are whole, and returns their state.
    pub(in crate::refresh) fn lay(
        &self,
        ledger: &Ledger,
        copies: &mut Copies,
    ) -> Result<StandbyState, Fault> {
        let time = match (ledger.state(), name(ledger)) {
            (StandbyState::Whole { .. } | StandbyState::Diverged { .. }, Some(name)) => {
                let shared = locked(&self.shared);
                shared.store.lay(name, &shared.pieces, copies)?
            }
            _ => None,
        };
        Ok(with_log(ledger, time))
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

fn with_log(ledger: &Ledger, log_time: Option<WallMs>) -> StandbyState {
    let Some(point) = ledger.point() else { return ledger.state() };
    let time = point.time_with_log(log_time.unwrap_or_default());
    let log_time = log_time.filter(|reached| *reached > time);
    match ledger.state() {
        StandbyState::Whole { .. } => {
            StandbyState::Whole { time, is_logged: point.run.is_some(), log_time }
        }
        StandbyState::Diverged { reason, .. } => StandbyState::Diverged { time, log_time, reason },
        state @ (StandbyState::Filling | StandbyState::Damaged(_)) => state,
    }
}
