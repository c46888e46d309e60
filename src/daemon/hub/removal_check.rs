//! Detects that this node was removed from the cluster while it was unreachable.
//!
//! The peer transport rejects a removed node, so the node queries the join API instead, which needs
//! no client certificate. It accepts its removal if a majority of its known peers confirm it.

use super::Hub;
use jaco_model::{Fault, NodeId};
use jaco_peers::join_call;
use jaco_peers::pki::{JoinToken, spki_digest};
use serde::{Deserialize, Serialize};

/// Discovery rounds without any reply before the join API is queried.
pub(super) const FAILED_ROUNDS_MAX: u32 = 3;

const PATH: &str = "/v1/cluster/standing";

#[derive(Debug, Serialize, Deserialize)]
struct MembershipQuery {
    node: NodeId,
}

/// A node's membership as seen by one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum MembershipStatus {
    Member,
    Removed,
    Unknown,
}

impl Hub {
    /// Handles a membership query on the join API.
    pub(crate) fn membership_status(&self, payload: &[u8]) -> Result<Vec<u8>, Fault> {
        use crate::daemon::membership::internal;
        let MembershipQuery { node } = serde_json::from_slice(payload).map_err(internal)?;
        let inner = self.inner.borrow();
        let state = inner.member.state();
        let has_tombstone = state
            .tombstones
            .values()
            .any(|tombstone| tombstone.node == node && !tombstone.rejoined);
        // `Removed` makes the caller wipe its data, so report it only from an up-to-date state.
        let membership = if state.nodes.contains_key(&node) {
            MembershipStatus::Member
        } else if has_tombstone && inner.member.has_caught_up() && inner.leader.is_some() {
            MembershipStatus::Removed
        } else {
            MembershipStatus::Unknown
        };
        serde_json::to_vec(&membership).map_err(internal)
    }

    /// Queries all known peers and sets the `removed` status channel if a majority confirms.
    pub(super) async fn check_if_removed(&self) {
        let state = self.state();
        let me = self.inner.borrow().me.clone();
        let Some(trust) = state.cluster.as_ref().and_then(|cluster| cluster.trust.as_ref()) else {
            return;
        };
        let Ok(digest) = spki_digest(&trust.certificate) else { return };
        let Ok(body) = serde_json::to_vec(&MembershipQuery { node: me.clone() }) else { return };
        // Only the token's CA digest is used, to verify the server. No secret is sent.
        let token = JoinToken { digest, secret: [0; 16] };
        let others: Vec<String> = state
            .nodes
            .values()
            .filter(|node| node.id != me)
            .map(|node| node.facts.api_address.clone())
            .collect();
        let calls = others.iter().map(|address| join_call(address, &token, PATH, body.clone()));
        let responses = futures_util::future::join_all(calls).await;
        let reports_removed = |(status, bytes): &(u16, Vec<u8>)| {
            *status == 200
                && serde_json::from_slice(bytes).is_ok_and(|membership: MembershipStatus| {
                    membership == MembershipStatus::Removed
                })
        };
        let n_removed = responses.into_iter().flatten().filter(reports_removed).count();
        if n_removed > others.len() / 2 {
            tracing::warn!(n_removed, "other members report that this node was removed");
            self.inner.borrow().channels.removed.send_replace(true);
        }
    }
}
