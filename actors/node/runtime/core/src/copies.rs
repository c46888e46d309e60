//! Maps the volumes of a spec to their copies in the engine, once a restore or move has made some.
//!
//! The state, the reports and the spec hash keep the name of the spec. Only plans have a copy's.
//!
//! Tested by `tests/testdata/45_copies.txt`.

use crate::prune::guarded_options;
use crate::task::{Assignment, TrackedContainer};
use crate::{EngineFault, Label, PlannedMount, VolumePlan};
use jaco_model::entity::{CopyKey, DataOperation, Instance, PartKind, Role, VolumeCopy};
use jaco_model::retired_deployment::{PendingTask, RetiredTask};
use jaco_model::spec::{Mount, MountKind, ServiceSpec, VolumeSpec};
use jaco_model::template;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_queries::task_of;
use jaco_state::State;
use std::collections::BTreeMap;
use std::path::Path;

/// Returns the engine's name of the volume that has the data of `name` on `node`. Returns `None` if
/// the node has only a replaced original.
pub fn volume_location(state: &State, name: &str, node: &NodeId) -> Option<String> {
    if let Some(primary) = state.primary_copy(name, node) {
        return Some(primary.location());
    }
    let original = CopyKey { name: name.to_owned(), node: node.clone(), number: 0 };
    if state.volume_copies.contains_key(&original) { None } else { Some(original.name) }
}

/// Returns the copy that a volume of the engine is.
pub fn copy_at<'a>(state: &'a State, location: &str, node: &NodeId) -> Option<&'a VolumeCopy> {
    let mut copies = state.volume_copies.values().map(AsRef::as_ref);
    copies.find(|copy: &&VolumeCopy| copy.key.node == *node && copy.location() == location)
}

/// Returns the replaced originals that the node has removed since the state `before`. That removal
/// is not this core's, and a new volume may get the same name at once.
pub(crate) fn removed_originals<'a>(
    before: &'a State,
    state: &State,
    node: &NodeId,
) -> Vec<&'a String> {
    let is_replaced_original = |copy: &VolumeCopy| {
        copy.key.node == *node
            && copy.key.number == 0
            && !matches!(copy.role, Role::Primary | Role::Filling)
    };
    // The removal of a whole volume drops that record first, and leaves the original to this core.
    let is_removed = |key: &CopyKey| {
        !state.volume_copies.contains_key(key)
            && state.removals_on(node).all(|volume| volume.name != key.name)
    };
    let copies = before.volume_copies.values();
    let removed = copies.filter(|copy| is_replaced_original(copy) && is_removed(&copy.key));
    removed.map(|copy| &copy.key.name).collect()
}

/// Plans the volume of a copy as the current revision would create the original. Returns `None` for
/// a host directory, and if that revision lacks the volume.
pub fn copy_plan(state: &State, copy: &VolumeCopy) -> Option<VolumePlan> {
    let deployment = &copy.group.deployment;
    let part = &copy.part;
    let (wanted, owner) = match &part.kind {
        _ if copy.is_directory() => return None,
        PartKind::Directory => return None,
        PartKind::Anonymous => {
            let wanted = VolumeSpec { driver: "local".to_owned(), ..VolumeSpec::default() };
            (wanted, Label::Service.entry(&part.service))
        }
        PartKind::Volume(key) => {
            let spec = &state.current(deployment)?.spec;
            let task = template::Task {
                deployment,
                service: spec.services.get(&part.service)?,
                slot: &copy.group.slot,
                node: state.nodes.get(&copy.key.node).map(AsRef::as_ref),
                instance: None,
            };
            (task.volume(spec.volumes.get(key)?).into_owned(), Label::Volume.entry(key))
        }
    };
    let VolumeSpec { driver, driver_opts, mut labels, .. } = wanted;
    labels.extend([
        Label::ClusterId.entry(&state.cluster.as_ref()?.cluster_id),
        Label::Deployment.entry(deployment),
        Label::CopyOf.entry(&copy.key.name),
        owner,
    ]);
    let name = copy.location();
    let driver_opts = guarded_options(&driver, driver_opts);
    Some(VolumePlan { name, external: false, holds_data: false, driver, driver_opts, labels })
}

/// Returns the slot's restored anonymous volumes by their paths, but none at a path where the
/// service now mounts something else.
pub(crate) fn restored_anonymous(
    state: &State,
    instance: &Instance,
    service: &ServiceSpec,
) -> BTreeMap<String, String> {
    let restored = state.restored_anonymous(&instance.id.replica, &instance.node);
    if restored.is_empty() {
        return BTreeMap::new();
    }
    let container = task_of(state, instance, service).with_mounts();
    let others = container.mounts.iter().filter(|mount| mount.kind != MountKind::Anonymous);
    let mut taken: Vec<&Path> = others.map(|mount| Path::new(&mount.target)).collect();
    taken.extend(container.files.iter().map(|file| Path::new(&file.target)));
    let free = restored.into_iter().filter(|copy| !taken.contains(&Path::new(&copy.part.target)));
    free.map(|copy| (copy.part.target.clone(), copy.location())).collect()
}

