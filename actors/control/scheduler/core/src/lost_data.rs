//! Replicas whose data was on a removed node: they wait until it is found again or given up.
//!
//! Host paths are handled here, and named volumes in `volume_affinity.rs`. An anonymous volume
//! makes no replica wait, but one that is still unplaced returns to it.
//!
//! Tested by `tests/testdata/34_lost_data.txt`.

use crate::service::Service;
use crate::slot_view::SlotView;
use jaco_model::entity::{Instance, Tombstone, WrittenFolder};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::State;
use jaco_state::ownership::is_nested;

/// Strands the empty slots whose host directory was last written on a removed node, by whichever
/// service.
pub(crate) fn strand_slots(state: &State, service: &mut Service<'_>) {
    for index in 0..service.slots.len() {
        let slot = &service.slots[index];
        if slot.is_empty()
            && let Some(reason) = reason_to_wait(state, service, slot)
        {
            service.slots[index].stranded = Some(reason);
        }
    }
}

fn reason_to_wait(state: &State, service: &Service<'_>, slot: &SlotView<'_>) -> Option<Fault> {
    let last = last_terminated(slot);
    // A slot that has run on a member since the removal has its data there.
    if last.is_some_and(|last| state.nodes.contains_key(state.data_node(last))) {
        return None;
    }
    let deployment = &service.deployment.name;
    for tombstone in state.tombstones.values().filter(|tombstone| !tombstone.folders.is_empty()) {
        let wanted = state.folders_on(&tombstone.node, deployment, service.spec, &slot.slot, last);
        let is_wanted = |lost: &&WrittenFolder| {
            wanted.iter().any(|own| own.slot == lost.slot && is_nested(&own.path, &lost.path))
        };
        if let Some(lost) = tombstone.folders.iter().find(is_wanted) {
            return Some(lost_path(tombstone, &lost.path));
        }
    }
    None
}

/// Returns the node that has taken the place of the slot's removed node.
pub(crate) fn heir<'a>(
    state: &'a State,
    service: &Service<'_>,
    slot: &SlotView<'a>,
    removed: &NodeId,
) -> Option<&'a NodeId> {
    let last = last_terminated(slot);
    let deployment = &service.deployment.name;
    let directories = state.folders_on(removed, deployment, service.spec, &slot.slot, last);
    if let Some(adopter) = directories.iter().find_map(|directory| state.node_of_folder(directory))
    {
        return Some(adopter);
    }
    Some(&state.returned_node(removed)?.id)
}

fn last_terminated<'a>(slot: &SlotView<'a>) -> Option<&'a Instance> {
    slot.replica?.past.last()
}

/// Builds the waiting reason for a host directory on a removed node.
pub(crate) fn lost_path(tombstone: &Tombstone, path: &str) -> Fault {
    let fault = Fault::new(ErrorCode::VolumeWaiting, advice(path));
    fault.with("host", &tombstone.name).with("volume", path)
}

/// Explains the wait for a volume or path. The ways that keep the data come first.
pub(crate) fn advice(name: &str) -> String {
    format!(
        "{name} was on a removed node; join that host again with its data, or run `jaco volume \
         adopt {name} --node HOST` for a node that has a copy; `jaco volume rm` starts empty"
    )
}
