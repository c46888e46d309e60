//! The requests that end this process, so that the next one starts in another lineage.

use super::Daemon;
use super::lifecycle::JoinReply;
use crate::main_requests::Request;
use jaco_endpoints::view::{JoinRequest, RecoverRequest, RecoveryView};
use jaco_kit::task;
use jaco_membership::Exit;
use jaco_membership_core::Life;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;
use tokio::sync::oneshot;

const POSTPONE_BY: Duration = Duration::from_millis(200);

impl Daemon {
    /// Returns true if `jaco restore` has filled the data directory of this uninitialised daemon.
    pub(super) fn was_restored(&self) -> bool {
        matches!(self.life, Life::Uninitialized) && self.host.node_dir().has_marker()
    }

    pub(super) fn is_rejoining(&self) -> bool {
        matches!(self.life, Life::Rejoining(_))
    }

    /// Queues a request again, because a fenced node tries to rejoin by itself most of the time.
    pub(super) fn postpone(&self, request: Request) {
        let requests = self.requests.clone();
        task::spawn_local(task::operation(async move {
            tokio::time::sleep(POSTPONE_BY).await;
            // Sending fails only if the daemon is stopping.
            let _ = requests.send(request).await;
        }));
    }

    /// Runs `cluster recover`, on a member or on a node that is fenced.
    pub(super) fn recover(
        &mut self,
        request: RecoverRequest,
        reply_tx: oneshot::Sender<Result<RecoveryView, Fault>>,
    ) {
        let hub = self.member().map(|member| member.hub.clone());
        // The state `Rejoining` keeps other requests away from the log.
        if let Some(Err(fault)) = hub.is_none().then(|| self.life.begin_rejoin()) {
            return drop(reply_tx.send(Err(fault)));
        }
        let host = self.host.clone();
        let exit = self.channels.exit.clone();
        let requests = self.requests.clone();
        task::spawn_local(task::operation(async move {
            let outcome = match &hub {
                Some(hub) => {
                    async {
                        jaco_membership::recover(&host, Some(hub.running().await?), &request).await
                    }
                    .await
                }
                None => jaco_membership::recover(&host, None, &request).await,
            };
            if outcome.as_ref().is_ok_and(|view| view.recovered) {
                tracing::warn!(
                    "this node rescues the cluster; exiting to restart as its only voter"
                );
                exit.send_replace(Some(Exit::Restart));
            } else if hub.is_none() {
                let _ = requests.send(Request::EndRecover).await;
            }
            drop(reply_tx.send(outcome));
        }));
    }

    /// Runs `node join` on a node that is in a cluster already. It fails with `refusal` unless the
    /// peer belongs to a restored or rescued form of that cluster.
    pub(super) fn return_to(&self, request: JoinRequest, refusal: Fault, reply_tx: JoinReply) {
        if refusal.code != ErrorCode::ClusterAlreadyInitialized && !self.is_rejoining() {
            return drop(reply_tx.send(Err(refusal)));
        }
        let host = self.host.clone();
        let exit = self.channels.exit.clone();
        let hub = self.member().map(|member| member.hub.clone());
        task::spawn_local(task::operation(async move {
            let has_leader = async {
                let Some(hub) = hub else { return false };
                hub.has_live_leader().await
            };
            let outcome = jaco_membership::return_to(&host, &request, has_leader).await;
            let outcome = outcome.and_then(|view| view.ok_or(refusal));
            if outcome.is_ok() {
                tracing::warn!("this node has joined the recovered cluster; exiting to restart");
                exit.send_replace(Some(Exit::Restart));
            }
            drop(reply_tx.send(outcome));
        }));
    }
}
