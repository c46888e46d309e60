//! The broken paths between live nodes, and the choice of the ends to avoid (ADR 0089).
//!
//! Tested by the scheduler's `tests/scheduler/broken_paths.rs`.

use jaco_model::NodeId;
use jaco_model::entity::{BrokenPath, Defect, Node, PathTraffic, Replica, Slot};
use jaco_state::{State, shown_instance};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The opposite ends of the broken paths of each node.
type Peers<'a> = BTreeMap<&'a NodeId, BTreeSet<&'a NodeId>>;

/// The reason why a replica stays on its node, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    Pinned,
    Data,
}

/// Returns the paths that the state lists as broken.
pub fn broken_paths(state: &State) -> BTreeSet<BrokenPath> {
    let mut paths = BTreeSet::new();
    for node in state.nodes.values() {
        for (peer, traffic) in &node.paths.broken {
            paths.insert(BrokenPath::new(&node.id, peer, *traffic));
        }
    }
    paths
}

/// Returns the one end of each broken path that traffic and replicas without data must leave. It is
/// empty for a fault that all nodes share.
pub fn avoided_nodes(state: &State) -> BTreeSet<NodeId> {
    let avoided = state.nodes.values().filter(|node| node.paths.is_avoided);
    avoided.map(|node| node.id.clone()).collect()
}

/// Chooses the nodes to avoid, so that no path between the others is broken. Returns none if no
/// minority of the live nodes has an end of each path.
pub fn ends_to_avoid(state: &State, broken: &BTreeSet<BrokenPath>) -> BTreeSet<NodeId> {
    if broken.is_empty() {
        return BTreeSet::new();
    }
    let mut peers = Peers::new();
    for BrokenPath { ends: [one, other], .. } in broken {
        peers.entry(one).or_default().insert(other);
        peers.entry(other).or_default().insert(one);
    }
    let mut ties: BTreeMap<&NodeId, Vec<Tie>> = BTreeMap::new();
    for (node, tie) in state.replicas.values().filter_map(|replica| tie_of(state, replica)) {
        ties.entry(node).or_default().push(tie);
    }
    let strongest = |id: &NodeId| ties.get(id).and_then(|own| own.iter().max().copied());
    // The present choice outranks the counts, which change with every deployment.
    let cost = |id: &NodeId| {
        let node = state.nodes.get(id)?;
        let n_ties = ties.get(id).map_or(0, Vec::len);
        let is_in_use = !node.paths.is_avoided;
        Some((strongest(id), is_in_use, node.schedulable, n_ties, Reverse(node.name.clone())))
    };
    // Data stays where it is, so its clients work only on the nodes that reach it.
    let sparing_data =
        cover(&peers, |id, n_paths| (strongest(id) == Some(Tie::Data), Reverse(n_paths), cost(id)));
    let smallest = cover(&peers, |id, n_paths| (Reverse(n_paths), cost(id)));
    let n_live = state.nodes.keys().filter(|id| state.is_alive(id)).count();
    if sparing_data.len() * 2 < n_live {
        return sparing_data;
    }
    if smallest.len() * 2 >= n_live {
        return BTreeSet::new();
    }
    // The few nodes at fault have data. They serve alone if all replicas can come to them.
    let takes_replicas =
        |id: &NodeId| state.nodes.get(id).is_some_and(|node| node.schedulable && node.is_healthy());
    let can_gather = sparing_data.len() * 3 <= n_live * 2
        && sparing_data.iter().all(|id| strongest(id).is_none())
        && smallest.iter().all(takes_replicas);
    if can_gather { sparing_data } else { smallest }
}

/// Greedy vertex cover: takes the node of the lowest rank, given its number of uncovered paths, until
/// each path has an end in the result.
fn cover<K: Ord>(peers: &Peers<'_>, rank: impl Fn(&NodeId, usize) -> K) -> BTreeSet<NodeId> {
    let mut taken: BTreeSet<&NodeId> = BTreeSet::new();
    loop {
        let others = peers.iter().filter(|(node, _)| !taken.contains(**node));
        let counted = others.map(|(node, own)| (*node, own.difference(&taken).count()));
        let uncovered = counted.filter(|(_, n_paths)| *n_paths > 0);
        let Some((next, _)) = uncovered.min_by_key(|&(node, n_paths)| rank(node, n_paths)) else {
            break;
        };
        taken.insert(next);
    }
    // Later choices can make an earlier one needless.
    for (node, own) in peers {
        if own.is_subset(&taken) {
            taken.remove(node);
        }
    }
    taken.into_iter().cloned().collect()
}

/// Returns the node of a replica that cannot leave it. A replica between two instances still counts.
fn tie_of<'a>(state: &'a State, replica: &'a Replica) -> Option<(&'a NodeId, Tie)> {
    let node = match shown_instance(state, replica) {
        Some(instance) => &instance.node,
        None => &replica.past.last()?.node,
    };
    let record = state.current(&replica.deployment)?;
    let service = record.spec.services.get(&replica.service)?;
    if matches!(replica.slot, Slot::Node(_))
        || record.spec.job(service).is_some()
        || state.is_stopped(&replica.deployment, &replica.service)
    {
        return None;
    }
    if service.writes_data() || record.with_anonymous_volumes.contains(&service.name) {
        return Some((node, Tie::Data));
    }
    let fits_elsewhere =
        state.nodes.values().any(|other| other.id != *node && service.placement.admits(other));
    if fits_elsewhere && service.rebalance && !record.is_stop_first(&service.name) {
        return None;
    }
    Some((node, Tie::Pinned))
}

/// Returns true if the leader cannot send the log to a live node, and each possible successor can.
/// Raft chooses among the voters that the leader reaches, so one without a path would hand it back.
pub fn has_better_leader(state: &State, leader: &NodeId) -> bool {
    let reaches_all = |node: &Node| node.paths.peers(PathTraffic::Control).next().is_none();
    if state.nodes.get(leader).is_none_or(|node| reaches_all(node)) {
        return false;
    }
    let successors = Vec::from_iter(state.nodes.values().filter(|node| {
        node.voter
            && node.id != *leader
            && state.is_alive(&node.id)
            && !node.paths.is_broken(leader, PathTraffic::Control)
    }));
    // A successor with a failing disk would also give way.
    !successors.is_empty()
        && successors.iter().all(|node| reaches_all(node) && !node.has_defect(Defect::DiskFailing))
}
