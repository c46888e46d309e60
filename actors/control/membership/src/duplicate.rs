//! Looks for another host that runs a copy of this node's data directory.
//!
//! Such a host has this node's key, and answers as this node on its join API.

use crate::{Host, lineage};
use jaco_membership_core::Fence;
use jaco_membership_core::messages::{LineageReport, PeerRecord};
use jaco_peers::NodeFiles;

/// Fences a starting node that has a new address, if its original still runs at the old one.
///
/// This comes before the member starts. A copy would otherwise take over the original's tunnels,
/// and the copy of an only voter would elect itself.
pub async fn fence_if_duplicate(host: &Host) {
    let Some((listed, roots)) = previous_record(host) else { return };
    if answers(&listed, &roots).await {
        host.node_dir().fence(&Fence::Duplicate(listed.address));
    }
}

/// Returns true if a daemon answers as the node of `record`, at the address of that record.
pub(crate) async fn answers(record: &PeerRecord, roots: &str) -> bool {
    query(record, roots).await.is_some()
}

/// Like [`answers`], but not for the daemon `own_daemon`. The address may lead to that one too, if
/// its host has several.
pub(crate) async fn another_answers(record: &PeerRecord, roots: &str, own_daemon: u64) -> bool {
    query(record, roots).await.is_some_and(|report| report.daemon != Some(own_daemon))
}

async fn query(record: &PeerRecord, roots: &str) -> Option<LineageReport> {
    lineage::query(&record.node, roots, record).await
}

/// Returns this node's stored record and the cluster CA's certificate, if the node has peers and
/// its address has changed or is missing.
fn previous_record(host: &Host) -> Option<(PeerRecord, String)> {
    let node_dir = host.node_dir();
    if !host.opens_ports || !node_dir.has_peers() || !matches!(node_dir.fenced(), Ok(None)) {
        return None;
    }
    let files = NodeFiles::read(&host.config.data_dir).ok()??;
    let me = files.identity().ok()?.id().node_id;
    let listed = node_dir.peers().into_iter().find(|record| record.node == me)?;
    let own = host.resolve().ok()?;
    // A kept address and a copied `advertise_addr` hide the change from the record.
    let listens_elsewhere =
        !own.are_assigned() || node_dir.preferred_address().is_some_and(|ip| ip != own.peer.ip());
    if listed.address == own.public_peer && !listens_elsewhere {
        return None;
    }
    Some((listed, files.roots))
}
