//! The reasons why services cannot be in a project's group: their data can have no standby, or their
//! replicas do not run on one node.

use crate::compile::ClusterContext;
use crate::compile::data::standby_checks::remedy;
use jaco_model::data::{
    CopyObstacle, DataUse, Declaration, declared_data, declared_parts, parts_of,
};
use jaco_model::entity::Slot;
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortMode, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ServiceName, prose};
use std::collections::BTreeSet;

/// The first reason that keeps some linked services out.
#[derive(Debug)]
pub(super) struct Obstacle<'a> {
    pub(super) service: &'a ServiceName,
    /// True if it is about a mount, which may have data although it is no part.
    pub(super) is_mount: bool,
    cause: String,
    remedy: &'static str,
}

impl<'a> Obstacle<'a> {
    /// `new_volumes` count as shared.
    pub(super) fn find(
        cluster: &ClusterContext<'_>,
        spec: &'a DeploymentSpec,
        linked: &[&'a ServiceSpec],
        new_volumes: &BTreeSet<String>,
    ) -> Option<Obstacle<'a>> {
        let services = || linked.iter().copied();
        let uses = Vec::from_iter(services().flat_map(|service| declared_data(spec, service)));
        fixed_mount(&uses)
            .or_else(|| uses.iter().find_map(recreated_volume))
            .or_else(|| services().find_map(|service| spread_replicas(spec, service)))
            .or_else(|| services().find_map(|service| data_per_replica(spec, service)))
            .or_else(|| uses.iter().find_map(|used| unshared_volume(spec, used, new_volumes)))
            .or_else(|| uses.iter().find_map(|used| directory_apart(cluster, used)))
    }

    /// Finds the position of a group that needs the namespace of a service in none of `groups`. That
    /// service would not move with the data.
    pub(super) fn foreign_namespace(
        groups: &[Vec<&'a ServiceSpec>],
    ) -> Option<(usize, Obstacle<'a>)> {
        let is_foreign =
            |owner: &&ServiceName| groups.iter().flatten().all(|other| other.name != **owner);
        for (position, linked) in groups.iter().enumerate() {
            for &member in linked {
                let Some(owner) = member.namespace_owners().into_iter().find(is_foreign) else {
                    continue;
                };
                let service = &member.name;
                let cause = format!("{service} joins a namespace of {owner}, which would not move");
                let remedy = "give that service a volume that is part of the project's data";
                return Some((position, Obstacle { service, is_mount: false, cause, remedy }));
            }
        }
        None
    }

    pub(super) fn warning(&self, linked: &[&ServiceSpec], is_backed_up: bool) -> String {
        let Obstacle { cause, remedy, .. } = self;
        let backup = if is_backed_up { "is backed up alone" } else { "no backup from it" };
        format!(
            "the data of {} stays out of the project's, so it gets no standby and {backup}: \
             {cause}; {remedy}, or set `data: separate`",
            names(linked)
        )
    }

    pub(super) fn refusal(&self, linked: &[&ServiceSpec]) -> String {
        let Obstacle { cause, remedy, .. } = self;
        format!(
            "the data of {} would leave the standby and the backup of the project: {cause}; \
             {remedy}, or set `data: separate` if it should leave",
            names(linked)
        )
    }
}

fn names(linked: &[&ServiceSpec]) -> String {
    prose::list(linked.iter().map(|service| &service.name))
}

/// Returns true if one of the services is a member now, or takes over the data of one.
pub(super) fn was_member(
    cluster: &ClusterContext<'_>,
    spec: &DeploymentSpec,
    linked: &[&ServiceSpec],
) -> bool {
    let Some(current) = cluster.current else { return false };
    let members = cluster.project_members.iter().filter_map(|name| current.services.get(name));
    let parts = Vec::from_iter(members.flat_map(|member| declared_parts(current, member)));
    let mut uses = linked.iter().flat_map(|service| declared_data(spec, service));
    linked.iter().any(|service| cluster.project_members.contains(&service.name))
        || uses.any(|used| parts.iter().any(|(_, source)| used.reaches(source)))
}

pub(super) fn replicas_of(service: &ServiceSpec) -> u32 {
    match service.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::Global => u32::MAX,
    }
}

