//! The refusals of a move that follow from the state. The start, the new node's reports and the stop
//! of the services each repeat those that a later change can cause.
//!
//! The scheduler checks the room on the new node, and the nodes check their files.

use super::destinations::{self, Destination};
use super::switch_checks::{self, Work};
use super::{check_idle, moves, promotions, restores};
use crate::apply::cluster::node::unknown_node;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::location::Location;
use crate::{State, host_of};
use jaco_model::data::{CopyObstacle, data_of};
use jaco_model::entity::{DataOperation, MoveOptions, NodeStatus, PartKind, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ErrorCode, Fault, NodeId};

impl State {
    /// Checks that a group may begin to move, wherever to. Returns the node that has its data.
    pub fn check_movable<'a>(
        &self,
        group: &'a DataGroup,
        options: MoveOptions,
    ) -> Result<&'a NodeId, Fault> {
        check_mounts(self, group)?;
        check_idle(self, &group.key)?;
        promotions::check_not_locked(self, &group.key)?;
        let source = source_of(self, group)?;
        check_source_stays(self, group, source)?;
        check_written_files(self, group, options)?;
        Ok(source)
    }

    /// Checks that a node may take the data of a group, and that nothing else uses that data there or
    /// on the old node. The scheduler's `check_move` has the other placement filters.
    pub fn check_move_to(&self, group: &DataGroup, node: &NodeId) -> Result<(), Fault> {
        let member = self.nodes.get(node).ok_or_else(|| unknown_node(node))?;
        let key = &group.key;
        let host = &member.name;
        if group.node.as_ref() == Some(node) {
            let fault = Fault::new(ErrorCode::AlreadyExists, format!("{key} is on {host} already"));
            return Err(fault.about_data().with_name(key).with_host(host));
        }
        if member.status != NodeStatus::Ready {
            let message = format!("{key} cannot move to {host}: it is {}", member.status.as_str());
            return Err(Fault::new(ErrorCode::Unschedulable, message).with_host(host));
        }
        check_standby_cloned(self, group, node)?;
        switch_checks::check(self, Work::Move, group, &destinations::declared(group), node)
    }
}

/// Rejects a move that would overwrite the only copy from before an unclean boot.
fn check_standby_cloned(state: &State, group: &DataGroup, node: &NodeId) -> Result<(), Fault> {
    let key = &group.key;
    let place = state.whole_standby(key).filter(|place| place.node == *node);
    let Some(place) = place.filter(|place| place.awaits_clones()) else { return Ok(()) };
    let message = format!(
        "{key} cannot move to its standby yet: {} was not shut down cleanly, and the standby has \
         the only copy from before that",
        host_of(state, &place.source)
    );
    let number = place.copies.iter().map(|copy| copy.number).max().unwrap_or_default();
    let hint = format!(
        "try again once `jaco status {}` no longer shows that; if the files are damaged, `{} --copy \
         {number}` goes on from the standby's",
        key.deployment,
        group.promote_command()
    );
    Err(Fault::new(ErrorCode::VolumeWaiting, message).with("hint", hint))
}

/// Repeats the checks for a move in progress, and returns its group.
pub(super) fn check_again(state: &State, operation: &DataOperation) -> Result<DataGroup, Fault> {
    let changed = || restores::changed(operation);
    let work = operation.as_move().ok_or_else(changed)?;
    let group = state.group(&operation.group).ok_or_else(changed)?;
    let parts = moves::destinations(state, &group, work).ok_or_else(changed)?;
    check_mounts(state, &group)?;
    check_written_files(state, &group, work.options)?;
    switch_checks::check(state, Work::Move, &group, &parts, &operation.node)?;
    Ok(group)
}

/// Returns the node that has the group's data, if it can send it.
fn source_of<'a>(state: &State, group: &'a DataGroup) -> Result<&'a NodeId, Fault> {
    let key = &group.key;
    let (code, reason) = match &group.location {
        Location::On(node) if state.can_act(node) => return Ok(node),
        Location::On(node) | Location::Lost(node) => return Err(source_lost(state, group, node)),
        Location::Missing(node) => (
            ErrorCode::NotFound,
            format!("one of its volumes is missing on {}", host_of(state, node)),
        ),
        Location::Ambiguous(_) => {
            (ErrorCode::InUse, "several nodes have data of its name".to_owned())
        }
        Location::Nowhere => {
            (ErrorCode::NotFound, "it has not started, so it has no data".to_owned())
        }
    };
    let service = group.services.first().unwrap_or(&key.service);
    let hint = format!("`jaco why {}/{service}` shows what it waits for", key.deployment);
    let fault = Fault::new(code, format!("{key} cannot move: {reason}"));
    Err(fault.about_data().with_name(key).with("hint", hint))
}

/// Rejects a move from a node that is being removed. Nothing starts there any more, so a move that
/// failed would leave the services stopped, and let the removal take their data.
fn check_source_stays(state: &State, group: &DataGroup, source: &NodeId) -> Result<(), Fault> {
    if state.nodes.get(source).is_some_and(|node| node.leaving.is_none()) {
        return Ok(());
    }
    let key = &group.key;
    let host = host_of(state, source);
    let message = format!("{key} cannot move: its data is on {host}, which is being removed");
    let backup = state.command_for_group("backup", key);
    let restore = state.command_for_group("restore", key);
    let hint = format!("`{backup}` and then `{restore} --node HOST` bring the data elsewhere");
    Err(Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint))
}

