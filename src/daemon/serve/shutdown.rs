//! Graceful shutdown: notifies peers, transfers leadership and drains the ingress.

use super::Daemon;
use crate::daemon::sd_notify;
use jaco_api::Membership;
use std::time::Duration;

/// Time for draining before the listeners close: two typical load balancer health checks.
const LAME_DUCK: Duration = Duration::from_secs(2);

/// Maximum wait for the leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

impl Daemon {
    /// Announces the stop and transfers leadership. Does nothing unless the exit code is 0.
    pub(super) async fn hand_over(&self, code: u8) {
        let Some(member) = self.member.as_ref().filter(|_| code == 0) else { return };
        if let Some(host_stops) = sd_notify::is_host_stopping().await {
            member.hub.announce_stop(host_stops);
        }
        let voters = member.hub.state().nodes.values().filter(|node| node.voter).count();
        if !member.hub.is_leader() || voters < 2 {
            return;
        }
        member.hub.transfer_leadership();
        let mut membership = self.channels.membership.subscribe();
        let led_by_another = |it: &Membership| matches!(it, Membership::Member { node, leader: Some(leader) } if leader != node);
        let handed =
            tokio::time::timeout(TRANSFER_TIMEOUT, membership.wait_for(led_by_another)).await;
        if handed.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    /// Drains the ingress. `jaco up` skips the lame-duck period, because it has no load balancer.
    pub(super) async fn drain_ingress(&self, code: u8) {
        let Some(member) = self.member.as_ref().filter(|_| code == 0) else { return };
        let lame_duck = if self.options.opens_ports { LAME_DUCK } else { Duration::ZERO };
        let within = Duration::from_millis(self.config.ingress.stop_timeout);
        member.hub.ingress_handles().close(lame_duck, within).await;
        // `jaco up` exits right after its containers and must not leave secrets on disk.
        if let Err(error) = self.content.store.remove_unused_mounts().await {
            tracing::warn!(%error, "cannot remove unused mounts");
        }
    }
}
