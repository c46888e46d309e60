//! The preferred nodes for a service whose data does not exist yet.
//!
//! The data of a deployment starts on one node. There it has one instant, and a later top-level
//! `backup` or `standby` needs no move. Data that does not fit on one node gets no preference at all.
//!
//! | the service | prefers |
//! |---|---|
//! | has data on one node, or must run beside such a service | the node of the deployment's other data, else one with room for all of it |
//! | the same, but an independent service with data has the same image | the node with the fewest of those, because they may form a database cluster |
//! | has replicas with data of their own, is global, or has no data | no node |
//! | belongs to a deployment with the top-level keys | no node, because `project_place.rs` decides |
//!
//! The preference only ranks the nodes that pass the filters, so it never makes a replica wait.
//!
//! Tested by `tests/scheduler/new_data.rs`.

use crate::data::linked_groups::{binding_links, binding_uses};
use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter;
use crate::placement::requirements::{PortClaim, ReplicaDemand, Resources};
use jaco_model::data::{DataUse, Link, connected_services, declared_data, keeps_anonymous_volumes};
use jaco_model::database::Database;
use jaco_model::entity::{Deployment, RevisionRecord};
use jaco_model::image::canonical_repository;
use jaco_model::spec::{ServiceMode, ServiceSpec};
use jaco_model::{NodeId, ServiceName};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The preferences of the services of one revision. They follow the placements of the pass.
#[derive(Debug)]
pub(crate) struct NewDataPlaces<'a> {
    record: &'a RevisionRecord,
    /// The services that start on one node.
    together: BTreeSet<&'a ServiceName>,
    /// The nodes that can take all of those.
    common_nodes: BTreeSet<NodeIndex>,
    /// The services that spread, each with the repository of the image that makes it spread.
    apart: BTreeMap<&'a ServiceName, String>,
    /// For each of these repositories, the number of replicas, indexed by node.
    n_replicas: BTreeMap<String, Vec<u32>>,
}

impl<'a> NewDataPlaces<'a> {
    /// Finds the preferences in the revision of `service`.
    pub(crate) fn around(
        state: &State,
        cluster: &ClusterCapacity<'_>,
        service: &Service<'a>,
    ) -> NewDataPlaces<'a> {
        let Service { deployment, record, .. } = *service;
        let survey = Survey { state, cluster, deployment, record };
        let groups = survey.groups();
        let repeated = repeated_repositories(&groups);

        let mut together = Vec::new();
        let mut apart = BTreeMap::new();
        let mut n_replicas = BTreeMap::new();
        for group in &groups {
            if let Some(repository) = group.repositories.intersection(&repeated).next() {
                let counts = n_replicas
                    .entry(repository.clone())
                    .or_insert_with(|| vec![0; cluster.nodes().len()]);
                for &member in &group.members {
                    apart.insert(&member.name, repository.clone());
                    survey.homes(member).into_iter().for_each(|home| counts[home] += 1);
                }
            } else if group.has_data_on_one_node {
                together.push(group);
            }
        }
        // The links of a single group already keep it on one node.
        if together.len() == 1 {
            together.clear();
        }
        let members = Vec::from_iter(together.iter().flat_map(|group| &group.members).copied());
        NewDataPlaces {
            record,
            together: members.iter().map(|&member| &member.name).collect(),
            common_nodes: survey.common_nodes(&members),
            apart,
            n_replicas,
        }
    }

    /// Returns true if [`NewDataPlaces::around`] would find the same preferences for `service`.
    pub(crate) fn covers(&self, service: &Service<'a>) -> bool {
        std::ptr::eq(self.record, service.record)
    }

    /// Returns the rank of each node for a service, of which the lowest is preferred. The result is
    /// empty if the service has no preference.
    pub(crate) fn ranks(&self, cluster: &ClusterCapacity<'_>, service: &Service<'a>) -> Vec<u32> {
        let name = &service.spec.name;
        if self.together.contains(name) && !self.common_nodes.is_empty() {
            let rank = |node| u32::from(!self.common_nodes.contains(&node));
            return (0..cluster.nodes().len()).map(rank).collect();
        }
        match self.apart.get(name) {
            Some(repository) if service.n_wanted <= 1 => self.n_replicas[repository].clone(),
            _ => Vec::new(),
        }
    }

    /// Records the node of a service's new instance.
    pub(crate) fn add_placement(&mut self, (deployment, service): &ServiceKey, node: NodeIndex) {
        if *deployment != self.record.spec.name {
            return;
        }
        if self.together.contains(service) {
            self.common_nodes.retain(|common| *common == node);
        }
        if let Some(repository) = self.apart.get(service)
            && let Some(counts) = self.n_replicas.get_mut(repository)
        {
            counts[node] += 1;
        }
    }
}

