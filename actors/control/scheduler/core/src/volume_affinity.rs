//! Volume affinity: keeps a replica with its data, so that it does not start on an empty volume.
//!
//! | existing volumes of the name | the replica is placed |
//! |---|---|
//! | none | anywhere |
//! | one that it used last, or one on its last node | on that node |
//! | one, with `shared: true`, `per_replica` or a single replica | on that node |
//! | several, and the owner is unknown | nowhere, until the user picks a host |
//! | those of other replicas | with an unclaimed volume if there is one, else anywhere |
//! | none, but it writes to a host directory | on its last node, or that of the service that wrote there |
//! | none, but its data links it to other services | on their node |
//! | none, but it has anonymous volumes | on its last node, unless down, drained or excluded |
//! | one on a node down for longer than `recreate` | anywhere, with a new volume; a job waits |
//! | its own was on a removed node | nowhere, until it is adopted or given up |
//!
//! A replica with several volumes and directories needs a node that has all of them.
//!
//! Tested by `tests/testdata/10_volumes.txt` and `30_data_owner.txt`.

use crate::capacity::{ClusterCapacity, NodeIndex, VolumeCopies};
use crate::filter::{self, Reason};
use crate::lost_data;
use crate::select_node::{NodeSelector, PlacementRequest};
use jaco_model::WallMs;
use jaco_model::entity::{Node, NodeStatus, Volume};
use jaco_model::spec::VolumeSpec;
use jaco_state::ownership::FolderHolder;
use std::collections::BTreeSet;

/// The nodes on which a replica may run, and the reason for rejecting the others.
#[derive(Debug)]
pub(crate) struct VolumeAffinity {
    pub(crate) nodes: BTreeSet<NodeIndex>,
    pub(crate) reason: Reason,
}

/// Location of a replica's data.
enum DataLocation {
    /// On one of these nodes.
    On(BTreeSet<NodeIndex>),
    /// On a node that was removed.
    Lost,
    /// Several nodes have the volume, and the user must choose.
    Ambiguous,
}

/// The nodes that have one volume or host directory of a slot.
struct Requirement {
    affinity: VolumeAffinity,
    /// The slot's own data is there, as opposed to a copy that any replica may take.
    is_strict: bool,
    /// The nodes among which other data of the slot may decide, if the owner is unknown.
    ambiguous: BTreeSet<NodeIndex>,
}

/// Returns the nodes that have the slot's data, or `None` if its data does not restrict placement.
pub(crate) fn volume_affinity<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
) -> Option<VolumeAffinity> {
    let volumes =
        selector.volumes.iter().filter_map(|it| of_volume(selector, cluster, request, it));
    let folders =
        selector.folders.iter().filter_map(|it| of_folder(selector, cluster, request, it));
    let (strict, loose): (Vec<_>, Vec<_>) = volumes.chain(folders).partition(|it| it.is_strict);
    combine(strict)
        .or_else(|| loose.into_iter().next().map(|it| it.affinity))
        .or_else(|| of_last_node(selector, cluster, request))
        .or_else(|| {
            let nodes = selector.linked.clone()?;
            let detail = format!("services that share its data use {}", hosts(cluster, &nodes));
            Some(VolumeAffinity { nodes, reason: Reason::with("volume_elsewhere", detail) })
        })
}

/// Returns the nodes that meet all requirements.
fn combine(mut all: Vec<Requirement>) -> Option<VolumeAffinity> {
    let possible = all.iter().map(|it| &it.affinity.nodes | &it.ambiguous);
    let nodes = possible.reduce(|a, b| &a & &b)?;
    let is_lost = |it: &Requirement| it.affinity.reason.code == "volume_lost";
    let located = all.iter().position(|it| !it.affinity.nodes.is_empty());
    match (all.iter().position(is_lost), located) {
        (None, Some(_)) if nodes.is_empty() => {
            let places: Vec<_> = all.iter().map(|it| it.affinity.reason.detail.as_str()).collect();
            let detail = format!("no node has all its data: {}", places.join(", "));
            Some(VolumeAffinity { nodes, reason: Reason::with("volume_unclear", detail) })
        }
        (None, Some(first)) => Some(VolumeAffinity { nodes, ..all.swap_remove(first).affinity }),
        (lost, _) => Some(all.swap_remove(lost.unwrap_or(0)).affinity),
    }
}

fn of_volume<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
    volume: &VolumeSpec,
) -> Option<Requirement> {
    let name = volume.name_for(request.slot);
    let copies = cluster.copies_of(&name)?;
    let is_expired =
        |node: &NodeIndex| may_recreate(volume, cluster.nodes()[*node].node, request.at);
    let mut copies = VolumeCopies { on: copies.on.clone(), lost: copies.lost.clone() };
    if !selector.is_job || !copies.on.keys().all(is_expired) {
        copies.on.retain(|node, _| !is_expired(node));
    }
    let mut ambiguous = BTreeSet::new();
    let location = locate_data(selector, cluster, request, &copies, volume)?;
    let is_strict = selector.is_alone
        || volume.shared
        || volume.per_replica
        || matches!(location, DataLocation::Lost);
    let (nodes, code, detail) = match location {
        DataLocation::On(nodes) => {
            let detail = format!("{name} is on {}", hosts(cluster, &nodes));
            (nodes, "volume_elsewhere", detail)
        }
        DataLocation::Lost => (BTreeSet::new(), "volume_lost", lost_data::advice(&name)),
        DataLocation::Ambiguous => {
            ambiguous.extend(copies.on.keys());
            let all = hosts(cluster, &ambiguous);
            let advice = match volume.per_replica {
                true => "give up the outdated copies with `jaco volume rm`",
                false => "choose one with `placement: hosts` or a `node.hostname` constraint",
            };
            let detail = format!("{name} is on {all}; {advice}");
            (BTreeSet::new(), "volume_unclear", detail)
        }
    };
    let affinity = VolumeAffinity { nodes, reason: Reason::with(code, detail) };
    Some(Requirement { affinity, is_strict, ambiguous })
}

