//! Replicas whose data was on a removed node: they wait until it is found again or given up.
//!
//! Host paths are handled here, and named volumes in `volume_affinity.rs`. An anonymous volume
//! holds no replica back, but one that is still unplaced returns to it.
//!
//! Tested by `tests/testdata/34_lost_data.txt`.

use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::SlotView;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};

impl<'a> Pass<'a> {
    /// Holds the empty slots that wrote to a host path of a removed node.
    pub(crate) fn hold_for_lost_paths(&self, service: &mut Service<'a>) {
        for slot in service.slots.iter_mut().filter(|slot| slot.is_empty()) {
            let mut paths = slot.replica.into_iter().flat_map(|it| self.state.data_paths(it));
            if let Some((path, node)) = paths.find(|(_, it)| !self.state.nodes.contains_key(*it)) {
                let fault = Fault::new(ErrorCode::VolumeWaiting, advice(path));
                slot.held =
                    Some(fault.with("host", host_of(self.state, node)).with("volume", path));
            }
        }
    }
}

/// Returns the node that has taken the place of the slot's removed node `last`.
pub(crate) fn heir<'a>(state: &'a State, slot: &SlotView<'a>, last: &NodeId) -> Option<&'a NodeId> {
    let adopted = slot.replica.and_then(|replica| state.data_paths(replica).next());
    adopted.map(|(_, node)| node).or_else(|| Some(&state.returned_node(last)?.id))
}

/// Explains the wait for a volume or path. The ways that keep the data come first.
pub(crate) fn advice(name: &str) -> String {
    format!(
        "{name} was on a removed node; join that host again with its data, or run `jaco volume \
         adopt {name} --node HOST` for a node that has a copy; `jaco volume rm` starts empty"
    )
}
