//! Builds the node selector of a service: locates its data, and records the node of each slot.

use crate::capacity::{ClusterCapacity, NodeIndex};
use crate::select_node::NodeSelector;
use crate::service::Service;
use crate::slot_view::SlotView;
use crate::{data_handover, lost_data};
use jaco_model::NodeId;
use jaco_state::ownership::folder_holders;
use jaco_state::{ServiceKey, State};
use std::collections::BTreeMap;

/// Builds the selector. `placed_on` has the node on which this pass last placed each service.
pub(crate) fn build<'a>(
    state: &'a State,
    cluster: &ClusterCapacity<'a>,
    placed_on: &BTreeMap<ServiceKey, NodeIndex>,
    service: &Service<'a>,
) -> NodeSelector<'a> {
    let Service { deployment, record, spec, .. } = *service;
    let mut selector = NodeSelector::new(cluster, service.demand(), service.n_wanted);
    selector.linked = data_handover::linked_nodes(state, cluster, placed_on, service);
    let with_writers = |path| (path, folder_holders(state, &record.spec, path));
    selector.folders = spec.local_folders().map(with_writers).collect();
    selector.written_files = state.written_files_of(&deployment.name, spec);
    selector.has_anonymous_volumes = record.with_anonymous_volumes.contains(&spec.name);
    for slot in service.slots.iter().chain(&service.surplus) {
        if !slot.retired {
            for node in slot.active().filter_map(|instance| cluster.index_of(&instance.node)) {
                selector.count(&slot.slot, node);
            }
        }
        if let Some(node) = restored_on(slot) {
            selector.slot_nodes.remove(&slot.slot);
            selector.has_anonymous_volumes |= !state.restored_anonymous(&slot.id, node).is_empty();
        }
        if let Some(node) = last_node(state, cluster, service, slot) {
            selector.record_last_node(&slot.slot, node);
        }
    }
    selector
}

fn restored_on<'a>(slot: &SlotView<'a>) -> Option<&'a NodeId> {
    slot.replica?.restored_on.as_ref()
}

/// Returns the node on which the slot was restored or last ran, or the one that took its place.
fn last_node<'a>(
    state: &'a State,
    cluster: &ClusterCapacity<'a>,
    service: &Service<'a>,
    slot: &SlotView<'a>,
) -> Option<NodeIndex> {
    let last = match restored_on(slot) {
        Some(node) => node,
        None => &slot.lost.last().copied().or(slot.last_ended())?.node,
    };
    if let Some(member) = cluster.index_of(last) {
        return Some(member);
    }
    cluster.index_of(lost_data::heir(state, service, slot, last)?)
}
