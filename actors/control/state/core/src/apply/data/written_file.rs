//! Records written files, and rejects the commands that would drop their content.

use crate::State;
use crate::apply::Tx;
use crate::rules::data::written_file::mounts_file;
use jaco_model::entity::{Instance, Node, Slot, Volume};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault};

/// Returns the slot that mounts a newly reported file.
pub(in crate::apply) fn writer(state: &State, copy: &Volume) -> Option<Slot> {
    state.users_of_file(copy).map(|instance| instance.slot.clone()).min()
}

/// Rejects a revision that replaces written files, or with `discards` marks them for removal. Their
/// nodes remove them once no container mounts them.
pub(in crate::apply) fn replace(
    tx: &mut Tx<'_>,
    spec: &DeploymentSpec,
    discards: bool,
) -> Result<(), Fault> {
    let replaced = tx.state.files_replaced_by(spec);
    if !discards {
        return tx.state.loss_of(&replaced).map_or(Ok(()), Err);
    }
    // An earlier written version of the path must not return in place of the discarded one.
    let is_discarded = |copy: &&Volume| {
        copy.deployment == spec.name && replaced.iter().any(|file| file.key == copy.key)
    };
    let discarded: Vec<Volume> = tx.state.written_files().filter(is_discarded).cloned().collect();
    for copy in discarded {
        super::volume::discard(tx, &copy);
    }
    Ok(())
}

/// Cancels the removal of files that `spec` mounts again while their containers still run, as after
/// a failed start-first rollout.
pub(in crate::apply) fn keep_mounted(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    let is_kept = |copy: &&Volume| {
        copy.removing && mounts_file(spec, copy) && tx.state.users_of_file(copy).next().is_some()
    };
    let copies = tx.state.volumes.values().map(AsRef::as_ref).filter(is_kept);
    for copy in copies.cloned().collect::<Vec<Volume>>() {
        tx.state.put(Volume { removing: false, ..copy });
    }
}

/// Rejects moving the replicas off a node on which one of the `movable` ones mounts a written file.
pub(in crate::apply) fn check_movable(
    state: &State,
    node: &Node,
    movable: &[&Instance],
) -> Result<(), Fault> {
    let mut replicas = Vec::new();
    let mut files = Vec::new();
    for instance in movable {
        let Some(service) = state.spec_of(instance) else { continue };
        let copies = state.written_files_of(&instance.deployment, service);
        for copy in copies.into_iter().filter(|copy| copy.node == node.id) {
            replicas.push(instance.id.replica.as_str());
            files.push(format!("{} of {}", copy.key, instance.id.replica));
        }
    }
    if files.is_empty() {
        return Ok(());
    }
    replicas.dedup();
    let message = format!(
        "moving replicas off {} would lose what was written to {}",
        node.name,
        files.join(", ")
    );
    let fault = Fault::new(ErrorCode::InUse, message).about_node();
    Err(fault.with_name(&node.name).with_user(replicas.join(", ")))
}