fn source_lost(state: &State, group: &DataGroup, node: &NodeId) -> Fault {
    let key = &group.key;
    let host = host_of(state, node);
    let fate = match state.nodes.get(node) {
        None => "which was removed",
        Some(node) if node.status == NodeStatus::Down => "which is down",
        Some(_) => "whose Docker is down",
    };
    let message = format!("{key} cannot move: its data is on {host}, {fate}");
    let restore = state.command_for_group("restore", key);
    let hint = if state.whole_standby(key).is_some() {
        let promote = group.promote_command();
        format!("bring {host} back; without it, `{promote}` goes on from the standby")
    } else {
        format!(
            "bring {host} back; without it, `jaco promote` returns to an older copy, and \
             `{restore} --node HOST` to a backup"
        )
    };
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint)
}

/// Rejects a group that has data which a move cannot bring along, or services that could not move.
fn check_mounts(state: &State, group: &DataGroup) -> Result<(), Fault> {
    if has_no_parts(state, group) {
        return Err(no_parts(group));
    }
    check_mounts_can_move(state, group).map_err(|reason| unmovable(group, &reason))
}

pub(super) fn has_no_parts(state: &State, group: &DataGroup) -> bool {
    let Some(record) = state.current(&group.key.deployment) else { return false };
    let is_anonymous = |name| record.with_anonymous_volumes.contains(name);
    group.parts.is_empty() && !group.services.iter().any(is_anonymous)
}

/// Fails with the reason why the group could not run from copies on another node.
pub(super) fn check_mounts_can_move(state: &State, group: &DataGroup) -> Result<(), String> {
    let Some(record) = state.current(&group.key.deployment) else { return Ok(()) };
    let parts = destinations::declared(group);
    for part in &parts {
        if let Some(reason) = destinations::reason_against_copy(state, group, part) {
            return Err(format!("{} {reason}", describe(part)));
        }
    }
    let slots = state.group_slots(group);
    if let Some((global, _)) = slots.iter().find(|(service, _)| service.mode == ServiceMode::Global)
    {
        let data = parts.first().map_or("its data".to_owned(), describe);
        return Err(format!("the global service {} uses {data}", global.name));
    }
    for (service, slot) in state.moving_slots(group) {
        check_binds(&record.spec, group, service, &slot)?;
        check_namespaces(state, &record.spec, group, service)?;
        // Only a project's group has the anonymous volumes of several slots.
        if !group.key.covers(&slot)
            && record.with_anonymous_volumes.contains(&service.name)
            && record.spec.job(service).is_none()
        {
            let reason =
                format!("the replicas of {} have anonymous volumes of their own", service.name);
            return Err(reason);
        }
    }
    Ok(())
}

/// Rejects the writable binds that are no parts, although they may have the service's data.
fn check_binds(
    spec: &DeploymentSpec,
    group: &DataGroup,
    service: &ServiceSpec,
    slot: &Slot,
) -> Result<(), String> {
    let parts = Vec::from_iter(group.parts.iter().map(|(_, source)| source));
    for used in data_of(spec, Task::of_slot(spec, service, slot)) {
        if let Some(path) = used.source.directory()
            && let Some(obstacle) = CopyObstacle::of_mount(&used, &parts)
        {
            let reason = obstacle.describe();
            return Err(format!("{path} (at {} in {}) {reason}", used.target, service.name));
        }
    }
    Ok(())
}

/// Rejects a service that must share its node with one that stays: the owner of its namespaces, or
/// one with other data that has joined them.
fn check_namespaces(
    state: &State,
    spec: &DeploymentSpec,
    group: &DataGroup,
    service: &ServiceSpec,
) -> Result<(), String> {
    if service.namespace_owners().is_empty() && !spec.services.is_namespace_owner(&service.name) {
        return Ok(());
    }
    let joins = |guest: &ServiceSpec, owner: &ServiceSpec| {
        guest.namespace_owners().into_iter().any(|name| *name == owner.name)
    };
    let has_data = |other: &ServiceSpec| {
        state.groups_of(&spec.name).iter().any(|group| group.services.contains(&other.name))
    };
    for other in spec.services.values().filter(|other| !group.services.contains(&other.name)) {
        if joins(service, other) || (joins(other, service) && has_data(other)) {
            let reason =
                format!("{} shares namespaces with {}, which stays", service.name, other.name);
            return Err(reason);
        }
    }
    Ok(())
}

/// Rejects written files, unless the user gives them up and no other service has them too.
fn check_written_files(
    state: &State,
    group: &DataGroup,
    options: MoveOptions,
) -> Result<(), Fault> {
    let files = moves::written_files(state, group);
    if !options.discards_writes {
        return state.loss_of(&files).map_or(Ok(()), Err);
    }
    for file in files {
        let mut users = state.users_of_file(file);
        if let Some(other) = users.find(|user| !group.services.contains(&user.service)) {
            let user = &other.id.replica;
            let message = format!(
                "{} cannot move: {user} also uses {}",
                group.key,
                state.describe_file(file)
            );
            let fault = Fault::new(ErrorCode::InUse, message).with("kind", "file");
            return Err(fault.with_name(&file.key).with_user(user));
        }
    }
    Ok(())
}

/// Names a part with its mount, in the middle of a sentence.
fn describe(Destination { part, name, .. }: &Destination) -> String {
    let name = if part.kind == PartKind::Anonymous { "an anonymous volume" } else { name };
    format!("{name} (at {} in {})", part.target, part.service)
}

pub(super) fn no_parts(group: &DataGroup) -> Fault {
    let message = format!("{} has no local volume and no writable host directory", group.key);
    Fault::new(ErrorCode::NotFound, message).about_data().with_name(&group.key)
}

fn unmovable(group: &DataGroup, reason: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, format!("{} cannot move: {reason}", group.key))
        .with("field", "volumes")
        .with("reason", "conflict")
        .with(
            "hint",
            "a move takes the volumes that JACO creates, and directories of the service's own",
        )
}
