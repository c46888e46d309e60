//! Asks members for their lineage. The join API answers nodes of any lineage, also removed ones.

use crate::calls::StandingRequest;
use futures_util::future::join_all;
use jaco_endpoints::LINEAGE_PATH;
use jaco_membership_core::lineage::rank;
use jaco_membership_core::messages::{LineageReport, PeerRecord};
use jaco_model::NodeId;
use jaco_model::entity::Lineage;
use jaco_peers::pki::spki_digest;
use jaco_peers::{Pins, join_call};
use jaco_raft::Marker;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn of(marker: &Marker) -> Lineage {
    Lineage { epoch: marker.epoch, id: marker.lineage }
}

/// Returns a member's report. `roots` is the cluster CA's certificate.
pub(crate) async fn query(me: &NodeId, roots: &str, peer: &PeerRecord) -> Option<LineageReport> {
    let pins = Pins { ca: spki_digest(roots).ok()?, key: peer.key.clone() };
    query_at(me, &peer.api_address, &pins).await.filter(|report| report.node == peer.node)
}

/// Returns the report of whichever node of this cluster CA is at `address`.
pub(crate) async fn query_at(me: &NodeId, address: &str, pins: &Pins) -> Option<LineageReport> {
    let body = serde_json::to_vec(&StandingRequest { node: me.clone() }).ok()?;
    let response = tokio::time::timeout(TIMEOUT, join_call(address, pins, LINEAGE_PATH, body));
    let (status, bytes) = response.await.ok()?.ok()?;
    if status != 200 {
        return None;
    }
    serde_json::from_slice(&bytes).ok()
}

/// Returns the reports of the peers that respond, the highest lineage last.
pub(crate) async fn query_all(
    (marker, roots): (&Marker, &str),
    peers: &[PeerRecord],
) -> Vec<LineageReport> {
    let me = NodeId::new(marker.node_id.clone());
    let reports = join_all(peers.iter().map(|peer| query(&me, roots, peer))).await;
    let mut reports: Vec<_> = reports.into_iter().flatten().collect();
    reports.sort_by_key(|report| (rank(report.recoveries.last()), report.has_leader));
    reports
}
