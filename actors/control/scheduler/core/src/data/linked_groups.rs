//! The nodes for a service whose own data does not exist yet, so that it ends up with the services
//! that its data links it to, also through a third one.
//!
//! The groups are found once for all services of a revision, and then follow the pass's placements.
//!
//! Tested by `tests/testdata/30_data_owner.txt`.

use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use jaco_model::ServiceName;
use jaco_model::data::{
    DataUse, Declaration, Link, connected_services, declared_data, links_among,
};
use jaco_model::entity::{Deployment, NodeStatus, RevisionRecord, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The groups of two or more services of a revision that must share a node.
#[derive(Debug)]
pub(crate) struct LinkedGroups<'a> {
    record: &'a RevisionRecord,
    /// A service of a disabled profile, which has links only for its own run.
    disabled: Option<&'a ServiceSpec>,
    groups: Vec<Group>,
    /// Positions in `groups`.
    by_service: BTreeMap<&'a ServiceName, usize>,
    /// The same by the engine's name of a volume.
    by_volume: BTreeMap<String, usize>,
}

#[derive(Debug, Default)]
struct Group {
    /// The nodes with an instance or a volume of a member.
    with_data: BTreeSet<NodeIndex>,
    /// For each node, the number of members that this pass has last placed there.
    n_placed: BTreeMap<NodeIndex, usize>,
    /// The nodes that are not down, and meet the constraints of all members.
    suitable: BTreeSet<NodeIndex>,
}

impl<'a> LinkedGroups<'a> {
    /// Finds the groups in the revision of `service`. `placed_on` has the node on which this pass
    /// last placed each service.
    pub(crate) fn around(
        state: &State,
        cluster: &ClusterCapacity<'_>,
        placed_on: &BTreeMap<ServiceKey, NodeIndex>,
        service: &Service<'a>,
    ) -> LinkedGroups<'a> {
        let record = service.record;
        let disabled = as_disabled(service);
        let services = || record.spec.services.values().chain(disabled);
        let uses = binding_uses(state, service.deployment, &record.spec, services());
        let links = binding_links(&uses);

        let mut groups = Vec::new();
        let mut by_service = BTreeMap::new();
        for members in connected_services(services(), links).iter().filter(|all| all.len() > 1) {
            by_service.extend(members.iter().map(|&member| (&member.name, groups.len())));
            groups.push(Group::of(state, cluster, placed_on, service.deployment, members));
        }
        let mut by_volume = BTreeMap::new();
        for used in &uses {
            if let Some(&position) = by_service.get(&used.service.name)
                && let Some(volume) = local_volume(used)
            {
                let copies = cluster.copies_of(&volume).into_iter();
                groups[position].with_data.extend(copies.flat_map(|copies| copies.on.keys()));
                by_volume.insert(volume, position);
            }
        }
        LinkedGroups { record, disabled, groups, by_service, by_volume }
    }

    /// Returns true if [`LinkedGroups::around`] would find the same groups for `service`.
    pub(crate) fn covers(&self, service: &Service<'a>) -> bool {
        let name = |spec: &'a ServiceSpec| &spec.name;
        std::ptr::eq(self.record, service.record)
            && self.disabled.map(name) == as_disabled(service).map(name)
    }

    /// Returns the nodes that a service is restricted to, or `None` if its links allow any.
    pub(crate) fn nodes_for(
        &self,
        state: &State,
        cluster: &ClusterCapacity<'_>,
        service: &ServiceKey,
    ) -> Option<BTreeSet<NodeIndex>> {
        let group = &self.groups[*self.by_service.get(&service.1)?];
        if let Some(node) = restored_node(state, cluster, service) {
            return Some(BTreeSet::from([node]));
        }
        let mut used = group.with_data.clone();
        used.extend(group.n_placed.iter().filter(|(_, n)| **n > 0).map(|(node, _)| *node));
        let nodes = if used.is_empty() { group.suitable.clone() } else { &used & &group.suitable };
        if nodes.is_empty() { None } else { Some(nodes) }
    }

    /// Records that a volume will exist on a node.
    pub(crate) fn add_volume(&mut self, name: &str, node: NodeIndex) {
        if let Some(&position) = self.by_volume.get(name) {
            self.groups[position].with_data.insert(node);
        }
    }

    /// Records the placement of a service. `previous` is the node of its last one in this pass.
    pub(crate) fn add_placement(
        &mut self,
        (deployment, service): &ServiceKey,
        previous: Option<NodeIndex>,
        node: NodeIndex,
    ) {
        if *deployment == self.record.spec.name
            && let Some(&position) = self.by_service.get(service)
        {
            let n_placed = &mut self.groups[position].n_placed;
            *n_placed.entry(node).or_default() += 1;
            if let Some(previous) = previous {
                n_placed.entry(previous).and_modify(|n| *n -= 1);
            }
        }
    }
}

