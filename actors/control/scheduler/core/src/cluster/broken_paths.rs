//! Moves the replicas without data off the avoided end of a broken path, start-first.
//!
//! A replica that fits on no other node stays. `even_spread.rs` brings replicas back afterwards.
//!
//! Tested by `tests/scheduler/broken_paths.rs`.

use crate::cluster::optional_moves::{has_data, has_failed_move, is_stateless};
use crate::deploy::scale::loads;
use crate::pass::awaited;
use crate::pass::decisions::Decisions;
use crate::pass::placer::Placer;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use jaco_model::entity::RolloutState;

/// Places a successor for one replica on an avoided node. The next pass takes the next one.
pub(crate) fn leave_avoided_nodes<'a>(
    snapshot: Snapshot<'_>,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let Some(index) = service.slots.iter().position(|slot| should_leave(snapshot, slot)) else {
        return;
    };
    if !decisions.rollouts().is_in(&service.key, RolloutState::Completed) || !is_stateless(service)
    {
        return;
    }
    revisit.mark_contending();
    for node in destinations(placer.cluster(), service) {
        if placer.fits_start_first(service, index, node) {
            return placer.place(service, index, node, decisions);
        }
    }
}

/// The replica need not be ready, because its healthcheck may depend on the broken path.
fn should_leave(snapshot: Snapshot<'_>, slot: &SlotView<'_>) -> bool {
    let Some(current) = slot.current else { return false };
    snapshot.state.nodes.get(&current.node).is_some_and(|node| node.paths.is_avoided)
        && !current.status.state.has_ended()
        && !slot.placed
        && !slot.has_old_instances()
        && !has_failed_move(slot, current, snapshot.timestamp())
        && !has_data(snapshot, current)
        && !awaited::delays_move(snapshot.state, current)
}

/// Returns the nodes that may take a replica, the best first.
fn destinations(cluster: &ClusterCapacity<'_>, service: &Service<'_>) -> Vec<NodeIndex> {
    let loads = loads(&service.slots);
    let nodes = cluster.nodes();
    let mut ranked = Vec::from_iter(cluster.emptiest_first());
    ranked.retain(|&index| !nodes[index].node.paths.is_avoided && !nodes[index].is_silent);
    ranked.sort_by_key(|&index| {
        (nodes[index].is_flapping, loads.get(&nodes[index].node.id).copied())
    });
    ranked
}
