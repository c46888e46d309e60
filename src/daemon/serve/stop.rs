//! A planned stop: the other members and the clients are told before the daemon ends.

use super::Daemon;
use crate::daemon::notify;
use jaco_api::Membership;
use std::time::Duration;

/// The time for which clients are asked to go before nothing more is accepted: two of the usual checks of a
/// load balancer.
const LAME_DUCK: Duration = Duration::from_secs(2);

/// The time that a stop waits for another member to take over the lead.
const HAND_OVER: Duration = Duration::from_secs(2);

impl Daemon {
    /// Announces a planned stop, and lets another member lead.
    pub(super) async fn hand_over(&self, code: u8) {
        let Some(member) = self.member.as_ref().filter(|_| code == 0) else { return };
        if let Some(host_stops) = notify::is_host_stopping().await {
            member.hub.announce_stop(host_stops);
        }
        let voters = member.hub.state().nodes.values().filter(|node| node.voter).count();
        if !member.hub.leads() || voters < 2 {
            return;
        }
        member.hub.hand_over();
        let mut membership = self.boards.membership.subscribe();
        let led_by_another = |seen: &Membership| matches!(seen, Membership::Member { node, leader: Some(leader) } if leader != node);
        let handed = tokio::time::timeout(HAND_OVER, membership.wait_for(led_by_another)).await;
        if handed.is_err() {
            tracing::warn!("nobody took over the lead in time");
        }
    }

    /// Lets clients go, and what they have begun end. Inside `jaco up` nobody is in front who could
    /// be told first.
    pub(super) async fn close_doors(&self, code: u8) {
        let Some(member) = self.member.as_ref().filter(|_| code == 0) else { return };
        let lame = if self.options.listens { LAME_DUCK } else { Duration::ZERO };
        let within = Duration::from_millis(self.config.ingress.stop_timeout);
        member.hub.doors().close(lame, within).await;
        // `jaco up` ends right after its containers, and must leave no secret behind.
        if let Err(error) = self.content.store.remove_unused_mounts().await {
            tracing::warn!(%error, "cannot remove unused mounts");
        }
    }
}
