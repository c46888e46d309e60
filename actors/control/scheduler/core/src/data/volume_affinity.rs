//! Volume affinity: keeps a replica with its data, so that it does not start on an empty volume.
//!
//! | existing volumes of the name | the replica is placed |
//! |---|---|
//! | none | anywhere |
//! | one that it used last, or one on its last node | on that node |
//! | one, with `shared: true`, `per_replica` or a single replica | on that node |
//! | several, and the owner is unknown | nowhere, until the user picks a host |
//! | those of other replicas | with an unclaimed volume if there is one, else anywhere |
//! | any, and it is a member of the project's group | on the node of that group |
//! | none, but it writes to a host directory | on its last node, or that of the service that wrote there |
//! | none, but its data links it to other services | on their node |
//! | none, but it has a database in anonymous volumes | on their node |
//! | none, but it has other anonymous volumes | on its last node, unless down, drained or excluded |
//! | one on a node down for longer than `recreate` | anywhere, with a new volume; a job waits |
//! | its own was on a removed node | nowhere, until it is adopted or given up |
//!
//! A replica with several volumes and directories needs a node that has all of them. The choice
//! among the volumes of one name is the state's ([`Seeker::choose`]). This file adds the policy of
//! placement: it offers only the nodes that may run the slot, and decides what that leaves open.
//!
//! Tested by `tests/testdata/10_volumes.txt` and `30_data_owner.txt`.

use crate::data::lost_data;
use crate::data::project_place::ProjectPlace;
use crate::placement::capacity::{ClusterCapacity, NodeIndex, VolumeCopies};
use crate::placement::filter::{self, Reason};
use crate::placement::select_node::{NodeSelector, PlacementRequest};
use jaco_model::WallMs;
use jaco_model::entity::{Node, NodeStatus, Volume};
use jaco_model::spec::VolumeSpec;
use jaco_queries::DirectoryHolder;
use jaco_state::location::{Location, Record, Seeker};
use std::cell::OnceCell;
use std::collections::BTreeSet;

const CHOOSE_HOST: &str = "choose one with `placement: hosts` or a `node.hostname` constraint";

/// The nodes on which a replica may run, and the reason for rejecting the others.
#[derive(Debug)]
pub(crate) struct VolumeAffinity {
    pub(crate) nodes: BTreeSet<NodeIndex>,
    pub(crate) reason: Reason,
}

/// The demand of one volume or host directory of a slot.
struct Requirement {
    /// The name of the volume, or the path.
    name: String,
    demand: Demand,
    /// The slot's own data is there, as opposed to a copy that any replica may take.
    is_strict: bool,
}

/// The nodes that some data asks for.
enum Demand {
    AnyOf(BTreeSet<NodeIndex>),
    /// The slot's other data may decide among these nodes. Otherwise the user must follow the advice.
    Undecided(BTreeSet<NodeIndex>, &'static str),
    /// None, because it was on a removed node.
    Lost,
}

/// Returns the nodes that have the slot's data, or `None` if its data does not restrict placement.
pub(crate) fn volume_affinity<'a>(
    selector: &NodeSelector<'a>,
    cluster: &ClusterCapacity<'a>,
    request: &PlacementRequest<'_>,
) -> Option<VolumeAffinity> {
    let search = Search { selector, cluster, request, occupied: OnceCell::new() };
    let volumes = selector.volumes.iter().filter_map(|volume| search.of_volume(volume));
    let directories = selector.ties.directories.iter();
    let directories = directories.filter_map(|(path, holders)| search.of_directory(path, holders));
    let (strict, loose): (Vec<_>, Vec<_>) = volumes
        .chain(directories)
        .chain(search.of_database())
        .chain(search.of_project())
        .partition(|requirement| requirement.is_strict);
    if let Some(affinity) = search.combine(&strict) {
        return Some(affinity);
    }
    if let Some(ProjectPlace::Open(nodes)) = &selector.project {
        let detail = "it does not suit all services that keep the project's data".to_owned();
        let reason = Reason::with("volume_elsewhere", detail);
        return Some(VolumeAffinity { nodes: nodes.clone(), reason });
    }
    if let Some(first) = loose.first() {
        return Some(search.affinity_of(first));
    }
    if let Some(affinity) = search.of_last_node() {
        return Some(affinity);
    }
    let nodes = selector.linked.clone()?;
    let detail = format!("services that share its data use {}", search.hosts(&nodes));
    Some(VolumeAffinity { nodes, reason: Reason::with("volume_elsewhere", detail) })
}

/// The search for the data of one slot.
struct Search<'s, 'a> {
    selector: &'s NodeSelector<'a>,
    cluster: &'s ClusterCapacity<'a>,
    request: &'s PlacementRequest<'s>,
    /// The nodes of the service's slots, collected on first use.
    occupied: OnceCell<BTreeSet<NodeIndex>>,
}

