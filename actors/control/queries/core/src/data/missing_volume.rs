//! Detects that a replica's volume was removed from the engine, as by a prune.

use jaco_model::entity::{Instance, Volume};
use jaco_model::spec::VolumeSpec;
use jaco_model::{ErrorCode, Fault, Revision};
use jaco_state::State;

/// Returns true if the instance's node has had data in the volume, so that the instance must
/// not start on a new one.
pub fn expects_data(state: &State, instance: &Instance, spec: &VolumeSpec) -> bool {
    let key = (spec.name_for(&instance.slot), instance.node.clone());
    let Some(volume) = state.volumes.get(&key) else { return false };
    // With another driver or with options, the data is elsewhere and outlives the volume.
    let contains_data = spec.driver == "local" && spec.driver_opts.is_empty();
    contains_data
        && !spec.external
        && spec.recreate_after.is_none()
        && !volume.removing
        && volume.deployment == instance.deployment
        && !is_left_over(state, volume, instance)
}

/// Returns true if the volume is from a deleted deployment, and the replica has yet to use it.
/// `down`, `docker volume rm` and `up` is the usual way to start afresh.
fn is_left_over(state: &State, volume: &Volume, instance: &Instance) -> bool {
    let first = state.revision(&instance.deployment, Revision(1));
    first.is_some_and(|first| volume.created_at < first.applied_at)
        && state.replicas.get(&instance.id.replica).is_some_and(|replica| replica.past.is_empty())
}

/// Like [`missing_volume_fault`], but leads to the backups if the instance's group has any.
pub fn missing_volume_fault_of(state: &State, instance: &Instance, name: &str) -> Fault {
    let fault = missing_volume_fault(name);
    let group = state.find_group(&instance.deployment, &instance.service, Some(&instance.slot));
    let Some(group) = group.ok().filter(|group| state.has_repository(group)) else {
        return fault;
    };
    // The other members still have their data, which is newer than any backup.
    let subject = group.key.for_member(&instance.service);
    let restore =
        format!("`{}` brings its last backup back", state.command_for_group("restore", &subject));
    let message = format!(
        "volume {name} was removed from this node's Docker, as by a prune; {restore}, and \
         `jaco volume rm {name}` starts empty"
    );
    Fault { message, ..fault }.with("hint", restore)
}

/// Builds the error of an instance whose volume is missing.
pub fn missing_volume_fault(name: &str) -> Fault {
    let message = format!(
        "volume {name} was removed from this node's Docker, as by a prune; stop the service and \
         restore the volume, or start empty with `jaco volume rm {name}`"
    );
    Fault::new(ErrorCode::VolumeWaiting, message).with_missing_volume(name)
}
