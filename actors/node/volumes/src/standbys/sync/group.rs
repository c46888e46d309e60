//! [`GroupSync`]: the core of one group, and the facts that the tasks around it share.

use super::slot::Slot;
use crate::standbys::{lock, now};
use crate::volumes::Volumes;
use crate::wal_receiver::{Server, WalReceiver};
use jaco_kit_core::Mono;
use jaco_model::command::SyncReport;
use jaco_model::entity::GroupKey;
use jaco_model::{InstanceId, WallMs};
use jaco_volumes_core::{SyncEffect, SyncInput, Synchronizer};
use jaco_wire::agent::{ServerCheck, ServerRun, WalConfirmation, WalReceiverObstacle};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

const REFUSAL_RETRY: Duration = Duration::from_mins(1);

/// A group with `sync` whose primary is on this node.
pub(in crate::standbys) struct GroupSync {
    pub(super) volumes: Volumes,
    pub(super) key: GroupKey,
    core: Mutex<Synchronizer>,
    /// The core's last report. Each replaces the one before, as does each order.
    pub(super) report: watch::Sender<Option<SyncReport>>,
    pub(super) order: watch::Sender<Option<SyncEffect>>,
    /// The last instance whose commits were made to wait.
    pub(super) waiting: Mutex<Option<InstanceId>>,
    pub(super) server: Mutex<Option<Server>>,
    pub(super) wal_receiver: watch::Sender<Option<Arc<RunningWalReceiver>>>,
    pub(in crate::standbys) check: watch::Sender<Result<Check, WalReceiverObstacle>>,
    /// The time of the next attempt, if the server has refused the last stream.
    pub(super) refused_until: Mutex<Option<Mono>>,
    pub(super) slot: Mutex<Option<Arc<Slot>>>,
    /// `None` between two streams.
    pub(super) confirmed: watch::Sender<Option<(ServerRun, WalConfirmation)>>,
    /// The moving average of the time from a chunk to its confirmation.
    pub(super) commit_delay: Mutex<Option<Duration>>,
}

pub(super) struct RunningWalReceiver {
    pub(super) handle: WalReceiver,
    /// The end of the WAL that it has streamed, which a check may not show yet.
    pub(super) streamed: AtomicU64,
}

#[derive(Clone)]
pub(in crate::standbys) struct Check {
    pub(in crate::standbys) server: ServerCheck,
    pub(super) received_at: WallMs,
}

impl GroupSync {
    pub(super) fn new(volumes: Volumes, key: GroupKey, core: Synchronizer) -> GroupSync {
        GroupSync {
            volumes,
            key,
            core: Mutex::new(core),
            report: watch::Sender::default(),
            order: watch::Sender::default(),
            waiting: Mutex::default(),
            server: Mutex::default(),
            wal_receiver: watch::Sender::default(),
            check: watch::Sender::new(Err(WalReceiverObstacle::NotReady)),
            refused_until: Mutex::default(),
            slot: Mutex::default(),
            confirmed: watch::Sender::default(),
            commit_delay: Mutex::default(),
        }
    }

    /// Steps the core, and passes its effects on. Returns the position to acknowledge, if the input
    /// is a confirmation that releases commits.
    pub(super) fn tell(&self, input: SyncInput) -> Option<u64> {
        // The lock also keeps the effects of two threads in their order.
        let mut core = self.core();
        let mut acknowledged = None;
        for effect in core.step(now(), input) {
            match effect {
                SyncEffect::Acknowledge(position) => acknowledged = Some(position),
                SyncEffect::RenewLease { record, asked_at } => {
                    self.volumes.cluster.renew_lease(record, asked_at);
                }
                SyncEffect::Report(report) => drop(self.report.send_replace(Some(report))),
                order => drop(self.order.send_replace(Some(order))),
            }
        }
        acknowledged
    }

    pub(in crate::standbys) fn core(&self) -> MutexGuard<'_, Synchronizer> {
        lock(&self.core)
    }

    /// Runs `work` with the present WAL receiver, and only for as long as that WAL receiver is in use.
    pub(super) async fn with_wal_receiver<T, F: Future<Output = Result<T, WalReceiverObstacle>>>(
        &self,
        work: impl FnOnce(Arc<RunningWalReceiver>) -> F,
    ) -> Result<T, WalReceiverObstacle> {
        let mut wal_receivers = self.wal_receiver.subscribe();
        let wal_receiver =
            wal_receivers.borrow_and_update().clone().ok_or(WalReceiverObstacle::NotReady)?;
        tokio::select! {
            biased;
            _ = wal_receivers.changed() => Err(WalReceiverObstacle::NotReady),
            result = work(wal_receiver) => result,
        }
    }

    /// Has the WAL shipped from its files, until the next attempt.
    pub(super) fn refuse_streams(&self, obstacle: &WalReceiverObstacle) {
        *lock(&self.refused_until) = Some(now().plus(REFUSAL_RETRY));
        if let Some(slot) = lock(&self.slot).take() {
            slot.is_given_up.notify_one();
        }
        self.tell(SyncInput::StreamFailed(obstacle.clone()));
    }

    pub(super) fn container_of(&self, instance: &InstanceId) -> Option<String> {
        self.volumes.state().instances.get(instance)?.status.container_id.clone()
    }
}