impl<'a> Search<'_, 'a> {
    /// Returns the nodes that meet all requirements, or `None` if there are no requirements.
    fn combine(&self, all: &[Requirement]) -> Option<VolumeAffinity> {
        let mut possible: Option<BTreeSet<NodeIndex>> = None;
        for requirement in all {
            let (Demand::AnyOf(nodes) | Demand::Undecided(nodes, _)) = &requirement.demand else {
                return Some(self.affinity_of(requirement));
            };
            possible = Some(possible.map_or_else(|| nodes.clone(), |so_far| &so_far & nodes));
        }
        let nodes = possible?;
        let is_located =
            |requirement: &&Requirement| matches!(requirement.demand, Demand::AnyOf(_));
        let Some(located) = all.iter().find(is_located) else {
            return Some(self.affinity_of(all.first()?));
        };
        if !nodes.is_empty() {
            return Some(VolumeAffinity { nodes, ..self.affinity_of(located) });
        }
        let places = all.iter().map(|requirement| self.affinity_of(requirement).reason.detail);
        let detail = format!("no node has all its data: {}", Vec::from_iter(places).join(", "));
        Some(VolumeAffinity { nodes, reason: Reason::with("volume_unclear", detail) })
    }

    fn affinity_of(&self, Requirement { name, demand, .. }: &Requirement) -> VolumeAffinity {
        let nowhere = |reason| VolumeAffinity { nodes: BTreeSet::new(), reason };
        match demand {
            Demand::AnyOf(nodes) => {
                let detail = format!("{name} is on {}", self.hosts(nodes));
                let reason = Reason::with("volume_elsewhere", detail);
                VolumeAffinity { nodes: nodes.clone(), reason }
            }
            Demand::Undecided(nodes, advice) => {
                let detail = format!("{name} is on {}; {advice}", self.hosts(nodes));
                nowhere(Reason::with("volume_unclear", detail))
            }
            Demand::Lost => nowhere(Reason::with("volume_lost", lost_data::advice(name))),
        }
    }

    fn of_project(&self) -> Option<Requirement> {
        let whole = "the project's data";
        let (name, demand) = match self.selector.project.as_ref()? {
            ProjectPlace::Open(_) => return None,
            ProjectPlace::On(node) if !self.may_run(*node) => {
                let advice = "let the service run there, or give it `x-jaco: {data: separate}`";
                (whole, Demand::Undecided(BTreeSet::from([*node]), advice))
            }
            ProjectPlace::On(node) => (whole, Demand::AnyOf(BTreeSet::from([*node]))),
            ProjectPlace::Undecided(nodes) => {
                (whole, Demand::Undecided(nodes.clone(), CHOOSE_HOST))
            }
            ProjectPlace::Lost(part) => (part.as_str(), Demand::Lost),
        };
        Some(Requirement { name: name.to_owned(), demand, is_strict: true })
    }

    fn of_database(&self) -> Option<Requirement> {
        let (name, home) = self.selector.ties.databases.get(self.request.slot)?;
        let demand = match self.cluster.index_of(home) {
            Some(node) => Demand::AnyOf(BTreeSet::from([node])),
            None => Demand::Lost,
        };
        Some(Requirement { name: name.clone(), demand, is_strict: true })
    }

    fn of_volume(&self, volume: &VolumeSpec) -> Option<Requirement> {
        let name = volume.name_for(self.request.slot);
        let copies = self.unexpired(self.cluster.copies_of(&name)?, volume);
        // Every copy holds this slot's data, whichever replicas run beside it.
        let is_exclusive = volume.shared || volume.per_replica || self.selector.is_alone;
        let home = self.home().map(|home| &self.node(home).id);
        let seeker = Seeker { slot: self.request.slot, home, is_exclusive };
        let demand = match seeker.choose(&self.candidates(&copies, volume)) {
            Location::On(node) => Demand::AnyOf(BTreeSet::from_iter(self.cluster.index_of(&node))),
            Location::Ambiguous(_) => self.among_several(&copies, volume),
            _ if is_exclusive => self.without_candidate(&copies)?,
            _ => self.without_own(&copies)?,
        };
        let is_strict = is_exclusive || matches!(demand, Demand::Lost);
        Some(Requirement { name, demand, is_strict })
    }

    /// Drops the copies that may be recreated elsewhere. A job waits if those are all there are.
    fn unexpired(&self, copies: &VolumeCopies<'a>, volume: &VolumeSpec) -> VolumeCopies<'a> {
        let is_expired = |node: &NodeIndex| may_recreate(volume, self.node(*node), self.request.at);
        let mut kept = VolumeCopies { on: copies.on.clone(), lost: copies.lost.clone() };
        if !self.selector.is_job || !copies.on.keys().all(is_expired) {
            kept.on.retain(|node, _| !is_expired(node));
        }
        kept
    }

    /// Returns the copies on the slot's home and on the nodes that may run it.
    fn candidates(&self, copies: &VolumeCopies<'a>, volume: &VolumeSpec) -> Vec<Record<'a>> {
        let mut records = Vec::new();
        for (&node, &owner) in &copies.on {
            if Some(node) != self.home() && !self.may_run(node) {
                continue;
            }
            // A plain volume of this slot passes to a replica that has come to its node since.
            let is_taken_over = owner == Some(self.request.slot)
                && !volume.shared
                && !volume.per_replica
                && self.has_replica(node);
            let owner = if is_taken_over { None } else { owner };
            records.push(Record { node: &self.node(node).id, owner });
        }
        records
    }

    /// Follows another replica to one of several copies that could each be the slot's.
    fn among_several(&self, copies: &VolumeCopies<'_>, volume: &VolumeSpec) -> Demand {
        let nodes = BTreeSet::from_iter(copies.on.keys().copied());
        if volume.per_replica {
            return Demand::Undecided(nodes, "give up the outdated copies with `jaco volume rm`");
        }
        match nodes.iter().copied().find(|node| self.may_run(*node) && self.has_replica(*node)) {
            Some(used) => Demand::AnyOf(BTreeSet::from([used])),
            None => Demand::Undecided(nodes, CHOOSE_HOST),
        }
    }

    /// Decides for a slot to which any copy belongs, if no node that may run it has one.
    fn without_candidate(&self, copies: &VolumeCopies<'_>) -> Option<Demand> {
        // The placement rules exclude every node with the data. Data is never moved, so the slot
        // stays unschedulable.
        if !copies.on.is_empty() {
            return Some(Demand::AnyOf(copies.on.keys().copied().collect()));
        }
        if copies.lost.is_empty() { None } else { Some(Demand::Lost) }
    }

    /// Decides for one of several replicas that has no copy of its own on a member.
    fn without_own(&self, copies: &VolumeCopies<'_>) -> Option<Demand> {
        let last = self.request.past.last().map(|last| &last.node);
        let is_own = |lost: &&Volume| {
            lost.slot.as_ref() == Some(self.request.slot) || Some(&lost.node) == last
        };
        if copies.lost.iter().any(is_own) {
            return Some(Demand::Lost);
        }
        let unowned = copies.on.iter().filter(|(_, owner)| owner.is_none()).map(|(node, _)| *node);
        let free: BTreeSet<_> =
            unowned.filter(|node| self.may_run(*node) && !self.has_replica(*node)).collect();
        if free.is_empty() { None } else { Some(Demand::AnyOf(free)) }
    }

    /// Locates a host directory by the instances that write to it.
    fn of_directory(&self, path: &str, holders: &[DirectoryHolder<'_>]) -> Option<Requirement> {
        let node_of = |holder: &DirectoryHolder<'_>| self.cluster.index_of(holder.node);
        let is_strict = self.selector.is_alone;
        let on =
            |nodes| Requirement { name: path.to_owned(), demand: Demand::AnyOf(nodes), is_strict };
        let all: BTreeSet<NodeIndex> = holders.iter().filter_map(node_of).collect();
        if let Some(home) = self.home().filter(|home| all.contains(home)) {
            return Some(on(BTreeSet::from([home])));
        }
        let leaving =
            holders.iter().filter(|holder| holder.leaves && holder.slot == self.request.slot);
        let mut nodes: BTreeSet<NodeIndex> = leaving.filter_map(node_of).collect();
        if nodes.is_empty() && self.selector.is_alone {
            nodes = all;
        }
        // A service that the manifest places elsewhere binds the same path there, as in Swarm.
        nodes.retain(|node| self.may_run(*node));
        if nodes.is_empty() { None } else { Some(on(nodes)) }
    }

    /// Keeps a slot with a host directory or anonymous volumes on its last node.
    fn of_last_node(&self) -> Option<VolumeAffinity> {
        let home = self.home()?;
        let node = self.node(home);
        let may_stay = node.status != NodeStatus::Down
            && node.drain.is_none()
            && node.leaving.is_none()
            && self.selector.spec.placement.admits(node);
        let data = match self.selector.spec.data_directory() {
            Some(path) => path,
            None if self.selector.ties.has_anonymous_volumes && may_stay => "its anonymous volume",
            None => return None,
        };
        let reason = Reason::with("volume_elsewhere", format!("{data} is on {}", node.name));
        Some(VolumeAffinity { nodes: BTreeSet::from([home]), reason })
    }

    fn home(&self) -> Option<NodeIndex> {
        self.selector.slot_nodes.get(self.request.slot).copied()
    }

    fn node(&self, index: NodeIndex) -> &'a Node {
        self.cluster.nodes()[index].node
    }

    fn may_run(&self, node: NodeIndex) -> bool {
        filter::check_constraints(self.node(node), self.selector.spec).is_none()
    }

    /// Returns true if a slot of the service runs or last ran on the node.
    fn has_replica(&self, node: NodeIndex) -> bool {
        let collect = || self.selector.slot_nodes.values().copied().collect();
        self.occupied.get_or_init(collect).contains(&node)
    }

    fn hosts(&self, nodes: &BTreeSet<NodeIndex>) -> String {
        let names = nodes.iter().map(|node| self.node(*node).name.as_str());
        Vec::from_iter(names).join(", ")
    }
}

/// Returns true if the node has been down long enough for the volume to be recreated elsewhere.
fn may_recreate(volume: &VolumeSpec, node: &Node, at: WallMs) -> bool {
    let grace = volume.recreate_after.zip(node.down_since());
    grace.is_some_and(|(grace, since)| since.0.saturating_add(grace.0) <= at.0)
}