fn fixed_mount<'a>(uses: &[DataUse<'a>]) -> Option<Obstacle<'a>> {
    let parts = Vec::from_iter(uses.iter().filter(|used| used.is_part()).map(|part| &part.source));
    uses.iter().find_map(|used| {
        let obstacle = CopyObstacle::of_mount(used, &parts)?;
        let service = &used.service.name;
        let cause = format!("{} of {service} {}", used.target, obstacle.describe());
        Some(Obstacle { service, is_mount: true, cause, remedy: remedy(obstacle) })
    })
}

/// Joining would start the service on an empty directory of the project's node.
fn directory_apart<'a>(cluster: &ClusterContext<'_>, used: &DataUse<'a>) -> Option<Obstacle<'a>> {
    let Declaration::Bind(source) = used.declaration else { return None };
    let node = cluster.host_data.apart.get(source)?;
    let service = &used.service.name;
    let cause = if used.is_part() {
        format!("{} of {service} is on {node}, apart from the rest", used.target)
    } else {
        format!("the data of {service} is on {node}, apart from the rest")
    };
    let remedy = "bring it to the rest with `jaco move` and apply again";
    Some(Obstacle { service, is_mount: true, cause, remedy })
}

fn recreated_volume<'a>(used: &DataUse<'a>) -> Option<Obstacle<'a>> {
    let Declaration::Volume(key, volume) = used.declaration else { return None };
    if !used.is_part() || volume.recreate_after.is_none() {
        return None;
    }
    let cause = format!("the volume {key} has on_node_loss: recreate");
    Some(Obstacle { service: &used.service.name, is_mount: true, cause, remedy: "remove that key" })
}

fn spread_replicas<'a>(spec: &DeploymentSpec, service: &'a ServiceSpec) -> Option<Obstacle<'a>> {
    let replicas = replicas_of(service);
    if replicas <= 1 {
        return None;
    }
    let placement = &service.placement;
    let has_host_port = service.container.network_mode == NetworkMode::Host
        || service.ports.iter().any(|port| port.mode == PortMode::Host && port.published.is_some());
    let prefers_spread = placement.hosts.len() > 1 || !placement.preferences.is_empty();
    let (reason, remedy) = if service.mode == ServiceMode::Global {
        ("runs on every node", "give it a number of replicas")
    } else if placement.max_per_node.is_some_and(|max| max < replicas) {
        ("has more replicas than one node may run", "remove its limit for each node")
    } else if has_host_port {
        ("has several replicas that each need the ports of a host", "run one replica")
    } else if prefers_spread && !has_shared_volume(spec, service) {
        ("spreads its replicas over several nodes", "remove its hosts and preferences")
    } else {
        return None;
    };
    let cause = format!("{} {reason}", service.name);
    Some(Obstacle { service: &service.name, is_mount: false, cause, remedy })
}

/// Finds `per_replica` and the templates in paths.
fn data_per_replica<'a>(spec: &DeploymentSpec, service: &'a ServiceSpec) -> Option<Obstacle<'a>> {
    if replicas_of(service) <= 1 {
        return None;
    }
    let [first, second] =
        [0, 1].map(|index| parts_of(spec, Task::of_slot(spec, service, &Slot::Index(index))));
    let mut pairs = first.iter().zip(&second);
    let ((part, _), _) =
        pairs.find(|((_, own), (_, other))| !own.is_anonymous() && own != other)?;
    let cause = format!("each replica of {} has its own {}", service.name, part.target);
    Some(Obstacle { service: &service.name, is_mount: true, cause, remedy: "run one replica" })
}

/// One shared volume keeps the replicas on one node, where they have the others in common too.
fn unshared_volume<'a>(
    spec: &DeploymentSpec,
    used: &DataUse<'a>,
    new_volumes: &BTreeSet<String>,
) -> Option<Obstacle<'a>> {
    let Declaration::Volume(key, _) = used.declaration else { return None };
    let service = used.service;
    let is_shared = new_volumes.contains(key) || has_shared_volume(spec, service);
    if is_shared || !used.is_part() || replicas_of(service) <= 1 {
        return None;
    }
    let cause = format!("the replicas of {} may each have their own volume {key}", service.name);
    let remedy = "set `shared: true` on the volume if they may write one together";
    Some(Obstacle { service: &service.name, is_mount: true, cause, remedy })
}

fn has_shared_volume(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes.any(|volume| volume.shared && volume.is_node_local())
}