/// Returns true if no slot of the service has had a node.
pub(crate) fn is_new(state: &State, service: &ServiceKey) -> bool {
    homes_of(state, service).next().is_none()
}

fn homes_of<'s>(state: &'s State, key: &'s ServiceKey) -> impl Iterator<Item = &'s NodeId> {
    let (deployment, service) = key;
    let replicas = state.replicas_of(key);
    replicas.filter_map(move |replica| state.home_of(deployment, service, &replica.slot))
}

/// Returns the repositories that several groups have.
fn repeated_repositories(groups: &[Group<'_>]) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let all = groups.iter().flat_map(|group| &group.repositories);
    all.filter(|repository| !seen.insert(*repository)).cloned().collect()
}

/// Services that must share a node, or one service by itself.
struct Group<'a> {
    members: Vec<&'a ServiceSpec>,
    /// False without data, and for replicas that each have their own.
    has_data_on_one_node: bool,
    /// The images of the members that write data and are no jobs, without tags and digests.
    repositories: BTreeSet<String>,
}

/// The questions about the services of one revision, as the state and the pass answer them.
struct Survey<'s, 'c, 'a> {
    state: &'s State,
    cluster: &'s ClusterCapacity<'c>,
    deployment: &'a Deployment,
    record: &'a RevisionRecord,
}