/// Locates a host directory by the instances that write to it.
fn of_folder<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
    (folder, holders): &(&str, Vec<FolderHolder<'a>>),
) -> Option<Requirement> {
    let nodes_of = |counts: &dyn Fn(&FolderHolder<'a>) -> bool| -> BTreeSet<NodeIndex> {
        let holders = holders.iter().filter(|it| counts(it));
        holders.filter_map(|it| cluster.index_of(it.node)).collect()
    };
    let home = selector.slot_nodes.get(request.slot);
    let nodes = match home.filter(|home| nodes_of(&|_| true).contains(home)) {
        Some(home) => BTreeSet::from([*home]),
        None => {
            let heirs = nodes_of(&|it| it.leaves && it.slot == request.slot);
            let mut nodes =
                if heirs.is_empty() && selector.is_alone { nodes_of(&|_| true) } else { heirs };
            // A service that the manifest places elsewhere binds the same path there, as in Swarm.
            nodes.retain(|node| {
                filter::check_constraints(cluster.nodes()[*node].node, selector.spec).is_none()
            });
            Some(nodes).filter(|it| !it.is_empty())?
        }
    };
    let detail = format!("{folder} is on {}", hosts(cluster, &nodes));
    let affinity = VolumeAffinity { nodes, reason: Reason::with("volume_elsewhere", detail) };
    Some(Requirement { affinity, is_strict: selector.is_alone, ambiguous: BTreeSet::new() })
}

/// Keeps a slot with a host directory or anonymous volumes on its last node.
fn of_last_node<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
) -> Option<VolumeAffinity> {
    let home = selector.slot_nodes.get(request.slot)?;
    let node = cluster.nodes()[*home].node;
    let may_stay = || {
        node.status != NodeStatus::Down
            && node.drain.is_none()
            && node.leaving.is_none()
            && selector.spec.placement.admits(node)
    };
    let anonymous =
        (selector.has_anonymous_volumes && may_stay()).then_some("its anonymous volume");
    let detail = format!("{} is on {}", selector.spec.data_folder().or(anonymous)?, node.name);
    let reason = Reason::with("volume_elsewhere", detail);
    Some(VolumeAffinity { nodes: BTreeSet::from([*home]), reason })
}

fn hosts(cluster: &ClusterCapacity<'_>, nodes: &BTreeSet<NodeIndex>) -> String {
    let names = nodes.iter().map(|node| cluster.nodes()[*node].node.name.as_str());
    names.collect::<Vec<_>>().join(", ")
}

/// Returns true if the node has been down long enough for the volume to be recreated elsewhere.
fn may_recreate(volume: &VolumeSpec, node: &Node, at: WallMs) -> bool {
    let grace = volume.recreate_after.zip(node.down_since());
    grace.is_some_and(|(grace, since)| since.0.saturating_add(grace.0) <= at.0)
}

/// Locates the data of a slot among the volumes of one name.
fn locate_data<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
    copies: &VolumeCopies<'a>,
    volume: &VolumeSpec,
) -> Option<DataLocation> {
    // Every copy holds this slot's data, whichever replicas run beside it.
    let is_only = volume.shared || volume.per_replica || selector.is_alone;
    let on = |node: &NodeIndex| Some(DataLocation::On(BTreeSet::from([*node])));
    if let Some(home) =
        selector.slot_nodes.get(request.slot).filter(|home| copies.on.contains_key(home))
    {
        return on(home);
    }
    let others: BTreeSet<NodeIndex> = selector.slot_nodes.values().copied().collect();
    let may_run = |node: &NodeIndex| {
        filter::check_constraints(cluster.nodes()[*node].node, selector.spec).is_none()
    };
    let allowed: BTreeSet<_> = copies.on.keys().copied().filter(may_run).collect();
    let is_own = |node: &&NodeIndex| {
        copies.on[*node] == Some(request.slot)
            && (volume.shared || volume.per_replica || !others.contains(*node))
    };
    if let Some(own) = allowed.iter().find(is_own) {
        return on(own);
    }
    let last = request.past.last().map(|last| &last.node);
    let is_lost = |volume: &&Volume| {
        is_only || volume.slot.as_ref() == Some(request.slot) || Some(&volume.node) == last
    };
    let is_lost = copies.lost.iter().any(is_lost);
    if is_only {
        let used = allowed.iter().find(|node| !volume.per_replica && others.contains(node));
        return match (used, allowed.len(), copies.on.is_empty()) {
            (Some(used), ..) => on(used),
            (None, 0, true) => is_lost.then_some(DataLocation::Lost),
            // The placement rules exclude every node with the data. Data is never moved, so the
            // slot stays unschedulable.
            (None, 0, false) => Some(DataLocation::On(copies.on.keys().copied().collect())),
            (None, 1, _) => Some(DataLocation::On(allowed)),
            (None, ..) => Some(DataLocation::Ambiguous),
        };
    }
    if is_lost {
        return Some(DataLocation::Lost);
    }
    let is_free = |node: &NodeIndex| copies.on[node].is_none() && !others.contains(node);
    let free: BTreeSet<_> = allowed.into_iter().filter(is_free).collect();
    (!free.is_empty()).then_some(DataLocation::On(free))
}