impl Group {
    fn of(
        state: &State,
        cluster: &ClusterCapacity<'_>,
        placed_on: &BTreeMap<ServiceKey, NodeIndex>,
        deployment: &Deployment,
        members: &[&ServiceSpec],
    ) -> Group {
        let mut group = Group::default();
        for member in members {
            let key = (deployment.name.clone(), member.name.clone());
            if let Some(node) = placed_on.get(&key) {
                *group.n_placed.entry(*node).or_default() += 1;
            }
            let homes = state.instances_of_service(&key).map(|instance| state.data_node(instance));
            group.with_data.extend(homes.filter_map(|home| cluster.index_of(home)));
        }
        group.suitable = cluster.nodes_admitting(members);
        group.suitable.retain(|index| cluster.nodes()[*index].node.status != NodeStatus::Down);
        group
    }
}

fn as_disabled<'a>(service: &Service<'a>) -> Option<&'a ServiceSpec> {
    Some(service.spec).filter(|spec| !service.record.spec.services.contains_key(&spec.name))
}

/// Returns the node to which a switch has moved a service. One that only reads the data has no other
/// tie to it while the writers are stopped.
fn restored_node(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    service: &ServiceKey,
) -> Option<NodeIndex> {
    state.replicas_of(service).find_map(|replica| cluster.index_of(replica.restored_on.as_ref()?))
}

/// Returns the data of these services that all their replicas need on their node.
pub(super) fn binding_uses<'a>(
    state: &State,
    deployment: &Deployment,
    spec: &'a DeploymentSpec,
    services: impl Iterator<Item = &'a ServiceSpec>,
) -> Vec<DataUse<'a>> {
    let uses = services.flat_map(|service| declared_data(spec, service));
    uses.filter(|used| binds_all_replicas(state, deployment, used)).collect()
}

/// The policy of placement over the links of a group: a link counts only if all replicas of the
/// service need that data on their node. Replicas with data of their own may spread.
fn binds_all_replicas(state: &State, deployment: &Deployment, used: &DataUse<'_>) -> bool {
    let service = used.service;
    let is_single =
        service.mode == ServiceMode::Replicated { replicas: 1 } || service.is_scheduled();
    match used.declaration {
        Declaration::Volume(_, volume) if volume.per_replica => {
            let is_scaled_up = state.wanted_replicas(deployment, service) > Some(1);
            is_single && !is_scaled_up
        }
        Declaration::Volume(_, volume) => is_single || volume.shared,
        Declaration::Bind(_) => is_single,
        Declaration::Anonymous | Declaration::Upload(_) => false,
    }
}

/// Returns the links that [`binding_uses`] make.
pub(super) fn binding_links<'a>(uses: &[DataUse<'a>]) -> Vec<Link<'a>> {
    [links_among(uses), links_by_volume(uses)].concat()
}

/// Links the users of each local volume. It needs one node even if no backup has it, as with `tmpfs`.
fn links_by_volume<'a>(uses: &[DataUse<'a>]) -> Vec<Link<'a>> {
    let mut first_users = BTreeMap::new();
    let mut links = Vec::new();
    for used in uses {
        if let Some(volume) = local_volume(used) {
            let user = &used.service.name;
            links.push((*first_users.entry(volume).or_insert(user), user));
        }
    }
    links
}

/// Returns the engine's name of a node-local volume of the first slot.
fn local_volume(used: &DataUse<'_>) -> Option<String> {
    match used.declaration {
        Declaration::Volume(_, volume) if volume.is_node_local() => {
            Some(volume.name_for(&Slot::Index(0)))
        }
        _ => None,
    }
}
