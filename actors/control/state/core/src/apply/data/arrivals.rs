//! Rejects a drain or removal of a node that a data group is about to need.
//!
//! A group arrives on a node from the start of a restore, promotion or move, until its replicas are
//! placed there. From then on `pinned.rs` sees their instances.
//!
//! Tested by the scheduler's `82_drained_restores.txt` and `87_drains_with_data.txt`.

use crate::State;
use crate::apply::replay;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::data_operation::kind_of;
use jaco_model::entity::{DataOperation, Node};
use jaco_model::{ErrorCode, Fault, ReplicaId};

/// The stage of a group that is about to run on a node.
enum Arrival<'a> {
    /// The operation has yet to end.
    Underway(&'a DataOperation),
    /// The data is there, and a replica has yet to be placed.
    Unplaced,
}

/// `moved` are the groups that the drain takes away. `data_hint` is for data that a move could take.
pub(in crate::apply) fn check(
    state: &State,
    node: &Node,
    moved: &[&DataGroup],
    force_hint: &str,
    data_hint: &str,
) -> Result<(), Fault> {
    if state.predates(replay::DRAINED_RESTORES) {
        return Ok(());
    }
    for group in state.deployments.keys().flat_map(|name| state.groups_of(name)) {
        let key = &group.key;
        if moved.iter().any(|leaving| leaving.key == *key) {
            continue;
        }
        let (cause, hint) = match arrival(state, &group, node) {
            Some(Arrival::Underway(operation)) => {
                (format!("a {} of {key} puts its data", kind_of(operation)), force_hint)
            }
            Some(Arrival::Unplaced) => (format!("{key} has its data"), data_hint),
            None => continue,
        };
        let message = format!("{cause} on {}, and its replicas will need that node", node.name);
        let fault = Fault::new(ErrorCode::InUse, message).about_node();
        return Err(fault.with_name(&node.name).with_user(key).with("hint", hint));
    }
    Ok(())
}

fn arrival<'a>(state: &'a State, group: &DataGroup, node: &Node) -> Option<Arrival<'a>> {
    if let Some(open) = state.open_operation(&group.key)
        && open.replaces_data()
        && open.node == node.id
        && needs_node_afterwards(state, group, node)
    {
        return Some(Arrival::Underway(open));
    }
    let awaits_placement = |id: &ReplicaId| {
        let bound_to = state.replicas.get(id).and_then(|replica| replica.restored_on.as_ref());
        bound_to == Some(&node.id)
            && state.instances_of(id).next().is_none()
            && state.source_of_move(id).is_none()
    };
    let slots = state.restarting_slots(group);
    slots.iter().any(|(_, id)| awaits_placement(id)).then_some(Arrival::Unplaced)
}

/// Returns false for stopped services whose data is only replaced on its own node.
fn needs_node_afterwards(state: &State, group: &DataGroup, node: &Node) -> bool {
    let mut services = state.moving_services(group).into_iter();
    group.node.as_ref() != Some(&node.id)
        || services.any(|service| !state.is_stopped(&group.key.deployment, &service.name))
}
