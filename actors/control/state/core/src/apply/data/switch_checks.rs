//! Checks that a switch may put a group's data on a node: its services can run there, and it takes
//! nothing away from others. The start, the node's `Filled` and the switch each repeat this.

use super::destinations::Destination;
use crate::apply::node::unknown_node;
use crate::query::{DataGroup, PartSource, mounted_by, reaches, task_of};
use crate::{State, assess_instance, host_of};
use jaco_model::entity::{GroupKey, Instance, InstanceState, Node, NodeStatus, Part, Slot};
use jaco_model::spec::{Constraint, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId};

/// Stands for a name that the caller may not read.
const OTHER_DEPLOYMENT: &str = "another deployment";

pub(super) fn check(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    node: &NodeId,
) -> Result<(), Fault> {
    let node = state.nodes.get(node).ok_or_else(|| unknown_node(node))?;
    check_placement(state, group, destinations, node)?;
    check_fit(state, group, node)?;
    destinations.iter().try_for_each(|to| check_other_users(state, group, to, node))?;
    check_singletons(state, group, node)?;
    match &group.node {
        Some(old) if *old != node.id => check_left_behind(state, group, destinations, old),
        _ => Ok(()),
    }
}

/// Rejects a node on which the group's services could not start.
fn check_placement(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    node: &Node,
) -> Result<(), Fault> {
    // The switch lifts the constraints that an apply has added for data which the node then has.
    let is_lifted = |it: &Constraint| match it.equal {
        _ if it.data.is_empty() => false,
        true => state.nodes.values().all(|node| node.name.as_str() != it.value),
        false => {
            it.data.iter().all(|path| destinations.iter().any(|to| to.source.is_reached_by(path)))
        }
    };
    let is_excluded = |(service, slot): &(&ServiceSpec, Slot)| {
        let mut placement = service.placement.clone();
        placement.constraints.retain(|it| !is_lifted(it));
        matches!(slot, Slot::Index(_)) && !placement.admits(node)
    };
    let is_global_elsewhere = matches!(&group.key.slot, Slot::Node(host) if *host != node.name);
    let reason = match state.group_slots(group).into_iter().find(is_excluded) {
        _ if node.status != NodeStatus::Ready => format!("it is {}", node.status.as_str()),
        _ if !node.schedulable => "it is cordoned or drained".to_owned(),
        _ if is_global_elsewhere => "the replica belongs to another node".to_owned(),
        Some((service, _)) => format!("the placement of {} excludes it", service.name),
        None => return Ok(()),
    };
    let message = format!("{} cannot be restored on {}: {reason}", group.key, node.name);
    let fault = Fault::new(ErrorCode::Unschedulable, message).with("host", &node.name);
    Err(fault.with("hint", "choose a node on which its services can run with --node"))
}

/// Rejects a node that gets no work. The switch would stop services that could not start again.
fn check_fit(state: &State, group: &DataGroup, node: &Node) -> Result<(), Fault> {
    let Some(defect) = state.barring_defect(node) else { return Ok(()) };
    let (key, host) = (&group.key, &node.name);
    let message = format!("{key} cannot be restored on {host}: it is unfit ({})", defect.as_str());
    let hint = format!("`jaco why node {host}` shows the cause and the remedy");
    Err(Fault::new(ErrorCode::Unschedulable, message).with("host", host).with("hint", hint))
}

/// Rejects a switch that would replace or take away data of anything but the group.
fn check_other_users(
    state: &State,
    group: &DataGroup,
    to: &Destination,
    node: &Node,
) -> Result<(), Fault> {
    let user = other_instance(state, group, to, &node.id)
        .or_else(|| other_owner(state, group, to, &node.id))
        .or_else(|| other_replica_group(state, group, to, &node.id))
        .or_else(|| other_switch(state, group, to, &node.id));
    let Some(user) = user else { return Ok(()) };
    let (key, name) = (&group.key, &to.name);
    let message = format!("{key} cannot be restored on {}: {user} also uses {name}", node.name);
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
    Err(fault.with("name", name).with("by", user))
}

/// Returns true for the node that gets the data, and the one that loses it.
fn is_affected(other: &NodeId, group: &DataGroup, node: &NodeId) -> bool {
    other == node || Some(other) == group.node.as_ref()
}