/// Adds restored anonymous volumes to a container's mounts. Those of the image have no mount yet.
pub(crate) fn mount_anonymous(mounts: &mut Vec<PlannedMount>, restored: &BTreeMap<String, String>) {
    for (target, name) in restored {
        let volume = Some(name.clone());
        match mounts
            .iter_mut()
            .find(|planned| Path::new(&planned.mount.target) == Path::new(target))
        {
            Some(planned) => planned.volume = volume,
            None => {
                let mount =
                    Mount { kind: MountKind::Anonymous, target: target.clone(), read_only: false };
                mounts.push(PlannedMount { mount, volume });
            }
        }
    }
}

/// Returns the fault of a container that would mount a copy which is not the primary.
pub(crate) fn not_primary_fault(reason: &str) -> Fault {
    let hint = "see `jaco volume ls`; `jaco volume restore` fills a new copy from a backup";
    Fault::new(ErrorCode::VolumeWaiting, reason).with("hint", hint)
}

/// Returns the reason why an instance's data must not be mounted on its node now.
pub(crate) fn copy_fault(assignment: &Assignment, state: &State) -> Option<Fault> {
    let Instance { deployment, node, .. } = assignment.instance();
    if let Some(pending) = state.task_before_start(deployment, node) {
        return Some(retirement_fault(pending));
    }
    if state.volume_copies.is_empty() {
        return None;
    }
    let is_replaced = |name: &String| volume_location(state, name, node).is_none();
    if let Some(name) = volume_names(assignment).find(is_replaced) {
        return Some(replaced_fault(&name));
    }
    let mut local = state.volume_copies.values().filter(|copy| copy.key.node == *node);
    let unfinished = local.find(|copy| is_switching(copy) && uses(assignment, copy))?;
    let is_moving =
        state.open_operation(&unfinished.group).and_then(DataOperation::as_move).is_some();
    let kind = if is_moving { "move" } else { "restore" };
    let message = format!("waiting for the {kind} of {} to finish", unfinished.key.name);
    Some(Fault::new(ErrorCode::VolumeWaiting, message))
}

/// Any container waits, because only its image tells whether it has anonymous volumes.
fn retirement_fault(pending: &PendingTask) -> Fault {
    let awaited = match pending.task {
        RetiredTask::Return => "bring the retired volumes back",
        RetiredTask::SetAside | RetiredTask::Erase | RetiredTask::EraseUnmoved => {
            "clear the volumes of a deletion away"
        }
    };
    let cause = pending.fault.as_ref().map(|fault| format!(": {}", fault.message));
    let message = format!("waiting for this node to {awaited}{}", cause.unwrap_or_default());
    Fault::new(ErrorCode::VolumeWaiting, message)
}

fn replaced_fault(name: &str) -> Fault {
    let reason = format!("a restore or move has replaced this node's copy of volume {name}");
    let hint = format!(
        "`jaco volume restore` fills a new copy; to start empty, remove the old data with \
         `jaco volume rm {name} --copy 0`"
    );
    Fault::new(ErrorCode::VolumeWaiting, reason).with("hint", hint)
}

/// Returns true until the node has carried out the switch of this copy. A directory has its new
/// content, or loses its old one, only once the node has renamed it.
fn is_switching(copy: &VolumeCopy) -> bool {
    let is_left = copy.role.is_set_aside() || copy.role == Role::Standby;
    !copy.is_marked && (copy.role == Role::Primary || (is_left && copy.is_directory()))
}

fn uses(assignment: &Assignment, copy: &VolumeCopy) -> bool {
    let instance = assignment.instance();
    let is_own_part = copy.group.deployment == instance.deployment
        && copy.part.service == instance.service
        && copy.slot() == instance.slot;
    is_own_part
        || volume_names(assignment).any(|name| name == copy.key.name)
        || assignment.data_user().mounts().iter().any(|mount| mount.source == copy.key.name)
}

/// Returns true if the container mounts other copies than a new one would.
pub(crate) fn has_stale_copy(
    assignment: &Assignment,
    container: &TrackedContainer,
    state: &State,
) -> bool {
    let Some(container) = container.get() else { return false };
    let instance = assignment.instance();
    let node = &instance.node;
    let named = volume_names(assignment).filter_map(|name| state.primary_copy(&name, node));
    let anonymous = restored_anonymous(state, instance, assignment.service()).into_values();
    let mut wanted = named.map(VolumeCopy::location).chain(anonymous);
    let is_replaced =
        |name: &String| copy_at(state, name, node).is_some_and(|copy| copy.role != Role::Primary);
    wanted.any(|name| !container.volumes.contains(&name))
        || container.volumes.iter().any(is_replaced)
}

/// Gives a missing copy the name by which users and the state refer to its volume.
pub(crate) fn with_volume_name(
    mut fault: EngineFault,
    state: &State,
    node: &NodeId,
) -> EngineFault {
    if fault.op == EngineFault::MISSING_VOLUME
        && let Some(copy) = copy_at(state, &fault.reason, node)
    {
        fault.reason.clone_from(&copy.key.name);
    }
    fault
}

fn volume_names(assignment: &Assignment) -> impl Iterator<Item = String> {
    let keys = assignment.service().mounted_volumes();
    let volumes = keys.filter_map(move |key| assignment.spec().volumes.get(key));
    volumes.map(move |volume| volume.name_for(&assignment.instance().slot))
}