impl<'a> Survey<'_, '_, 'a> {
    fn groups(&self) -> Vec<Group<'a>> {
        let spec = &self.record.spec;
        let services =
            || spec.services.values().filter(|service| service.mode != ServiceMode::Global);
        let uses = binding_uses(self.state, self.deployment, spec, services());
        let parts = uses.iter().filter(|used| used.is_part());
        let mut with_data = BTreeSet::from_iter(parts.map(|used| &used.service.name));
        for service in services() {
            if self.n_wanted(service) == 1 && self.has_anonymous_data(service) {
                with_data.insert(&service.name);
            }
        }
        let mut links = binding_links(&uses);
        for service in services().filter(|service| with_data.contains(&service.name)) {
            links.extend(self.links_to_namespace_owners(service));
        }
        let to_group = |members: Vec<&'a ServiceSpec>| {
            let servers = members.iter().filter(|member| self.may_be_cluster_member(member));
            let images = servers.map(|server| canonical_repository(&server.container.image));
            let repositories = images.collect();
            let has_data_on_one_node =
                members.iter().any(|member| with_data.contains(&member.name));
            Group { members, has_data_on_one_node, repositories }
        };
        connected_services(services(), links).into_iter().map(to_group).collect()
    }

    /// Only a node can tell that an image declares a volume. But those of the known databases do, and
    /// `backup` and `standby` imply data.
    fn has_anonymous_data(&self, service: &ServiceSpec) -> bool {
        let spec = &self.record.spec;
        let is_anonymous = |used: &DataUse<'_>| used.source.is_anonymous();
        let has_volumes = Database::of_server(&service.container).is_some()
            || service.backup.is_some()
            || service.standby.is_some()
            || declared_data(spec, service).iter().any(is_anonymous);
        has_volumes && keeps_anonymous_volumes(spec, service)
    }

    /// The owner of a namespace is placed first, and so decides the node of the service's data.
    fn links_to_namespace_owners(&self, service: &'a ServiceSpec) -> Vec<Link<'a>> {
        let services = &self.record.spec.services;
        let owners = service.namespace_owners().into_iter().filter_map(|name| services.get(name));
        let singles = owners.filter(|owner| self.n_wanted(owner) == 1);
        singles.map(|owner| (&service.name, &owner.name)).collect()
    }

    fn may_be_cluster_member(&self, service: &ServiceSpec) -> bool {
        let spec = &self.record.spec;
        let is_written =
            |used: &DataUse<'_>| used.is_writable_part() && !used.source.is_anonymous();
        let writes_data =
            declared_data(spec, service).iter().any(is_written) || self.has_anonymous_data(service);
        writes_data && spec.job(service).is_none() && !service.is_scheduled()
    }

    /// Returns the nodes that can take all members. If some data exists, only its node can.
    fn common_nodes(&self, members: &[&'a ServiceSpec]) -> BTreeSet<NodeIndex> {
        if members.iter().any(|member| self.has_replicas_apart(member)) {
            return BTreeSet::new();
        }
        let mut reservations = Resources::default();
        let mut ports: Vec<PortClaim> = Vec::new();
        let mut with_data: BTreeSet<NodeIndex> = BTreeSet::new();
        for &member in members {
            with_data.extend(self.nodes_with_data(member));
            // The allocations of the nodes already have the services that are placed.
            if !is_new(self.state, &self.key(member)) {
                continue;
            }
            reservations.add(&Resources::of(member).times(self.n_wanted(member)));
            for port in self.ports(member) {
                if ports.iter().any(|taken| taken.conflicts_with(&port)) {
                    return BTreeSet::new();
                }
                ports.push(port);
            }
        }
        let mut nodes = self.cluster.nodes_admitting(members);
        nodes.retain(|node| {
            let candidate = &self.cluster.nodes()[*node];
            with_data.iter().all(|other| other == node)
                && candidate.has_room_for(&reservations)
                && filter::check_ports(candidate, &ports, None).is_none()
        });
        nodes
    }

    /// Returns true if the file keeps the replicas of a service from one node.
    fn has_replicas_apart(&self, service: &'a ServiceSpec) -> bool {
        let n_wanted = self.n_wanted(service);
        let placement = &service.placement;
        let exceeds_limit = placement.max_per_node.is_some_and(|max| max > 0 && max < n_wanted);
        let spreads = !placement.preferences.is_empty() || !self.ports(service).is_empty();
        exceeds_limit || (spreads && n_wanted > 1)
    }

    /// Returns the nodes of a service's slots. A new service may find data too, as after a deletion.
    fn nodes_with_data(&self, service: &ServiceSpec) -> Vec<NodeIndex> {
        if !is_new(self.state, &self.key(service)) {
            return self.homes(service);
        }
        let mut nodes: Vec<&NodeId> = Vec::new();
        for used in declared_data(&self.record.spec, service).iter().filter(|used| used.is_part()) {
            nodes.extend(self.state.records_of(&used.source).iter().map(|record| record.node));
        }
        if let Some(retired) = self.state.retired_service(&self.deployment.name, &service.name) {
            nodes.extend(retired.homes.values());
        }
        nodes.into_iter().filter_map(|node| self.cluster.index_of(node)).collect()
    }

    fn homes(&self, service: &ServiceSpec) -> Vec<NodeIndex> {
        let key = self.key(service);
        homes_of(self.state, &key).filter_map(|home| self.cluster.index_of(home)).collect()
    }

    fn ports(&self, spec: &'a ServiceSpec) -> Vec<PortClaim> {
        let deployment_spec = &self.record.spec;
        ReplicaDemand { deployment: self.deployment, deployment_spec, spec }.ports()
    }

    fn n_wanted(&self, service: &ServiceSpec) -> u32 {
        self.state.wanted_replicas(self.deployment, service).unwrap_or(0)
    }

    fn key(&self, service: &ServiceSpec) -> ServiceKey {
        (self.deployment.name.clone(), service.name.clone())
    }
}
