//! Moves a stateless replica that keeps failing on one node: the node may be the cause.

use crate::cluster::optional_moves::{has_data, is_stateless};
use crate::deploy::rollout_health::was_ready_for;
use crate::pass::decisions::Decisions;
use crate::pass::placer::Placer;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use jaco_model::entity::{Instance, InstanceState, RolloutState};
use jaco_model::{Millis, NodeId};

/// Number of restarts after which a replica is moved.
const RESTARTS_MAX: u32 = 5;

/// A replica that stayed ready this long between recent restarts is not crash-looping.
const STABLE_AFTER: Millis = Millis::secs(60);

/// A replica that has failed on this many nodes stays: the node is not the cause.
const NODES_MAX: usize = 3;

/// Places a successor for each crash-looping replica on a node where the slot has not failed.
pub(crate) fn move_replicas<'a>(
    snapshot: Snapshot<'_>,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
) {
    let Some(first) = service.slots.iter().find_map(looping_instance) else { return };
    // During a rollout, the new revision is a likelier cause than the node.
    let is_rolled_out = decisions.rollouts().is_in(&service.key, RolloutState::Completed);
    if !is_rolled_out || !is_stateless(service) || fails_elsewhere(service, &first.node) {
        return;
    }
    for index in 0..service.slots.len() {
        let slot = &service.slots[index];
        let Some(instance) = looping_instance(slot) else { continue };
        if !slot.has_old_instances() && !has_data(snapshot, instance) {
            move_away(service, index, instance, placer, decisions);
        }
    }
}

fn move_away<'a>(
    service: &mut Service<'a>,
    index: usize,
    instance: &'a Instance,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
) {
    let cluster = placer.cluster();
    let past = service.slots[index].replica.into_iter().flat_map(|replica| &replica.past);
    let looped = past
        .filter(|old| old.spec_hash == instance.spec_hash && old.status.restarts >= RESTARTS_MAX);
    let tried: Vec<_> =
        looped.chain([instance]).map(|failed| cluster.index_of(&failed.node)).collect();
    if tried.len() >= NODES_MAX {
        return;
    }
    let untried: Vec<_> =
        cluster.emptiest_first().filter(|node| !tried.contains(&Some(*node))).collect();
    for node in untried {
        let is_avoided = placer.cluster().nodes()[node].node.paths.is_avoided;
        if !is_avoided && placer.fits_start_first(service, index, node) {
            return placer.place(service, index, node, decisions);
        }
    }
}

fn looping_instance<'a>(slot: &SlotView<'a>) -> Option<&'a Instance> {
    slot.current.filter(|current| is_looping(current))
}

/// Returns true if the instance has restarted repeatedly and is in back-off. An instance that has
/// exhausted its restart policy is not looping.
fn is_looping(instance: &Instance) -> bool {
    let status = &instance.status;
    status.state == InstanceState::Pending
        && status.fault.is_some()
        && status.restarts >= RESTARTS_MAX
        && !was_ready_for(status, STABLE_AFTER)
}

/// Returns true if the service also fails on another node. That suggests a common cause, such as a
/// database outage.
fn fails_elsewhere(service: &Service<'_>, node: &NodeId) -> bool {
    let failing = service.slots.iter().filter(|slot| slot.is_failing());
    failing.flat_map(SlotView::active).any(|instance| instance.node != *node)
}
