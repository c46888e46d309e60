//! Replicas whose data was on a removed node: they wait until it is found again or given up.
//!
//! Host paths and the anonymous volumes of databases are handled here, and named volumes in
//! `volume_affinity.rs`. Any other anonymous volume makes no replica wait, but one that is still
//! unplaced returns to it.
//!
//! Tested by `tests/testdata/34_lost_data.txt`.

use crate::data::data_ties::lost_directory_of;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::entity::Tombstone;
use jaco_model::name::anonymous_volumes;
use jaco_model::{ErrorCode, Fault};
use jaco_queries::awaited_promotion;
use jaco_state::{State, host_of};

/// Strands the empty slots whose database or host directory was on a removed node, and those whose
/// data only a promotion can bring back.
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
    let last = slot.replica.and_then(|replica| replica.past.last());
    let deployment = &service.deployment.name;
    if let Some(reason) = awaited_promotion(state, deployment, service.spec, &slot.slot) {
        return Some(reason);
    }
    if let Some(home) = service.database_home(state, slot)
        && !state.nodes.contains_key(home)
    {
        return Some(lost_database(&anonymous_volumes(&slot.id), &host_of(state, home)));
    }
    let (tombstone, path) = lost_directory_of(state, deployment, service.spec, &slot.slot, last)?;
    Some(lost_path(tombstone, path))
}

/// Unlike [`advice`], it offers no adoption, because only the node has the full names of the volumes.
fn lost_database(name: &str, host: &str) -> Fault {
    let message = format!(
        "{name} was on a removed node; join {host} again with its data, or restore a backup; `jaco \
         volume rm '{name}'` starts empty"
    );
    Fault::new(ErrorCode::VolumeWaiting, message).with_host(host).with("volume", name)
}

/// Builds the waiting reason for a host directory on a removed node.
pub(crate) fn lost_path(tombstone: &Tombstone, path: &str) -> Fault {
    let fault = Fault::new(ErrorCode::VolumeWaiting, advice(path));
    fault.with_host(&tombstone.name).with("volume", path)
}

/// Explains the wait for a volume or path. The ways that keep the data come first.
pub(crate) fn advice(name: &str) -> String {
    format!(
        "{name} was on a removed node; join that host again with its data, or run `jaco volume \
         adopt {name} --node HOST` for a node that has a copy; `jaco volume rm` starts empty"
    )
}
