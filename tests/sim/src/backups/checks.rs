//! Invariants 244 to 247, and 335. They compare the state with the containers and markers in the engines.

use super::{DEPLOYMENT, RING_REPLICAS, SINGLETON};
use crate::event::HostId;
use crate::host::Host;
use crate::rescue::has_forgetful_rescue;
use crate::world::World;
use jaco_model::DeploymentName;
use jaco_model::entity::{DataPhase, GroupKey, Role, Slot};
use jaco_runtime_core::{ContainerFacts, Effect, copy_at};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{Work, group_to_back_up};

/// Returns true in the scenarios whose operator moves or replaces data.
pub(crate) fn switches_copies(world: &World) -> bool {
    world.backups.is_some()
        || world.moves.is_some()
        || world.standbys.is_some()
        || world.sites.is_some()
        || world.sync.is_some()
        || world.undos.is_some()
}

/// Invariant 244, checked when a hold begins. The hold of a failed backup ends only once its node
/// has that state.
pub(super) fn check_one_hold(world: &mut World, id: u64, group: &GroupKey) {
    let operations = &world.ledger.newest.data_operations;
    let counts =
        |id: &u64| operations.get(id).is_some_and(|operation| operation.phase != DataPhase::Failed);
    let mut notes = world.hosts.iter().flat_map(|host| &host.hold_notes);
    let other = notes.find(|(of, note)| counts(of) && note.group.service == group.service);
    if let Some((_, other)) = other
        && counts(&id)
    {
        world.violate(format!("invariant 244: {group} is held beside {}", other.group));
    }
}

/// Invariant 335, checked whenever a node has chosen its work.
pub(super) fn check_one_writer(world: &mut World, host: HostId, works: &[Work]) {
    for work in works {
        if let Work::Operate(id, group) | Work::Move(id, group) = work
            && works.contains(&Work::BackUpFrequently(group.clone()))
        {
            world.violate(format!("invariant 335: {host} backs {group} up beside operation {id}"));
        }
    }
}

/// Invariants 245 and 246, checked before the engine could refuse the start.
pub(crate) fn check_copies_before_start(world: &mut World, host: HostId, effect: &Effect) {
    let this = world.host(host);
    let Effect::Start { container, .. } = effect else { return };
    let Some(facts) = this.engine.inspect(container) else { return };
    let is_unfinished = |volume: &&String| {
        let role = this.engine.markers.get(*volume).map(|marker| marker.role);
        name_of(volume) != *volume && role.is_none_or(|role| role == Role::Filling)
    };
    let state = this.running().and_then(|process| process.volumes.state.as_ref());
    if let Some(volume) = facts.volumes.iter().find(is_unfinished) {
        world.violate(format!("invariant 245: {host} starts a container on {volume}"));
    } else if let Some(volume) = state.and_then(|state| replaced_volume(this, &facts, state)) {
        world.violate(format!("invariant 246: {host} starts a container on {volume}"));
    }
}

/// Invariant 246: routes and DNS answers have only instances of the state.
pub(crate) fn check_no_replaced_instance(world: &mut World) {
    if !switches_copies(world) {
        return;
    }
    let state = &world.ledger.newest;
    let found = state.instances.values().find_map(|instance| {
        let host = world.host(world.host_of(&instance.node)?);
        let volume = replaced_volume(host, host.engine.by_instance(&instance.id)?, state)?;
        Some(format!("invariant 246: the state has {}, which mounts {volume}", instance.id))
    });
    world.require(found.map_or(Ok(()), Err));
}

/// Invariant 247: nothing is in progress or left over, and each group runs on its newest data.
pub(crate) fn check_backups_ended(world: &World) -> Result<(), String> {
    if world.backups.is_none() {
        return Ok(());
    }
    check_operations_ended(world)?;
    check_groups_run(world, &DEPLOYMENT.into(), 1 + RING_REPLICAS as usize)?;
    check_frequent_backups_succeed(&world.ledger.newest)
}

