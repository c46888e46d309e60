//! Keeps a replica with the uploaded file that it has written to.
//!
//! | written copies of the service's files | the replica is placed |
//! |---|---|
//! | none | anywhere |
//! | one on its node, or one that it wrote | on that node |
//! | only those of other replicas, and it has run before | anywhere |
//! | one that no other replica uses | with the newest one |
//! | only those of other replicas, and it is new | with one of them, unless they cannot share a node |
//!
//! A replica whose copy is on a removed node waits until `jaco volume rm`.
//!
//! Tested by `tests/testdata/10_written_files.txt`.

use crate::data::volume_affinity::VolumeAffinity;
use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter::Reason;
use crate::placement::select_node::NodeSelector;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, Slot, Volume};
use jaco_model::spec::PortMode;
use jaco_state::State;
use std::collections::BTreeSet;

/// Narrows the affinity of a slot's volumes to the nodes that have its written files.
pub(crate) fn narrow(
    volumes: Option<VolumeAffinity>,
    selector: &NodeSelector<'_>,
    cluster: &ClusterCapacity<'_>,
    slot: &Slot,
) -> Option<VolumeAffinity> {
    let copies = wanted_copies(selector, cluster, slot);
    let Some(first) = copies.first() else { return volumes };
    let mut nodes: BTreeSet<NodeIndex> =
        copies.iter().filter_map(|copy| cluster.index_of(&copy.node)).collect();
    let Volume { key: path, name, .. } = first;
    let mut reason = match cluster
        .index_of(&first.node)
        .map(|node| &cluster.nodes()[node].node.name)
    {
        Some(host) => Reason::with("volume_elsewhere", format!("{path} was written on {host}")),
        None => Reason::with(
            "volume_lost",
            format!("{path} was written on a removed node; `jaco volume rm {name}` gives it up"),
        ),
    };
    if let Some(volumes) = volumes {
        // A replica that has no copy of its own follows its volumes.
        let is_own = selector.is_alone || first.slot.as_ref() == Some(slot);
        if nodes.is_disjoint(&volumes.nodes) {
            if !is_own || volumes.nodes.is_empty() {
                return Some(volumes);
            }
            reason.detail = format!("{}, and {}", reason.detail, volumes.reason.detail);
        }
        nodes.retain(|node| volumes.nodes.contains(node));
    }
    Some(VolumeAffinity { nodes, reason })
}

/// Returns the copies with one of which a slot must run. None leaves it free.
fn wanted_copies<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'_>,
    slot: &Slot,
) -> Vec<&'a Volume> {
    if selector.ties.written_files.is_empty() || matches!(slot, Slot::Node(_)) {
        return Vec::new();
    }
    let node = |copy: &Volume| cluster.index_of(&copy.node);
    let newest = |fits: &dyn Fn(&Volume) -> bool| {
        let fitting = selector.ties.written_files.iter().copied().filter(|copy| fits(copy));
        fitting.max_by_key(|copy| (node(copy).is_some(), copy.created_at))
    };
    let home = selector.slot_nodes.get(slot).copied();
    let is_unused =
        |copy: &Volume| !selector.slot_nodes.values().any(|used| node(copy) == Some(*used));
    if let Some(at_home) = newest(&|copy| home.is_some() && node(copy) == home) {
        return vec![at_home];
    }
    if let Some(own) = newest(&|copy| copy.slot.as_ref() == Some(slot)) {
        return vec![own];
    }
    if home.is_some() && !selector.is_alone {
        return Vec::new();
    }
    if let Some(unused) = newest(&|copy| selector.is_alone || is_unused(copy)) {
        return vec![unused];
    }
    let spec = selector.spec;
    let can_share = spec.placement.max_per_node.is_none()
        && spec.ports.iter().all(|port| port.mode != PortMode::Host);
    if can_share { selector.ties.written_files.clone() } else { Vec::new() }
}

/// Returns the path of a written file that the service has on a node.
pub(crate) fn path_on(state: &State, service: &Service<'_>, node: &NodeId) -> Option<String> {
    let copies = state.written_files_of(&service.deployment.name, service.spec);
    copies.into_iter().find(|copy| copy.node == *node).map(|copy| copy.key.clone())
}

/// Returns true if the old instance wrote to a file after its successor was placed elsewhere.
pub(crate) fn is_left_behind(
    state: &State,
    service: &Service<'_>,
    old: &Instance,
    new: &Instance,
) -> bool {
    old.node != new.node && path_on(state, service, &old.node).is_some()
}
