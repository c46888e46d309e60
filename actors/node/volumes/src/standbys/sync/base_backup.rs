//! The stream as the feed sees it, and the two ends of a base backup.

use super::GroupSync;
use crate::standbys::lock;
use crate::wal_receiver::BackupSession;
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_volumes_core::{SLOT_KEPT_FOR, StreamState, SyncInput, has_wal_of_backup};
use jaco_wire::agent::{BackupEnd, ServerRun, WalReceiverObstacle};
use std::sync::Arc;
use tokio::time::timeout;

/// The time in which the data directory may be read. Dropping it gives the point up.
pub(in crate::standbys) struct BaseBackup {
    pub(in crate::standbys) run: ServerRun,
    pub(in crate::standbys) start: u64,
    group: Arc<GroupSync>,
    session: BackupSession,
}

impl GroupSync {
    pub(in crate::standbys) fn stream_state(&self) -> StreamState {
        use WalReceiverObstacle::{Refused, SeveralServers, UnknownVersion};
        if lock(&self.refused_until).is_some() {
            return StreamState::Refused;
        }
        let check = self.check.borrow().clone();
        let confirmed = *self.confirmed.borrow();
        let has_server = lock(&self.server).is_some();
        match (check, confirmed) {
            (Ok(check), Some((run, confirmed))) if has_server && run == check.server.run => {
                StreamState::Flowing(run, confirmed)
            }
            (Err(Refused { .. } | SeveralServers | UnknownVersion), ..) => StreamState::Refused,
            _ => StreamState::Awaited,
        }
    }

    /// Returns the server's instance while its stream flows.
    pub(in crate::standbys) fn streamed_server(&self) -> Option<InstanceId> {
        let StreamState::Flowing(..) = self.stream_state() else { return None };
        lock(&self.server).as_ref().map(|server| server.instance.id.clone())
    }

    pub(in crate::standbys) async fn begin_base_backup(
        self: &Arc<Self>,
    ) -> Result<BaseBackup, Fault> {
        let (run, wal) = (*self.confirmed.borrow()).ok_or_else(no_stream)?;
        let begun = self.with_wal_receiver(|wal_receiver| async move {
            wal_receiver.handle.begin_backup(run).await
        });
        let begun = begun.await;
        // A server may admit the stream and refuse SQL, and WAL without a point is of no use.
        if let (Err(obstacle @ WalReceiverObstacle::Refused { .. }), None) = (&begun, wal.point) {
            self.refuse_streams(obstacle);
        }
        let session = begun.map_err(|obstacle| no_point(&obstacle))?;
        Ok(BaseBackup { run, start: session.start, group: self.clone(), session })
    }
}

impl BaseBackup {
    /// Returns once the standby has all the WAL that a start from this point needs.
    pub(in crate::standbys) async fn finish(self) -> Result<BackupEnd, Fault> {
        let BaseBackup { run, start, group, mut session } = self;
        let ended = group
            .with_wal_receiver(|_| session.end())
            .await
            .map_err(|obstacle| no_point(&obstacle))?;
        let mut confirmations = group.confirmed.subscribe();
        loop {
            let confirmed = *confirmations.borrow_and_update();
            let has_wal = has_wal_of_backup(run, start, ended.end, confirmed);
            if has_wal.map_err(|obstacle| no_point(&obstacle))? {
                break;
            }
            let changed = group.with_wal_receiver(|_| async {
                Ok(timeout(SLOT_KEPT_FOR, confirmations.changed()).await)
            });
            if !matches!(changed.await, Ok(Ok(_))) {
                return Err(no_stream());
            }
        }
        group.tell(SyncInput::PointSealed { start });
        Ok(ended)
    }
}

fn no_stream() -> Fault {
    no_point(&WalReceiverObstacle::Failed("its WAL does not reach the standby".to_owned()))
}

fn no_point(obstacle: &WalReceiverObstacle) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("cannot copy the running database: {obstacle}"))
}