/// A replica of several has a fixed second, which the scheduled backups of each minute may always take.
fn check_frequent_backups_succeed(state: &State) -> Result<(), String> {
    for group in state.groups_of(&DEPLOYMENT.into()) {
        if group.key.service.as_str() != SINGLETON {
            continue;
        }
        let Some(node) = &group.node else { continue };
        let last = state.data_groups.get(&group.key).and_then(|record| record.frequent.as_ref());
        let has_succeeded = last.is_some_and(|last| last.failure.is_none());
        if group_to_back_up(state, node, &group.key).is_some() && !has_succeeded {
            return Err(format!("the last frequent backup of {} is {last:?}", group.key));
        }
    }
    Ok(())
}

pub(crate) fn check_operations_ended(world: &World) -> Result<(), String> {
    let state = &world.ledger.newest;
    if let Some(open) = state.open_operations().next() {
        return Err(format!("operation {} of {} is {:?}", open.id, open.group, open.phase));
    }
    if let Some(copy) = state.volume_copies.values().find(|copy| !copy.is_marked) {
        return Err(format!("{} is not marked as {:?}", copy.location(), copy.role));
    }
    for (host, node) in world.hosts.iter().filter_map(|host| Some((host, host.node.as_ref()?))) {
        // No node reports a copy that was being filled when a rescue forgot it.
        let is_forgotten = |volume: &String| {
            has_forgetful_rescue(world) && host.engine.marked_role(volume) == Some(Role::Filling)
        };
        let mut marked = host.engine.markers.keys().filter(|volume| !is_forgotten(volume));
        if let Some(volume) = marked.find(|volume| copy_at(state, volume, node).is_none()) {
            return Err(format!("{} has {volume}, and the state does not", host.id));
        }
    }
    Ok(())
}

pub(crate) fn check_groups_run(
    world: &World,
    deployment: &DeploymentName,
    n_groups: usize,
) -> Result<(), String> {
    let groups = world.ledger.newest.groups_of(deployment);
    let (running, off): (Vec<_>, Vec<_>) = groups.iter().partition(|group| runs(world, group));
    if running.len() != n_groups {
        let keys = Vec::from_iter(off.iter().map(|group| &group.key));
        return Err(format!("{keys:?} are off"));
    }
    Ok(())
}

fn runs(world: &World, group: &DataGroup) -> bool {
    let Some(host) = group.node.as_ref().and_then(|node| world.host_of(node)) else {
        return false;
    };
    let (host, state) = (world.host(host), &world.ledger.newest);
    let has_container_with = |names: &[String]| {
        let mut running = host.engine.containers().filter(|facts| facts.running && !facts.paused);
        running.any(|facts| {
            names.iter().all(|name| facts.volumes.iter().any(|volume| name_of(volume) == name))
                && replaced_volume(host, facts, state).is_none()
        })
    };
    let names = Vec::from_iter(group.parts.iter().map(|(part, source)| source.copy_name(part)));
    // Only the parts of a project's group belong to several containers.
    if group.key.is_project() && !names.is_empty() {
        return names.chunks(1).all(has_container_with);
    }
    has_container_with(&names)
}

/// Returns a volume of the container whose epoch is older than one that the state has.
fn replaced_volume(host: &Host, facts: &ContainerFacts, state: &State) -> Option<String> {
    // The replicas of a global service have data of their own under one name.
    let is_of_other_host = |slot: &Slot| matches!(slot, Slot::Node(name) if *name != host.name);
    let is_replaced = |volume: &&String| {
        let epoch = host.engine.markers.get(*volume).map_or(0, |marker| marker.epoch);
        // The data of a deleted deployment replaces nothing, also while its record lasts. Nor does
        // that of a switch which a rescue has forgotten.
        let copies = state.copies_named(name_of(volume));
        let mut copies =
            copies.filter(|copy| !matches!(copy.role, Role::Removing | Role::Diverged));
        copies.any(|copy| copy.epoch > epoch && !is_of_other_host(&copy.group.slot))
    };
    facts.volumes.iter().find(is_replaced).cloned()
}

/// Returns the name of a volume without the number of its copy.
pub(crate) fn name_of(volume: &str) -> &str {
    volume.split_once(".c").map_or(volume, |(name, _)| name)
}
