//! The runtime driver's side of holds, as in `actors/node/runtime/src/hold`. The hold of an
//! operation has its id.

use super::checks::check_one_hold;
use super::pauses::charge_hold;
use crate::engine::Mode;
use crate::event::HostId;
use crate::standbys::since_boot;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::DeploymentName;
use jaco_model::entity::GroupKey;
use jaco_model::spec::Capture;
use jaco_runtime_core::{HeldRuns, HoldKind, HoldNotice, HoldRequest, Input, volume_location};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::PausePurpose;
use std::time::Duration;

/// The longest wait for the runtime's core to reserve a hold.
pub(crate) const RESERVE_MAX: Duration = Duration::from_secs(10);

/// Containers that are paused or stopped. It outlasts the daemon, but not a reboot.
#[derive(Clone, Debug)]
pub(crate) struct Note {
    pub(super) group: GroupKey,
    kind: HoldKind,
    runs: HeldRuns,
    purpose: PausePurpose,
    /// `None` if it holds nothing, and once it has been charged to its group.
    began: Option<Mono>,
}

/// Returns an id that no operation has.
pub(crate) fn new_hold_id(world: &mut World) -> u64 {
    world.random.next() | (1 << 63)
}

pub(crate) fn reserve_hold(
    world: &mut World,
    host: HostId,
    state: &State,
    id: u64,
    group: &DataGroup,
) {
    let Some(node) = &world.host(host).node else { return };
    let instances =
        state.group_instances(group).into_iter().filter(|instance| instance.node == *node);
    let names = group.parts.iter().map(|(part, source)| source.copy_name(part));
    let request = HoldRequest::Reserve {
        kind: kind_of(group),
        replicas: instances.map(|instance| instance.id.replica.clone()).collect(),
        sources: names.filter_map(|name| volume_location(state, &name, node)).collect(),
    };
    request_hold(world, host, id, request);
}

/// Writes the note of a reserved hold, and pauses the containers if it is a pause.
pub(crate) fn begin_hold(
    world: &mut World,
    host: HostId,
    id: u64,
    group: &DataGroup,
    members: &[String],
    purpose: PausePurpose,
) -> HoldKind {
    check_one_hold(world, id, &group.key);
    let (kind, engine) = (kind_of(group), &world.host(host).engine);
    let found = members.iter().filter_map(|member| engine.inspect(member));
    let running = found
        .filter(|container| container.running && (kind == HoldKind::Stop || !container.paused));
    let runs: HeldRuns = running.map(|container| (container.id, container.started_at_ms)).collect();
    if kind == HoldKind::Pause {
        for container in runs.keys() {
            world.set_paused(host, container.clone(), true);
        }
    }
    let began = if runs.is_empty() { None } else { Some(since_boot(world)) };
    let note = Note { group: group.key.clone(), kind, runs, purpose, began };
    world.host_mut(host).hold_notes.insert(id, note);
    kind
}

/// Returns the length of the hold, if that has held a container until now.
pub(crate) fn release_hold(world: &mut World, host: HostId, id: u64) -> Option<Duration> {
    let note = world.host_mut(host).hold_notes.get_mut(&id);
    let held = note.and_then(|note| Some((note.began.take()?, note.group.clone(), note.purpose)));
    end_pause(world, host, id);
    request_hold(world, host, id, HoldRequest::Release);
    let (began, group, purpose) = held?;
    let length = since_boot(world).since(began);
    charge_hold(world, host, &group, purpose, length);
    Some(length)
}

/// The pause of a local backup has the key of the project, and counts for each of its groups.
pub(super) fn is_paused(world: &World, host: HostId, group: &GroupKey) -> bool {
    let project = GroupKey::of_project(group.deployment.clone());
    let mut notes = world.host(host).hold_notes.values();
    notes.any(|note| note.kind == HoldKind::Pause && [group, &project].contains(&&note.group))
}

/// Returns true while any group of the deployment is held on the host.
pub(super) fn is_held_beside(world: &World, host: HostId, deployment: &DeploymentName) -> bool {
    world.host(host).hold_notes.values().any(|note| note.group.deployment == *deployment)
}

/// Ends the pauses that a daemon has left behind, as the watchdog or the next daemon does.
pub(super) fn end_abandoned_pauses(world: &mut World, host: HostId) {
    let this = world.host(host);
    let is_held = |id: u64| this.running().is_some_and(|process| process.volumes.holds(id));
    for id in Vec::from_iter(this.hold_notes.keys().copied().filter(|id| !is_held(*id))) {
        end_pause(world, host, id);
    }
}

fn end_pause(world: &mut World, host: HostId, id: u64) {
    let this = world.host_mut(host);
    let is_pause = this.hold_notes.get(&id).is_some_and(|note| note.kind == HoldKind::Pause);
    if is_pause && this.engine.mode == Mode::Up {
        let runs = this.hold_notes.remove(&id).into_iter().flat_map(|note| note.runs.into_keys());
        runs.for_each(|container| world.set_paused(host, container, false));
    }
}

pub(super) fn request_hold(world: &mut World, host: HostId, hold: u64, request: HoldRequest) {
    world.tell_runtime(host, 0, Input::Hold { hold, request });
}

/// Tells the core about held stops. It may be a new one that would take them for crashes.
pub(crate) fn remind_of_holds(world: &mut World, host: HostId) {
    for (id, note) in world.host(host).hold_notes.clone() {
        if note.kind == HoldKind::Stop {
            request_hold(world, host, id, HoldRequest::Recover(note.runs));
        }
    }
}

pub(crate) fn take_hold_notice(world: &mut World, host: HostId, id: u64) -> Option<HoldNotice> {
    world.process_mut(host)?.volumes.notices.remove(&id)
}

pub(crate) fn notify_holder(world: &mut World, host: HostId, id: u64, notice: HoldNotice) {
    if notice == HoldNotice::Ended {
        world
            .host_mut(host)
            .hold_notes
            .retain(|of, note| *of != id || note.kind == HoldKind::Pause);
    }
    if let Some(process) = world.process_mut(host) {
        process.volumes.notices.insert(id, notice);
    }
}

fn kind_of(group: &DataGroup) -> HoldKind {
    if matches!(group.capture, Capture::Stop { .. }) { HoldKind::Stop } else { HoldKind::Pause }
}