/// Names an instance outside the group that mounts the data.
fn other_instance(
    state: &State,
    group: &DataGroup,
    to: &Destination,
    node: &NodeId,
) -> Option<String> {
    let members = state.group_instances(group);
    let parts = [(to.part.clone(), to.source.clone())];
    let mounts_data = |instance: &Instance| {
        state.specs_of(instance).is_some_and(|(spec, service)| {
            reaches(&mounted_by(spec, task_of(spec, service, &instance.slot)), &parts)
        })
    };
    let found = state.instances.values().find(|instance| {
        is_affected(&instance.node, group, node)
            && !state.is_finished(instance)
            && members.iter().all(|member| member.id != instance.id)
            && mounts_data(instance)
    })?;
    if found.deployment == group.key.deployment {
        Some(found.id.replica.to_string())
    } else {
        Some(OTHER_DEPLOYMENT.to_owned())
    }
}

/// Names a deployment that has a volume of the same name on the node.
fn other_owner(
    state: &State,
    group: &DataGroup,
    to: &Destination,
    node: &NodeId,
) -> Option<String> {
    let owner = &state.volumes.get(&(to.name.clone(), node.clone()))?.deployment;
    let is_other = *owner != group.key.deployment && state.deployments.contains_key(owner);
    is_other.then(|| OTHER_DEPLOYMENT.to_owned())
}

/// Names a group of other replicas whose data has the same name, on a node of a move.
fn other_replica_group(
    state: &State,
    group: &DataGroup,
    to: &Destination,
    node: &NodeId,
) -> Option<String> {
    if group.node.as_ref() == Some(node) || to.source.is_anonymous() {
        return None;
    }
    let found = state.groups_of(&group.key.deployment).into_iter().find(|other| {
        other.key != group.key
            && other.node.as_ref().is_some_and(|home| is_affected(home, group, node))
            && other.parts.iter().any(|(_, source)| *source == to.source)
    })?;
    Some(found.key.to_string())
}

/// Names a group whose restore or promotion replaces data of the same name on the node.
fn other_switch(
    state: &State,
    group: &DataGroup,
    to: &Destination,
    node: &NodeId,
) -> Option<String> {
    let found = state.open_operations().find(|open| {
        open.group != group.key
            && open.node == *node
            && open.replaced_names().contains(&to.name.as_str())
    })?;
    Some(name_for(&group.key, &found.group))
}

fn name_for(reader: &GroupKey, other: &GroupKey) -> String {
    if other.deployment == reader.deployment { other.to_string() } else { OTHER_DEPLOYMENT.into() }
}

/// Rejects a move away from a singleton that nothing can stop. It would run beside its successor.
fn check_singletons(state: &State, group: &DataGroup, node: &Node) -> Result<(), Fault> {
    let may_run = |it: &&Instance| {
        (it.node != node.id && state.nodes.contains_key(&it.node) && !it.status.leased)
            && state.spec_of(it).is_some_and(|it| it.singleton)
            && assess_instance(state, it).0 == InstanceState::Lost
    };
    let Some(old) = state.group_instances(group).into_iter().find(may_run) else { return Ok(()) };
    let (key, host, name) = (&group.key, host_of(state, &old.node), &old.service);
    let message = format!("{key} cannot leave {host}: the singleton {name} may still run there");
    let hint =
        format!("bring {host} back, or turn it off and run `jaco node remove --force {host}`");
    Err(Fault::new(ErrorCode::NodeLost, message).with("host", host).with("hint", hint))
}

/// Rejects a move away from a member that would keep some of the group's data, and so its slots.
fn check_left_behind(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    old: &NodeId,
) -> Result<(), Fault> {
    let is_left = |(_, source): &&(Part, PartSource)| {
        destinations.iter().all(|it| it.source != *source)
            && state.records_of(source).iter().any(|(node, _)| *node == old)
    };
    let parts = group.parts.iter().filter(is_left).map(|(part, source)| source.copy_name(part));
    let slots = state.group_slots(group);
    let files = slots.iter().flat_map(|it| state.written_files_of(&group.key.deployment, it.0));
    let mut left = parts.chain(files.filter(|it| it.node == *old).map(|it| it.key.clone()));
    let Some(name) = left.next().filter(|_| state.nodes.contains_key(old)) else { return Ok(()) };
    let host = host_of(state, old);
    let message = format!("{} cannot leave {host}: the backup lacks {name}", group.key);
    let hint =
        format!("restore on {host}, or give that data up with `jaco node remove --force {host}`");
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume").with("name", name);
    Err(fault.with("host", host).with("hint", hint))
}
