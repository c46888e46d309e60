//! The stream as the feed sees it, and the two ends of a live point.

use super::GroupSync;
use crate::standbys::lock;
use crate::tap::{BackupSession, Server};
use jaco_model::{ErrorCode, Fault};
use jaco_volumes_core::{SLOT_KEPT_FOR, SyncInput};
use jaco_wire::agent::{BackupEnd, LogConfirmation, ServerRun, TapObstacle};
use std::sync::Arc;
use tokio::time::timeout;

/// The way in which the log of a group reaches its standby.
pub(in crate::standbys) enum StreamState {
    /// The server cannot have a stream, so its log is followed by its files.
    Refused,
    Awaited,
    Flowing(Flow),
}

/// A stream that the standby confirms.
pub(in crate::standbys) struct Flow {
    pub(in crate::standbys) server: Box<Server>,
    pub(in crate::standbys) run: ServerRun,
    pub(in crate::standbys) confirmed: LogConfirmation,
}

/// The time in which the data directory may be read. Dropping it gives the point up.
pub(in crate::standbys) struct LivePoint {
    pub(in crate::standbys) run: ServerRun,
    pub(in crate::standbys) start: u64,
    group: Arc<GroupSync>,
    session: BackupSession,
}

impl GroupSync {
    pub(in crate::standbys) fn stream_state(&self) -> StreamState {
        use TapObstacle::{Refused, SeveralServers, UnknownVersion};
        if lock(&self.refused_until).is_some() {
            return StreamState::Refused;
        }
        let check = self.check.borrow().clone();
        let confirmed = *self.confirmed.borrow();
        match (check, lock(&self.server).clone(), confirmed) {
            (Ok(check), Some(server), Some((run, confirmed))) if run == check.server.run => {
                StreamState::Flowing(Flow { server: Box::new(server), run, confirmed })
            }
            (Err(Refused { .. } | SeveralServers | UnknownVersion), ..) => StreamState::Refused,
            _ => StreamState::Awaited,
        }
    }

    pub(in crate::standbys) async fn begin_point(self: &Arc<Self>) -> Result<LivePoint, Fault> {
        let (run, log) = (*self.confirmed.borrow()).ok_or_else(no_stream)?;
        let begun = self.with_tap(|tap| async move { tap.handle.begin_backup(run).await });
        let begun = begun.await;
        // A server may admit the stream and refuse SQL, and log without a point is of no use.
        if let (Err(obstacle @ TapObstacle::Refused { .. }), None) = (&begun, log.point) {
            self.refuse_streams(obstacle);
        }
        let session = begun.map_err(|obstacle| no_point(&obstacle))?;
        Ok(LivePoint { run, start: session.start, group: self.clone(), session })
    }

    /// As in [`jaco_volumes_core::Synchronizer::give_up_point`].
    pub(in crate::standbys) fn give_up_point(&self) -> bool {
        self.core().give_up_point()
    }
}

impl LivePoint {
    /// Returns once the standby has all the log that a start from this point needs.
    pub(in crate::standbys) async fn finish(self) -> Result<BackupEnd, Fault> {
        let LivePoint { run, start, group, mut session } = self;
        let ended =
            group.with_tap(|_| session.end()).await.map_err(|obstacle| no_point(&obstacle))?;
        let segment_start = start - start.checked_rem(run.segment_bytes).unwrap_or(0);
        let mut confirmations = group.confirmed.subscribe();
        loop {
            let confirmed = *confirmations.borrow_and_update();
            match confirmed {
                Some((other, _)) if other != run => return Err(no_point(&TapObstacle::NewRun)),
                Some((_, log)) if log.start > segment_start => {
                    return Err(no_point(&TapObstacle::Gap));
                }
                Some((_, log)) if log.end >= ended.end => break,
                _ => {}
            }
            let changed = group
                .with_tap(|_| async { Ok(timeout(SLOT_KEPT_FOR, confirmations.changed()).await) });
            if !matches!(changed.await, Ok(Ok(_))) {
                return Err(no_stream());
            }
        }
        group.tell(SyncInput::PointSealed { start });
        Ok(ended)
    }
}

fn no_stream() -> Fault {
    no_point(&TapObstacle::Failed("its log does not reach the standby".to_owned()))
}

fn no_point(obstacle: &TapObstacle) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("cannot copy the running database: {obstacle}"))
}
