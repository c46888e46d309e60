//! Builds the node selector of a service: locates its data, and records the node of each slot.

use crate::data::data_ties::{Home, data_ties};
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::placement::capacity::ClusterCapacity;
use crate::placement::group_places::GroupPlaces;
use crate::placement::select_node::NodeSelector;
use jaco_model::NodeId;
use jaco_model::entity::Replica;
use jaco_model::name::anonymous_volumes;
use jaco_state::State;

pub(crate) fn build<'a>(
    state: &'a State,
    cluster: &ClusterCapacity<'a>,
    groups: &mut GroupPlaces<'a>,
    service: &Service<'a>,
) -> NodeSelector<'a> {
    let slots = || service.slots.iter().chain(&service.surplus);
    let mut selector = NodeSelector::new(cluster, service.demand(), service.n_wanted);
    selector.linked = groups.linked_nodes(state, cluster, service);
    selector.project = groups.project_place(state, cluster, service);
    selector.new_data_ranks = groups.ranks_for_new_data(state, cluster, service);
    selector.ties =
        data_ties(state, service.record, service.spec, slots().filter_map(with_last_node));
    let retired = state.retired_service(&service.record.spec.name, &service.spec.name);
    for slot in slots() {
        if !slot.retired {
            for node in slot.active().filter_map(|instance| cluster.index_of(&instance.node)) {
                selector.count(&slot.slot, node);
            }
        }
        if let Some(node) = service.database_home(state, slot) {
            selector.ties.databases.insert(slot.slot.clone(), (anonymous_volumes(&slot.id), node));
        }
        let home = match selector.ties.homes.get(&slot.id).copied() {
            Some(Home::Restored(node)) => {
                selector.slot_nodes.remove(&slot.slot);
                node
            }
            Some(Home::Last(node)) => Some(node),
            // A slot that this pass has added has no record yet.
            None => retired.and_then(|retired| retired.homes.get(&slot.id)),
        };
        if let Some(node) = home.and_then(|home| cluster.index_of(home)) {
            selector.record_last_node(&slot.slot, node);
        }
    }
    selector
}

/// Returns a stored slot with the node of its last instance that was lost or has ended.
fn with_last_node<'a>(slot: &SlotView<'a>) -> Option<(&'a Replica, Option<&'a NodeId>)> {
    let last = slot.lost.last().copied().or(slot.last_ended());
    Some((slot.replica?, last.map(|instance| &instance.node)))
}
