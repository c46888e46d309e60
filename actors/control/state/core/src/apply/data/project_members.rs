//! Keeps the data of a project's group on one node while its members change.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups.rs`.

use crate::apply::Tx;
use crate::apply::cluster::node::invalid;
use crate::apply::deploy::restart::request_replacement;
use crate::{State, host_of};
use jaco_model::data::{may_join_project, parts_of};
use jaco_model::entity::{Desired, Instance, Part, PartKind, Replica, Slot};
use jaco_model::spec::{DeploymentSpec, PortMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, Fault, NodeId, prose};
use std::sync::Arc;

/// Rejects a revision that would join data of several nodes.
pub(in crate::apply) fn check_one_node(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    let nodes = state.project_data_nodes(spec);
    let Some(first) = nodes.keys().find(|node| state.nodes.contains_key(*node)) else {
        return Ok(());
    };
    if nodes.len() < 2 {
        return Ok(());
    }
    // Data that is apart already, as while it is adopted from a removed node, blocks no revision.
    let current = state.live_spec(&spec.name);
    let before = current.map(|current| state.project_data_nodes(current)).unwrap_or_default();
    if nodes.iter().all(|(node, new)| before.get(node).is_some_and(|old| new.is_subset(old))) {
        return Ok(());
    }
    let places = nodes
        .iter()
        .map(|(node, services)| format!("{} on {}", prose::list(services), host_of(state, node)));
    let name = &spec.name;
    let message = format!(
        "the top-level `standby` and `backup` need the data of {name} on one node, but it is on \
         several: {}",
        Vec::from_iter(places).join("; ")
    );
    let hint = format!("`jaco move {name}/ --to {}` gathers it", host_of(state, first));
    Err(invalid(message, "x-jaco", "conflict").with_deployment(name).with("hint", hint))
}

/// Returns the spec that an automatic rollback restores, which nothing may refuse. If it would join
/// data of several nodes, it keeps the project's keys as they are, or else goes without them.
pub(in crate::apply) fn keep_on_one_node(
    state: &State,
    mut spec: Arc<DeploymentSpec>,
) -> Arc<DeploymentSpec> {
    let present = state.live_spec(&spec.name).and_then(|current| current.project_data.clone());
    for fallback in [present, None] {
        if check_one_node(state, &spec).is_err() {
            Arc::make_mut(&mut spec).project_data = fallback;
        }
    }
    spec
}

/// Rejects further replicas of a member that could not share the group's node or its parts.
pub(super) fn check_replicas(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    replicas: u32,
) -> Result<(), Fault> {
    let name = &service.name;
    if replicas < 2 || state.project_members_of(spec).iter().all(|member| member.name != *name) {
        return Ok(());
    }
    let [first, second] = [0, 1].map(|index| {
        let mut parts = parts_of(spec, Task::of_slot(spec, service, &Slot::Index(index)));
        parts.retain(|(_, source)| !source.is_anonymous());
        parts
    });
    let reason = if first != second {
        "each would have data of its own"
    } else if service.placement.max_per_node.is_some_and(|limit| (1..replicas).contains(&limit)) {
        "`max_replicas_per_node` allows fewer on the node of that data"
    } else if service
        .ports
        .iter()
        .any(|port| port.mode == PortMode::Host && port.published.is_some())
    {
        "they would need the same port on the node of that data"
    } else {
        return Ok(());
    };
    let message = format!(
        "service \"{name}\" is kept with the project's data, and cannot have {replicas} replicas: \
         {reason}"
    );
    let hint = "give it `x-jaco: {data: separate}` and apply; the project's standby and backup \
                then no longer have its data";
    Err(invalid(message, "replicas", "conflict").with_service(name).with("hint", hint))
}

/// Returns the node for an instance whose new container has anonymous volumes, if they make its
/// service a member. The state must not record these volumes yet.
pub(in crate::apply) fn node_to_join(state: &State, instance: &Instance) -> Option<NodeId> {
    let (spec, service) = state.current_specs_of(instance)?;
    if instance.status.container_id.is_some()
        || !may_join_project(spec, service)
        || state.is_project_member(&spec.name, &service.name)
    {
        return None;
    }
    let node = state.project_group(&spec.name).and_then(|group| group.node);
    Some(node.unwrap_or_else(|| instance.node.clone()))
}

/// Replaces the instances with the spec of `reported` that are not on `node`. None has written
/// anything, because a container starts only once the state has its first report.
pub(in crate::apply) fn gather(tx: &mut Tx<'_>, reported: &Instance, node: &NodeId) {
    let state = tx.state.clone();
    let service = (reported.deployment.clone(), reported.service.clone());
    for instance in state.instances_of_service(&service) {
        if instance.spec_hash != reported.spec_hash || instance.node == *node {
            continue;
        }
        let Some(replica) = state.replicas.get(&instance.id.replica) else { continue };
        let bound = Replica { restored_on: Some(node.clone()), ..Replica::clone(replica) };
        request_replacement(tx, &bound);
        let retired = Instance { desired: Desired::Stop, ..Instance::clone(instance) };
        tx.put_instance(retired, Some(instance.status.state));
    }
}

/// Makes members of the services whose anonymous volumes a backup has. Before their first start,
/// nothing else tells that their images declare volumes.
pub(super) fn admit_saved(tx: &mut Tx<'_>, name: &DeploymentName, saved: &[Part]) {
    let Some(mut record) = tx.state.current(name).cloned().map(Arc::unwrap_or_clone) else {
        return;
    };
    for part in saved.iter().filter(|part| part.kind == PartKind::Anonymous) {
        let service = record.spec.services.get(&part.service);
        let key = (name.clone(), part.service.clone());
        if service.is_some_and(|service| may_join_project(&record.spec, service))
            && tx.state.instances_of_service(&key).next().is_none()
        {
            record.with_anonymous_volumes.insert(part.service.clone());
        }
    }
    if tx.state.put(record) {
        tx.mark_changed(name);
    }
}
