//! Keeps the containers of a data group paused or stopped for a limited time.
//!
//! The core decides when a hold begins, and stops and starts the containers. `holder.rs` pauses them
//! and keeps the deadline, `note.rs` does so without the daemon, and `audit.rs` checks that nothing
//! has run meanwhile.

mod audit;
mod exec_gate;
mod frozen_exec;
mod healthcheck;
mod holder;
mod note;

pub use audit::{Audit, Breach};
pub use exec_gate::ExecPermit;
pub use healthcheck::SuspendedHealthcheck;
pub(crate) use note::Notes;

use crate::driver::{DriverHandle, engine_unavailable};
use crate::engine::Engine;
use crate::lease_watchdog::Watchdog;
use crate::process::{NotStarted, Process, ProcessSpec};
use crate::watch::Deliver;
use exec_gate::{ClosedGate, ExecGates, retry_while_paused};
use holder::Holder;
use jaco_kit::{Clock, task};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime_core::{HeldRuns, HoldKind, HoldNotice, HoldRequest, Input};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The notices before the end of a hold: `Reserved`, `Stopped` and `Broken`, each at most once.
/// `Ended`, which a restarted core repeats, takes no place: it closes the channel.
const NOTICES_MAX: usize = 3;

/// Containers that are held. Dropping it releases them.
#[derive(Debug)]
pub struct Hold {
    release: oneshot::Sender<()>,
    outcome: oneshot::Receiver<Result<Duration, Fault>>,
}

impl Hold {
    /// Lets the containers go on, and returns the time for which they were held.
    ///
    /// # Errors
    /// Fails if the limit has passed or the data may have changed, which voids the point.
    pub async fn release(self) -> Result<Duration, Fault> {
        drop(self.release);
        self.outcome.await.unwrap_or_else(|_| Err(broken("the daemon is shutting down")))
    }
}

impl DriverHandle {
    /// Pauses or stops the instances' containers for at most `limit`. Nothing of their replicas
    /// starts meanwhile, and nothing else of this cluster that writes to `sources`: engine names of
    /// volumes, or host paths.
    ///
    /// # Errors
    /// Fails with `foreign_writer` if another running container may write to one of `sources`.
    pub async fn hold(
        &self,
        instances: &[Instance],
        sources: &[String],
        kind: HoldKind,
        limit: Duration,
    ) -> Result<Hold, Fault> {
        let holder = Holder {
            engine: self.engine().ok_or_else(engine_unavailable)?,
            link: self.holds().link(self.holds().next_id.fetch_add(1, Relaxed)),
            replicas: instances.iter().map(|instance| instance.id.replica.clone()).collect(),
            sources: sources.to_vec(),
            kind,
            limit,
        };
        let (begin, has_begun) = oneshot::channel();
        let (release, is_released) = oneshot::channel();
        let (end, outcome) = oneshot::channel();
        // The task outlasts a caller that is cancelled, so that it always resumes the containers.
        self.runtime().spawn(task::operation(holder.run(begin, is_released, end)));
        let hold = Hold { release, outcome };
        match has_begun.await {
            Ok(()) => Ok(hold),
            Err(_) => hold.release().await.and(Err(broken("it did not begin"))),
        }
    }

    /// Waits for the end of a hold that has paused a container, given by the engine's id. The caller
    /// keeps the permit until its command has started. A pause of the user has no deadline, so it is
    /// not awaited, and the command fails as in Docker.
    pub async fn between_pauses(&self, container: &str) -> ExecPermit {
        self.holds().exec_gates.enter(container).await
    }

    /// Like [`Engine::start_process`], [between pauses](DriverHandle::between_pauses).
    pub async fn start_after_pause(
        &self,
        engine: &Engine,
        container: &str,
        spec: ProcessSpec,
    ) -> Result<Process, NotStarted> {
        retry_while_paused(async || {
            let _permit = self.between_pauses(container).await;
            engine.start_process(container, spec.clone()).await
        })
        .await
    }
}

/// The holds in progress, and the way between them and the core.
pub(crate) struct Holds {
    cluster_id: String,
    watchdog: Watchdog,
    deliver: Deliver,
    next_id: AtomicU64,
    open: Mutex<BTreeMap<u64, Open>>,
    exec_gates: ExecGates,
}

