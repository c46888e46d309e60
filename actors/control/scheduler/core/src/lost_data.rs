//! Replicas whose data was on a removed node: they wait until it is found again or given up.
//!
//! Host paths are handled here, and named volumes in `volume_affinity.rs`. An anonymous volume
//! holds no replica back, but one that is still unplaced returns to it.
//!
//! Tested by `tests/testdata/34_lost_data.txt`.

use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::SlotView;
use jaco_model::entity::{Tombstone, WrittenFolder};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::State;
use jaco_state::ownership::is_nested;

impl<'a> Pass<'a> {
    /// Holds the empty slots whose host directory was last written on a removed node, by whichever
    /// service. A slot that has run on a member since then has its data there.
    pub(crate) fn hold_for_lost_paths(&self, service: &mut Service<'a>) {
        let (state, deployment, spec) = (self.state, &service.key.0, service.spec);
        for slot in service.slots.iter_mut().filter(|slot| slot.is_empty()) {
            let last = slot.replica.and_then(|it| it.past.last());
            if last.is_some_and(|it| state.nodes.contains_key(state.data_node(it))) {
                continue;
            }
            let wait = |tombstone: &Tombstone| {
                let own = state.folders_on(&tombstone.node, deployment, spec, &slot.slot, last);
                let is_own = |lost: &&WrittenFolder| {
                    own.iter().any(|it| it.slot == lost.slot && is_nested(&it.path, &lost.path))
                };
                let path = &tombstone.folders.iter().find(is_own)?.path;
                let fault = Fault::new(ErrorCode::VolumeWaiting, advice(path));
                Some(fault.with("host", &tombstone.name).with("volume", path))
            };
            let mut removed = state.tombstones.values().filter(|it| !it.folders.is_empty());
            if let Some(fault) = removed.find_map(|it| wait(it)) {
                slot.held = Some(fault);
            }
        }
    }
}

/// Returns the node that has taken the place of the slot's removed node `last`.
pub(crate) fn heir<'a>(
    state: &'a State,
    (deployment, service): (&DeploymentName, &ServiceSpec),
    slot: &SlotView<'a>,
    last: &NodeId,
) -> Option<&'a NodeId> {
    let instance = slot.replica.and_then(|it| it.past.last());
    let folders = state.folders_on(last, deployment, service, &slot.slot, instance);
    let adopted = folders.iter().find_map(|folder| state.node_of_folder(folder));
    adopted.or_else(|| Some(&state.returned_node(last)?.id))
}

/// Explains the wait for a volume or path. The ways that keep the data come first.
pub(crate) fn advice(name: &str) -> String {
    format!(
        "{name} was on a removed node; join that host again with its data, or run `jaco volume \
         adopt {name} --node HOST` for a node that has a copy; `jaco volume rm` starts empty"
    )
}
