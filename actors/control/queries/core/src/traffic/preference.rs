//! Ranks nodes for new connections. DNS, routes, published ports and slot addresses all use the
//! ready replicas of the best rank that a service has.

use jaco_model::NodeId;
use jaco_model::entity::{Defect, Node, PathTraffic};
use jaco_state::State;
use std::collections::BTreeSet;

/// The rank of a node's replicas for new connections, from last resort to first choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Preference {
    /// The node does not reply to probes, cannot report on its containers, or seems to drop their
    /// packets. They still serve if only the daemon has failed.
    Suspect,
    /// The node is the avoided end of a broken path, so its replicas may not reach their data.
    Avoided,
    /// The node has no firewall. The same fault may have hit every node.
    Exposed,
    Normal,
}

/// Ranks the replicas on `node` for clients on `from`, which suspects `suspects`. Returns `None`
/// if the node is down, which ranks below all others. A node always uses its own replicas, even if
/// the cluster considers it down. A node that is down only for its log counts as suspect, so that a
/// full disk does not cut off a database that still runs.
pub fn preference_of(
    state: &State,
    node: &NodeId,
    from: &NodeId,
    suspects: &BTreeSet<NodeId>,
) -> Option<Preference> {
    let record = state.nodes.get(node);
    let is_remote = node != from;
    let has = |defect| record.is_some_and(|record| record.has_defect(defect));
    let is_cut_off = record.is_some_and(|record| record.paths.is_broken(from, PathTraffic::Mesh));
    if has(Defect::LogStalled) {
        Some(Preference::Suspect)
    } else if is_remote && !state.is_alive(node) {
        None
    } else if (is_remote && (suspects.contains(node) || has(Defect::PacketsDropped)))
        || is_cut_off
        || record.is_some_and(|record| record.has_condition(Node::RUNTIME_FAILING))
    {
        Some(Preference::Suspect)
    } else if record.is_some_and(|record| record.paths.is_avoided) {
        Some(Preference::Avoided)
    } else if record.is_some_and(|record| record.lacks_firewall()) {
        Some(Preference::Exposed)
    } else {
        Some(Preference::Normal)
    }
}