/// A hold in progress.
struct Open {
    /// `None` once the core has ended the hold.
    notices: Option<mpsc::Sender<HoldNotice>>,
    /// The runs that the core was asked to stop.
    stopped: HeldRuns,
}

impl Holds {
    /// Creates the table, and resumes what an earlier daemon has left held.
    pub(crate) fn start(cluster_id: String, watchdog: Watchdog, deliver: Deliver) -> Arc<Holds> {
        // Notes are named by their id, so ids must differ from those of earlier daemons.
        let next_id = AtomicU64::new(Clock::wall_nanos());
        let holds = Arc::new(Holds {
            cluster_id,
            watchdog,
            deliver,
            next_id,
            open: Mutex::default(),
            exec_gates: ExecGates::default(),
        });
        for note in holds.watchdog.notes().all() {
            tracing::warn!("resuming containers that the previous daemon held for a backup");
            let mut link = holds.link(note.id);
            if note.is_stop {
                link.record_stop(note.runs.clone());
            } else {
                let closed = note.runs.keys().filter_map(|id| holds.exec_gates.try_close(id));
                link.closed_gates.extend(closed);
            }
            tokio::spawn(task::operation(async move { link.finish(&note).await }));
        }
        holds
    }

    /// Passes a notice of the core on to its hold.
    pub(crate) fn notify(&self, id: u64, notice: HoldNotice) {
        let mut holds = self.open();
        let Some(open) = holds.get_mut(&id) else { return };
        if notice == HoldNotice::Ended {
            open.notices = None;
        } else if let Some(notices) = &open.notices {
            let sent = notices.try_send(notice);
            debug_assert!(
                sent.is_ok(),
                "the channel has room, and its receiver outlives the entry"
            );
        }
    }

    /// Tells the core about held stops. It may be a new one that would take them for crashes.
    pub(crate) fn remind_core(&self) {
        let stops: Vec<_> =
            self.open().iter().map(|(id, open)| (*id, open.stopped.clone())).collect();
        for (hold, runs) in stops.into_iter().filter(|(_, runs)| !runs.is_empty()) {
            (self.deliver)(Input::Hold { hold, request: HoldRequest::Recover(runs) });
        }
    }

    fn link(self: &Arc<Holds>, id: u64) -> Link {
        let (sender, notices) = mpsc::channel(NOTICES_MAX);
        self.open().insert(id, Open { notices: Some(sender), stopped: HeldRuns::new() });
        Link { holds: self.clone(), id, notices, closed_gates: Vec::new() }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, Open>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One hold's connection to the core.
struct Link {
    holds: Arc<Holds>,
    id: u64,
    notices: mpsc::Receiver<HoldNotice>,
    /// Those of the containers that the hold pauses.
    closed_gates: Vec<ClosedGate>,
}

impl Link {
    fn send(&self, request: HoldRequest) {
        (self.holds.deliver)(Input::Hold { hold: self.id, request });
    }

    async fn next(&mut self) -> HoldNotice {
        self.notices.recv().await.unwrap_or(HoldNotice::Ended)
    }

    fn record_stop(&self, runs: HeldRuns) {
        if let Some(open) = self.holds.open().get_mut(&self.id) {
            open.stopped = runs;
        }
    }

    /// Completes when the containers of a note run again, and removes the note.
    async fn finish(&mut self, note: &note::Note) {
        if note.is_stop {
            while self.next().await != HoldNotice::Ended {}
            self.holds.watchdog.notes().remove(note.id);
        } else {
            self.holds.watchdog.end_hold(note).await;
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.holds.open().remove(&self.id);
    }
}

fn broken(reason: &str) -> Fault {
    Fault::new(ErrorCode::BackupFailed, format!("the pause of the service was broken: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_notice_is_lost_while_the_holder_is_busy() {
        let directory = tempfile::tempdir().unwrap();
        let watchdog = Watchdog::new(directory.path(), "unix:///nonexistent");
        let holds = Holds::start(String::new(), watchdog, Arc::new(|_| {}));
        let mut link = holds.link(1);
        let notices = [
            HoldNotice::Reserved(Vec::new()),
            HoldNotice::Stopped,
            HoldNotice::Broken(String::new()),
            HoldNotice::Ended,
            HoldNotice::Ended,
        ];
        for notice in &notices {
            holds.notify(1, notice.clone());
        }
        for notice in notices {
            assert_eq!(link.next().await, notice);
        }
    }
}
