//! Rejects a drain or removal of a node while replicas have data that exists only there, or is about
//! to. The replicas of a move do not count, because a drain waits for the move.

use super::moves::check_no_move_from;
use super::{arrivals, written_file};
use crate::State;
use crate::apply::deploy::stop;
use crate::apply::replay;
use crate::rules::data::data_group::DataGroup;
use jaco_model::entity::{Instance, Node, Slot};
use jaco_model::spec::MountKind;
use jaco_model::{ErrorCode, Fault};

const FORCED_REMOVAL: &str =
    "--force removes the node all the same; what its volumes hold stays there";

/// Checks a drain that is not forced.
pub(in crate::apply) fn check_drain(state: &State, node: &Node) -> Result<(), Fault> {
    let force = forced_drain(node);
    check(state, node, &[], &force, &after_with_data(node, &force))
        .map_err(|fault| replay::refusal_of_drain(state, fault))
}

/// Checks a drain that also starts the moves of these groups.
pub(in crate::apply) fn check_drain_with(
    state: &State,
    node: &Node,
    moved: &[&DataGroup],
) -> Result<(), Fault> {
    let force = forced_drain(node);
    check(state, node, moved, &force, &force)
}

/// Checks a removal that is not forced. Nothing takes it back, so it does not rely on a move.
pub(in crate::apply) fn check_removal(state: &State, node: &Node) -> Result<(), Fault> {
    check_no_move_from(state, node)?;
    let data_hint = after_with_data(node, FORCED_REMOVAL);
    let check_stopped =
        || stop::check_no_data_on(state, node).map_err(|fault| fault.with("hint", &data_hint));
    check(state, node, &[], FORCED_REMOVAL, &data_hint)
        .and_then(|()| check_stopped())
        .map_err(|fault| replay::refusal_of_removal(state, fault))
}

/// `data_hint` is for the data that a move can take away, and `force_hint` for the other refusals.
fn check(
    state: &State,
    node: &Node,
    moved: &[&DataGroup],
    force_hint: &str,
    data_hint: &str,
) -> Result<(), Fault> {
    let staying = staying_instances(state, node, moved);
    written_file::check_movable(state, node, &staying)
        .map_err(|fault| fault.with("hint", force_hint))?;
    check_no_local_data(state, node, &staying).map_err(|fault| fault.with("hint", data_hint))?;
    arrivals::check(state, node, moved, force_hint, data_hint)
}

/// Returns the instances on a node that a drain would move without their data. The replica of a global
/// service does not move.
fn staying_instances<'a>(state: &'a State, node: &Node, moved: &[&DataGroup]) -> Vec<&'a Instance> {
    let mut staying: Vec<&Instance> = state.instances_on(&node.id).map(AsRef::as_ref).collect();
    staying.retain(|instance| matches!(instance.slot, Slot::Index(_)));
    if state.predates(replay::MOVES) {
        return staying;
    }
    let leaving = Vec::from_iter(moved.iter().flat_map(|group| state.group_instances(group)));
    // A finished job keeps its container when its data leaves.
    staying.retain(|instance| {
        *state.data_node(instance) == node.id
            && state.source_of_move(&instance.id.replica).is_none()
            && leaving.iter().all(|other| other.id != instance.id)
    });
    staying
}

fn check_no_local_data(state: &State, node: &Node, staying: &[&Instance]) -> Result<(), Fault> {
    let awaits_runs = !state.predates(replay::AWAITED_RUNS);
    let is_awaited = |instance: &Instance| awaits_runs && instance.run.is_some();
    let pinned: Vec<&str> = staying
        .iter()
        .filter(|instance| !is_awaited(instance) && mounts_local_data(state, instance))
        .map(|instance| instance.id.replica.as_str())
        .collect();
    if pinned.is_empty() {
        return Ok(());
    }
    let list = pinned.join(", ");
    let message = format!("node hosts pinned replicas: [{list}]");
    let fault = Fault::new(ErrorCode::InUse, message).about_node();
    Err(fault.with_name(&node.name).with_user(list))
}

fn mounts_local_data(state: &State, instance: &Instance) -> bool {
    let Some(spec) = state.spec_of(instance) else { return false };
    if spec.data_directory().is_some() && !state.predates(replay::INDEX_REUSE) {
        return true;
    }
    if state.has_anonymous_database(&instance.deployment, &instance.service) {
        return true;
    }
    if state.is_project_member(&instance.deployment, &instance.service)
        && state.mounts_kept_data(instance)
    {
        return true;
    }
    let mut volumes = state
        .volumes
        .values()
        .filter(|volume| volume.node == instance.node && volume.deployment == instance.deployment);
    volumes.any(|volume| {
        spec.container.mounts.iter().any(|mount| {
            matches!(&mount.kind, MountKind::Volume { volume: key, .. } if *key == volume.key)
        })
    })
}

/// Puts the advice to move the data before another one.
fn after_with_data(node: &Node, other: &str) -> String {
    format!("`jaco node drain {} --with-data` moves them with their data; {other}", node.name)
}

fn forced_drain(node: &Node) -> String {
    format!("--force stops them until you run `jaco node uncordon {}`", node.name)
}
