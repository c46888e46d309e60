//! Carries out the core's orders that make the commits of a server wait, or let them go on.

use super::GroupSync;
use super::receiving::{is_paused, server_in};
use crate::standbys::halt::kill;
use crate::standbys::lock;
use crate::wal_receiver::Server;
use jaco_model::InstanceId;
use jaco_model::entity::GroupKey;
use jaco_volumes_core::{SyncEffect, SyncInput};
use jaco_wire::agent::{ServerRun, WalReceiverObstacle};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const EXEC_TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE_POLL: Duration = Duration::from_millis(500);

/// The note of a server whose commits may wait. The next daemon needs it if the group has lost both
/// its record and `sync`.
#[derive(Serialize, Deserialize)]
pub(super) struct WaitingServer {
    pub(super) group: GroupKey,
    pub(super) server: InstanceId,
}

/// Each order cancels the one before it.
pub(super) async fn carry_out(group: &GroupSync) -> ! {
    let mut orders = group.order.subscribe();
    loop {
        let order = orders.borrow_and_update().clone();
        let done = async {
            if let Some(result) = perform(group, order).await {
                group.tell(result);
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            _ = orders.changed() => {}
            () = done => {}
        }
    }
}

async fn perform(group: &GroupSync, order: Option<SyncEffect>) -> Option<SyncInput> {
    let volumes = &group.volumes;
    match order? {
        SyncEffect::Prove(run) => Some(SyncInput::Proved(prove(group, run).await)),
        SyncEffect::Release => {
            let mut result = group
                .with_wal_receiver(
                    |wal_receiver| async move { wal_receiver.handle.release().await },
                )
                .await;
            if result.is_err() && group.core().may_commits_wait() {
                result = release_by_exec(group).await;
            }
            Some(released(group, result).await)
        }
        SyncEffect::ReleaseByExec => Some(released(group, release_by_exec(group).await).await),
        SyncEffect::TryExec => {
            let result =
                exec(group, |server| async move { server.probe_exec(volumes).await }).await;
            Some(SyncInput::ExecTried { works: result.is_ok() })
        }
        SyncEffect::EndServer(instance) => {
            kill(&group.key, group.container_of(&instance)?).await;
            None
        }
        SyncEffect::Report(_) | SyncEffect::Acknowledge(_) | SyncEffect::RenewLease { .. } => None,
    }
}

async fn prove(group: &GroupSync, run: ServerRun) -> Result<u64, WalReceiverObstacle> {
    let server = lock(&group.server).clone().ok_or(WalReceiverObstacle::NotReady)?.instance.id;
    *lock(&group.waiting) = Some(server.clone());
    let note = WaitingServer { group: group.key.clone(), server };
    let content = serde_json::to_vec(&note).expect("a note has only strings and numbers");
    let noted = group.volumes.waiting_servers.write(&group.key.to_string(), content).await;
    noted.map_err(|fault| WalReceiverObstacle::Failed(fault.message))?;
    group
        .with_wal_receiver(|wal_receiver| async move { wal_receiver.handle.prove(run).await })
        .await
}

async fn release_by_exec(group: &GroupSync) -> Result<(), WalReceiverObstacle> {
    exec(group, |server| async move { server.release_by_exec(&group.volumes).await }).await
}

async fn released(group: &GroupSync, result: Result<(), WalReceiverObstacle>) -> SyncInput {
    match &result {
        // A note that stays costs the next daemon one more release.
        Ok(()) => drop(group.volumes.waiting_servers.remove(&group.key.to_string()).await),
        Err(obstacle) if group.core().may_commits_wait() => {
            tracing::warn!(group = %group.key, %obstacle, "cannot release the commits of a database");
        }
        Err(_) => {}
    }
    SyncInput::Released { is_done: result.is_ok() }
}

/// Runs a command in the server's replica. A failure may cost the server its life, so one during a
/// pause does not count.
async fn exec<F: Future<Output = Result<(), WalReceiverObstacle>>>(
    group: &GroupSync,
    command: impl Fn(Server) -> F,
) -> Result<(), WalReceiverObstacle> {
    loop {
        let attempt = async {
            let instance = lock(&group.waiting).clone().ok_or(WalReceiverObstacle::NoServer)?;
            command(server_in(group, &instance).await?).await
        };
        let late =
            |_| Err(WalReceiverObstacle::Failed("the Docker Engine does not answer".to_owned()));
        let result = timeout(EXEC_TIMEOUT, attempt).await.unwrap_or_else(late);
        if result.is_ok() || !is_paused(group).await {
            return result;
        }
        sleep(PAUSE_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn the_note_of_0_8_keeps_its_form() {
        samples::assert_round_trip::<WaitingServer>(&serde_json::json!({
            "group": { "deployment": "bank", "service": "db", "slot": { "index": 0 } },
            "server": "bank-db-0.g2",
        }));
    }
}
