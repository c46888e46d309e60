//! The nodes of the services that data keeps together, with the placements of one pass.
//!
//! A group is the same for all its members, so it is kept while the pass stays with one deployment.

use crate::data::linked_groups::LinkedGroups;
use crate::data::new_data::{self, NewDataPlaces};
use crate::data::project_place::{ProjectDemand, ProjectPlace};
use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use jaco_model::DeploymentName;
use jaco_model::data::declared_data;
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The places of linked services, of the groups of projects, and of new data.
#[derive(Debug, Default)]
pub(crate) struct GroupPlaces<'a> {
    /// The node on which this pass last placed an instance of each service.
    placed_on: BTreeMap<ServiceKey, NodeIndex>,
    /// The node on which this pass first placed a member of each project's group.
    project_nodes: BTreeMap<DeploymentName, NodeIndex>,
    linked: Option<LinkedGroups<'a>>,
    project: Option<ProjectDemand>,
    new_data: Option<NewDataPlaces<'a>>,
}

impl<'a> GroupPlaces<'a> {
    /// Returns the nodes of the services that its data links a service to.
    pub(crate) fn linked_nodes(
        &mut self,
        state: &State,
        cluster: &ClusterCapacity<'_>,
        service: &Service<'a>,
    ) -> Option<BTreeSet<NodeIndex>> {
        if declared_data(&service.record.spec, service.spec).is_empty() {
            return None;
        }
        self.linked.take_if(|linked| !linked.covers(service));
        let find = || LinkedGroups::around(state, cluster, &self.placed_on, service);
        self.linked.get_or_insert_with(find).nodes_for(state, cluster, &service.key)
    }

    /// Returns `None` for a service that is no member of its project's group.
    pub(crate) fn project_place(
        &mut self,
        state: &State,
        cluster: &ClusterCapacity<'_>,
        service: &Service<'_>,
    ) -> Option<ProjectPlace> {
        let (deployment, name) = &service.key;
        if !state.is_project_member(deployment, name) {
            return None;
        }
        if self.project.as_ref().is_none_or(|known| known.group.key.deployment != *deployment) {
            self.project = ProjectDemand::of(state, cluster, service.deployment);
        }
        self.project.as_ref()?.place(state, cluster, self.project_nodes.get(deployment).copied())
    }

    /// Returns the rank of each node for the first instance of a service, or nothing if its data
    /// prefers no node.
    pub(crate) fn ranks_for_new_data(
        &mut self,
        state: &State,
        cluster: &ClusterCapacity<'_>,
        service: &Service<'a>,
    ) -> Vec<u32> {
        if service.record.spec.project_data.is_some() || !new_data::is_new(state, &service.key) {
            return Vec::new();
        }
        self.new_data.take_if(|places| !places.covers(service));
        let find = || NewDataPlaces::around(state, cluster, service);
        self.new_data.get_or_insert_with(find).ranks(cluster, service)
    }

    /// Records the volumes that a new instance or run will create.
    pub(crate) fn add_volumes(&mut self, names: impl Iterator<Item = String>, node: NodeIndex) {
        if let Some(linked) = &mut self.linked {
            names.for_each(|name| linked.add_volume(&name, node));
        }
    }

    /// Records the node of a service's new instance.
    pub(crate) fn add_placement(&mut self, state: &State, service: &ServiceKey, node: NodeIndex) {
        let previous = self.placed_on.insert(service.clone(), node);
        if let Some(linked) = &mut self.linked {
            linked.add_placement(service, previous, node);
        }
        if let Some(places) = &mut self.new_data {
            places.add_placement(service, node);
        }
        let (deployment, name) = service;
        if state.is_project_member(deployment, name) {
            self.project_nodes.entry(deployment.clone()).or_insert(node);
        }
    }
}
