//! The variants of rules that earlier feature levels have. From its level on, each has no effect.

use super::{INDEX_REUSE, LASTING_COMPLETION, LOST_DATA, REPORTED_VOLUMES, TARGET_MOVES};
use crate::State;
use jaco_model::entity::{BackupTarget, Slot, Volume};
use jaco_model::name::repository;
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault};

/// Returns true if a removed slot never comes back, so that its generations need no record.
pub(crate) fn is_used_once(state: &State, slot: &Slot) -> bool {
    state.predates(INDEX_REUSE) && matches!(slot, Slot::Index(_))
}

/// Returns true if the record of a volume goes with its node. Level 1 keeps none, and level 5 only
/// those that the current revision names.
pub(crate) fn forgets_with_node(state: &State, volume: &Volume) -> bool {
    let current = state.current(&volume.deployment);
    let is_named = current.is_some_and(|record| record.spec.volumes.contains_key(&volume.key));
    state.predates(INDEX_REUSE) || (state.predates(LOST_DATA) && !is_named)
}

/// Drops the records that level 5 has kept of a purged deployment's volumes on removed nodes.
pub(crate) fn forget_lost_volumes(state: &mut State, name: &DeploymentName) {
    if state.predates(INDEX_REUSE) || !state.predates(LOST_DATA) {
        return;
    }
    for (key, volume) in &state.volumes.clone() {
        if volume.deployment == *name && !state.nodes.contains_key(&volume.node) {
            state.take::<Volume>(key);
        }
    }
}

/// Returns true while a member's drain waits until its node has no instance at all.
pub(crate) fn drains_finished_instances(state: &State) -> bool {
    state.predates(LASTING_COMPLETION) && state.supported_level() < LASTING_COMPLETION
}

/// Refuses another URL for a backup target.
pub(crate) fn refuse_target_move(state: &State, target: &BackupTarget) -> Result<(), Fault> {
    if !state.predates(TARGET_MOVES) {
        return Ok(());
    }
    let name = &target.name;
    let message = format!("backup target \"{name}\" exists already, at {}", target.url);
    Err(Fault::new(ErrorCode::AlreadyExists, message).with("kind", "target").with_name(name))
}

/// Returns true if a service is presumed to lose its anonymous volumes, because its image has
/// another name now.
pub(crate) fn presumes_no_volumes(state: &State, old: &ServiceSpec, new: &ServiceSpec) -> bool {
    state.predates(REPORTED_VOLUMES)
        && repository(&old.container.image) != repository(&new.container.image)
}
