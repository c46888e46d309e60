//! Moves a stateless replica that keeps failing on one node: the node may be the cause.

use crate::even_spread::is_stateless;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::rollout_health::was_ready_for;
use crate::slot_view::SlotView;
use jaco_model::entity::{Instance, InstanceState, RolloutState};
use jaco_model::{Millis, NodeId};

/// Number of restarts after which a replica is moved.
const RESTARTS_MAX: u32 = 5;

/// A replica that stayed ready this long between recent restarts is not crash-looping.
const STABLE_AFTER: Millis = Millis::secs(60);

/// A replica that has failed on this many nodes stays: the node is not the cause.
const NODES_MAX: usize = 3;

impl<'a> Pass<'a> {
    /// Places a successor for each crash-looping replica on a node where the slot has not failed.
    pub(crate) fn move_crash_loops(&mut self, service: &mut Service<'a>) {
        let looping = |slot: &SlotView<'a>| slot.current.filter(|it| is_looping(it));
        let Some(first) = service.slots.iter().find_map(looping) else { return };
        // During a rollout, the new revision is a likelier cause than the node.
        let is_rolled =
            self.rollout(&service.key).is_some_and(|it| it.state == RolloutState::Completed);
        if !is_rolled || !is_stateless(service) || fails_elsewhere(service, &first.node) {
            return;
        }
        for index in 0..service.slots.len() {
            let slot = &service.slots[index];
            let is_alone =
                slot.outdated.is_empty() && slot.leaving.is_empty() && slot.lost.is_empty();
            if let Some(instance) = looping(slot).filter(|it| is_alone && !self.has_data(it)) {
                self.move_away(service, index, instance);
            }
        }
    }

    fn move_away(&mut self, service: &mut Service<'a>, slot: usize, instance: &'a Instance) {
        let past = service.slots[slot].replica.into_iter().flat_map(|replica| &replica.past);
        let failed = past
            .filter(|it| it.spec_hash == instance.spec_hash && it.status.restarts >= RESTARTS_MAX);
        let tried: Vec<_> =
            failed.chain([instance]).map(|it| self.cluster().index_of(&it.node)).collect();
        if tried.len() >= NODES_MAX {
            return;
        }
        let others: Vec<_> =
            self.cluster().emptiest_first().filter(|node| !tried.contains(&Some(*node))).collect();
        if let Some(node) =
            others.into_iter().find(|node| self.fits_start_first(service, slot, *node))
        {
            self.place(service, slot, node);
        }
    }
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
    service.slots.iter().any(|slot| slot.is_failing() && slot.active().any(|it| it.node != *node))
}
