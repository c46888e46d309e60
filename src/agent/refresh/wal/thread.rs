//! [`WalThread`]: stores the WAL batches that reach a standby, also while a recovery point is applied.

use super::WalDirectories;
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::refresh::peer::{self, Peer};
use crate::refresh::start_thread;
use jaco_model::Fault;
use jaco_standby::StoredWal;
use jaco_wire::agent::Request;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

/// The thread stores nothing once this is dropped, so drop it before the lock of the work directory.
pub(in crate::refresh) struct WalThread {
    shared: Arc<Mutex<(StoredWal, WalDirectories)>>,
    /// It gets one item for each message that the thread has handled, and disconnects at its end.
    handled: mpsc::Receiver<()>,
    /// The number of items that were taken from it.
    n_awaited: u64,
}

impl WalThread {
    pub(in crate::refresh) fn start(
        wal: StoredWal,
        files: WalDirectories,
        daemon: &Daemon,
        peer: &Arc<Peer>,
    ) -> Result<WalThread, Fault> {
        let (report, handled) = mpsc::channel();
        let shared = Arc::new(Mutex::new((wal, files)));
        let thread = WalThread { shared: Arc::clone(&shared), handled, n_awaited: 0 };
        let peer = Arc::clone(peer);
        let daemon = daemon.clone();
        start_thread("wal", move || {
            // It reads on after a failure, because a full queue would block the other lane too.
            while let Ok(message) = peer.receive_wal() {
                let reached = {
                    let (wal, files) = &mut *locked(&shared);
                    wal.receive(&message, files)
                };
                let _ = report.send(());
                if let Some(time) = reached {
                    // The other thread fails without a daemon too.
                    let _ = daemon.call(&Request::WalReached(time), &[]);
                }
            }
        })?;
        Ok(thread)
    }

    pub(in crate::refresh) fn lock(&self) -> MutexGuard<'_, (StoredWal, WalDirectories)> {
        locked(&self.shared)
    }

    /// Waits until all batches are stored that preceded the last result of [`Peer::receive`].
    pub(in crate::refresh) fn await_earlier_batches(&mut self, peer: &Peer) -> Result<(), Fault> {
        let n_earlier = peer.n_earlier_wal_messages();
        if n_earlier == self.n_awaited {
            return Ok(());
        }
        for _ in std::mem::replace(&mut self.n_awaited, n_earlier)..n_earlier {
            self.handled.recv().map_err(|_| peer::closed())?;
        }
        self.lock().0.check_stored()
    }

    /// Waits until all batches of a pipe that has closed are stored.
    pub(in crate::refresh) fn finish(&self) {
        while self.handled.recv().is_ok() {}
    }
}

impl Drop for WalThread {
    fn drop(&mut self) {
        self.lock().0.failure = Some(peer::closed());
    }
}
