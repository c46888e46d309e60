//! Pins the services that share a project path to the node that has it.

use super::binds::fail;
use super::path_nodes::PathNodes;
use super::path_uses::PathUse;
use crate::compile::decode::context::Context;
use crate::compile::deploy::service::Draft;
use crate::compile::{ClusterContext, Input, PathKind};
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Placement, PlacementPolicy, ServiceSpec,
};
use jaco_model::{NodeName, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

type Specs = BTreeMap<ServiceName, ServiceSpec>;

/// The services that must stay on a node.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    /// The paths that each service binds in place.
    bound: BTreeMap<ServiceName, BTreeSet<String>>,
    /// Disjoint groups of services that share the copy of an uploaded file.
    groups: Vec<BTreeSet<ServiceName>>,
}

impl Pins {
    /// Records that a project path is bound in place. `uses` are the mounts that overlap it.
    pub(crate) fn bind(&mut self, path: &str, uses: &[&PathUse], cluster: &ClusterContext<'_>) {
        let current = if cluster.rebinds { None } else { cluster.current };
        // A deployed service may have its own data under the same absolute path on another node.
        let is_free = |path_use: &PathUse| {
            let Some(spec) = current else { return false };
            let deployed = spec.services.get(&path_use.service);
            path_use.is_in(spec)
                && cluster.bound.contains_key(&path.to_owned())
                && deployed.is_some_and(|service| service.placement.bound_paths.is_empty())
        };
        for path_use in uses {
            if path_use.project_path().map_or_else(|| !is_free(path_use), |own| own == path) {
                self.bound.entry(path_use.service.clone()).or_default().insert(path.to_owned());
            }
        }
    }

    /// Records that these mounts share the copy of an uploaded file.
    pub(crate) fn share(&mut self, uses: &[&PathUse]) {
        let mut group: BTreeSet<_> = uses.iter().map(|path_use| path_use.service.clone()).collect();
        let joined: Vec<_> =
            self.groups.extract_if(.., |other| !other.is_disjoint(&group)).collect();
        group.extend(joined.into_iter().flatten());
        self.groups.push(group);
    }

    /// Adds the constraints, also to the services whose namespaces the pinned ones join.
    pub(crate) fn apply(
        &self,
        cx: &mut Context,
        input: &Input<'_>,
        drafts: &[Draft],
        deployment: &mut DeploymentSpec,
    ) {
        let cluster = &input.cluster;
        let joining = self.empty_paths_of_members(input, deployment);
        let specs = &mut deployment.services;
        let places = PathNodes::choose(cluster, &self.bound, &joining, specs);
        let mut by_node: BTreeMap<&NodeName, BTreeSet<ServiceName>> = BTreeMap::new();
        for draft in drafts {
            let Some(spec) = specs.get_mut(&draft.name) else { continue };
            if let Some(message) = places.conflict(cluster, spec) {
                fail(cx, &draft.location, message);
            }
            for (path, at) in places.of_service(&draft.name) {
                spec.placement.bound_paths.insert(path.to_owned(), at.clone());
                by_node.entry(&at.node).or_default().insert(draft.name.clone());
            }
        }
        for (node, services) in by_node {
            pin(&services, node, cluster, drafts, specs);
        }
        for group in &self.groups {
            if let Some(node) = choose_node(group, cluster, specs) {
                let is_free = |name: &&ServiceName| {
                    specs.get(*name).is_some_and(|service| pinned_to(&service.placement).is_none())
                };
                let free = group.iter().filter(is_free).cloned().collect();
                pin(&free, node, cluster, drafts, specs);
            }
        }
    }

    /// Returns the paths that can begin on the node of the project's data, because the caller's
    /// checkout has nothing in them.
    fn empty_paths_of_members(&self, input: &Input<'_>, spec: &DeploymentSpec) -> BTreeSet<&str> {
        let Some(project) = &spec.project_data else { return BTreeSet::new() };
        if input.cluster.rebinds {
            return BTreeSet::new();
        }
        let is_empty = |path: &&str| {
            let kind = input.path_kind.map_or(PathKind::Missing, |path_kind| path_kind(path));
            matches!(kind, PathKind::Missing | PathKind::EmptyDir)
        };
        let members = self.bound.iter().filter(|(name, _)| !project.separate.contains(*name));
        members.flat_map(|(_, paths)| paths).map(String::as_str).filter(is_empty).collect()
    }
}

/// Returns the node to which a revision pins all of these mounts' services.
pub(crate) fn common_node<'a>(spec: &'a DeploymentSpec, uses: &[&PathUse]) -> Option<&'a str> {
    let mut nodes =
        uses.iter().map(|path_use| pinned_to(&spec.services.get(&path_use.service)?.placement));
    let first = nodes.next()??;
    nodes.all(|node| node == Some(first)).then_some(first)
}

fn pinned_to(placement: &Placement) -> Option<&str> {
    let is_pin =
        |constraint: &&Constraint| constraint.equal && constraint.key == ConstraintKey::Hostname;
    placement.constraints.iter().find(is_pin).map(|constraint| constraint.value.as_str())
}

/// Returns the node of the current revision if it admits all services, else that of the project's
/// data, else the first one that does.
fn choose_node<'a>(
    group: &BTreeSet<ServiceName>,
    cluster: &ClusterContext<'a>,
    specs: &Specs,
) -> Option<&'a NodeName> {
    let deployed = group.iter().filter_map(|name| cluster.current?.services.get(name));
    let before = deployed.filter_map(|service| pinned_to(&service.placement)).next();
    let services = || group.iter().filter_map(|name| specs.get(name));
    let nodes = cluster.nodes.iter().copied();
    let admitted = nodes.filter(|node| services().all(|service| service.placement.admits(node)));
    admitted.map(|node| &node.name).min_by_key(|name| {
        (Some(name.as_str()) != before, Some(*name) != cluster.project_node.as_ref())
    })
}

fn pin(
    services: &BTreeSet<ServiceName>,
    node: &NodeName,
    cluster: &ClusterContext<'_>,
    drafts: &[Draft],
    specs: &mut Specs,
) {
    let own = drafts
        .iter()
        .filter(|draft| services.contains(&draft.name) && specs.contains_key(&draft.name));
    let pinned: BTreeSet<_> = own
        .flat_map(|draft| draft.joins.iter().map(|join| &join.value.service).chain([&draft.name]))
        .collect();
    let services = pinned.iter().filter_map(|name| specs.get(*name));
    let data: BTreeSet<_> = services.flat_map(ServiceSpec::pinning_paths).collect();
    let member = cluster.nodes.iter().find(|member| member.name == *node);
    for ServiceSpec { placement, .. } in
        specs.values_mut().filter(|service| pinned.contains(&service.name))
    {
        // A service that the manifest places elsewhere binds the same path there, as in Swarm.
        if placement.policy != PlacementPolicy::Global
            && member.is_none_or(|member| placement.admits(member))
        {
            placement.constraints.push(Constraint::for_data(node, true, data.clone()));
        }
    }
}
