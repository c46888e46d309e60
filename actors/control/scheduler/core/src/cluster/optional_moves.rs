//! The conditions for moves that no drain or failure requires.
//!
//! `broken_paths.rs`, `crash_loop.rs`, `even_spread.rs` and `rebalance.rs` make such moves.

use crate::cluster::node_load::{DESTINATION_CAP, Usage};
use crate::data::data_ties::written_file_of;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use jaco_model::entity::{Instance, Node};
use jaco_model::spec::{NetworkMode, PlacementPolicy, UpdateOrder};
use jaco_model::{Millis, WallMs};

/// Time for which a service is not moved after a failed move.
const FAILED_MOVE_COOLDOWN: Millis = Millis::secs(3_600);

/// Returns true if the scheduler may move replicas of the service automatically.
pub(crate) fn may_move(
    snapshot: Snapshot<'_>,
    rollouts: &Rollouts<'_>,
    service: &Service<'_>,
) -> bool {
    let (deployment, name) = &service.key;
    snapshot.settings.rebalances
        && rollouts.has_completed(deployment, name, service.record.number)
        && service.surplus.is_empty()
        && service.slots.iter().all(|slot| is_stable(slot, snapshot.timestamp()))
        && is_stateless(service)
}

/// Returns true if the slot's only instance is ready and no move has failed recently.
fn is_stable(slot: &SlotView<'_>, at: WallMs) -> bool {
    let Some(current) = slot.current else { return false };
    current.status.state.is_ready()
        && !slot.has_old_instances()
        && !slot.placed
        && !has_failed_move(slot, current, at)
}

/// Returns true if a move of the slot's `current` instance has failed recently.
pub(crate) fn has_failed_move(slot: &SlotView<'_>, current: &Instance, at: WallMs) -> bool {
    // A terminated instance that is newer than the current one is a failed move.
    slot.replica.and_then(|replica| replica.past.last()).is_some_and(|last| {
        last.id.generation > current.id.generation
            && last.status.since.0.saturating_add(FAILED_MOVE_COOLDOWN.0) > at.0
    })
}

/// Returns true if the replicas can move to another node without affecting clients or data.
pub(crate) fn is_stateless(service: &Service<'_>) -> bool {
    let spec = service.spec;
    let demand = service.demand();
    // A move is always start-first.
    spec.update.order == UpdateOrder::StartFirst
        && spec.placement.policy != PlacementPolicy::Global
        && spec.rebalance
        && service.job.is_none()
        && !service.record.with_anonymous_volumes.contains(&spec.name)
        && !spec.singleton
        && spec.container.network_mode != NetworkMode::Host
        && demand.local_volumes().is_empty()
        && demand.ports().is_empty()
        && spec.data_directory().is_none()
        && spec.namespace_owners().is_empty()
        && !service.record.spec.services.is_namespace_owner(&spec.name)
}

/// Returns true if the instance has data in a written file or an undeclared volume.
pub(crate) fn has_data(snapshot: Snapshot<'_>, instance: &Instance) -> bool {
    let Snapshot { state, pressure, .. } = snapshot;
    pressure.footprint(state, instance).is_some_and(|footprint| footprint.has_data)
        || written_file_of(state, instance).is_some()
}

/// Returns true if any replica is being replaced. Optional moves wait until none is.
pub(crate) fn is_busy(snapshot: Snapshot<'_>, decisions: &Decisions<'_>) -> bool {
    snapshot.allocations.has_replacements() || decisions.has_placement()
}

/// Returns true if the instance would raise the node's measured pressure to [`DESTINATION_CAP`].
pub(crate) fn would_overload(snapshot: Snapshot<'_>, instance: &Instance, node: &Node) -> bool {
    let gauge = snapshot.pressure.gauge(&node.id, snapshot.now.mono);
    gauge.is_some_and(|gauge| gauge.with(usage_on(snapshot, instance, node)) >= DESTINATION_CAP)
}

/// Returns the instance's share of `node`. An unmeasured replica counts as zero, so the rebalancer
/// never moves it.
pub(crate) fn usage_on(snapshot: Snapshot<'_>, instance: &Instance, node: &Node) -> Usage {
    Usage::of(snapshot.pressure.footprint(snapshot.state, instance).unwrap_or_default(), node)
}
