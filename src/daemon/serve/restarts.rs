//! Makes events of a restart. An ending daemon may be unable to write to the Raft log, so it leaves a
//! file, and the next one reports both that end and its own start.

use super::shutdown::End;
use super::{Daemon, EXIT_RESTART};
use crate::boot::RunningMember;
use crate::hub::Hub;
use jaco_api::Membership;
use jaco_kit::task;
use jaco_membership::{Cluster, system_envelope};
use jaco_model::command::{Command, DaemonEnd, DaemonRestart};
use jaco_model::{Fault, NodeId, WallMs};
use std::time::Duration;
use tokio::sync::watch;

const RETRY_AFTER: Duration = Duration::from_secs(2);

impl Daemon {
    pub(super) fn wall_time(&self) -> WallMs {
        WallMs(self.host.clock.wall().0)
    }

    pub(super) fn note_start(&self, member: &RunningMember) {
        let node_dir = self.host.node_dir();
        let last_end = node_dir.daemon_end();
        // This stays if the daemon gets no chance to replace it.
        node_dir.store_daemon_end(DaemonEnd::Unclean);
        let Some(end) = last_end else { return };
        let restart = DaemonRestart { end, started_at: self.wall_time() };
        let membership = self.channels.membership.subscribe();
        task::spawn_local(task::operation(report(member.hub.clone(), membership, restart)));
    }

    pub(super) fn note_end(&self, end: End) {
        if self.member().is_none() {
            return;
        }
        let now = self.wall_time();
        let end = match (self.disk_full_since, end) {
            (Some(since), _) => DaemonEnd::DiskFull { since, until: now },
            (None, End::Exit(code)) if code != EXIT_RESTART => return,
            (None, _) => DaemonEnd::Stopped { at: now },
        };
        self.host.node_dir().store_daemon_end(end);
    }
}

/// Reports the restart as soon as the cluster has a leader.
async fn report(hub: Hub, mut membership: watch::Receiver<Membership>, restart: DaemonRestart) {
    while let Some(node) = node_with_leader(&mut membership).await {
        match propose(&hub, node, restart).await {
            Ok(()) => return,
            Err(fault) => tracing::debug!(%fault, "cannot report the restart yet"),
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Waits until this member knows a leader, and returns its own id.
async fn node_with_leader(membership: &mut watch::Receiver<Membership>) -> Option<NodeId> {
    loop {
        if let Membership::Member { node, leader: Some(_) } = &*membership.borrow_and_update() {
            return Some(node.clone());
        }
        membership.changed().await.ok()?;
    }
}

async fn propose(hub: &Hub, node: NodeId, restart: DaemonRestart) -> Result<(), Fault> {
    hub.propose(&system_envelope(Command::ReportRestart { node, restart })?).await.map(drop)
}
