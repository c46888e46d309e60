//! Restores an even spread after a node has joined, recovered or been uncordoned.
//!
//! Replicas of `spread` services move start-first, one at a time across the cluster. Without this,
//! a node that was down once would stay empty.

use crate::filter;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::scale::loads;
use crate::slot_view::SlotView;
use jaco_model::entity::{Node, RolloutState};
use jaco_model::spec::{NetworkMode, PlacementPolicy, UpdateOrder};
use jaco_model::{Millis, WallMs};
use std::time::Duration;

/// Minimum uptime of a destination node.
const NODE_UPTIME_MIN: Millis = Millis::secs(300);

/// Time for which a service is not moved after a failed move.
const FAILED_MOVE_COOLDOWN: Millis = Millis::secs(3_600);

/// Retry interval while another move is running or the destination is too loaded.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl<'a> Pass<'a> {
    /// Moves one replica of a stable service if a node has at least two fewer than another.
    pub(crate) fn even_out(&mut self, service: &mut Service<'a>) {
        if service.spec.placement.policy != PlacementPolicy::Spread || !self.may_move(service) {
            return;
        }
        let loads = loads(&service.slots);
        let Some((fullest, most)) = loads.iter().max_by_key(|(_, load)| **load) else { return };
        if *most < 2 {
            return;
        }
        let (fullest, most) = ((*fullest).clone(), *most);
        let is_there = |slot: &SlotView<'a>| slot.current.is_some_and(|it| it.node == fullest);
        let Some(slot) = service.slots.iter().rposition(is_there) else { return };
        let Some(instance) = service.slots[slot].current.filter(|it| !self.has_data(it)) else {
            return;
        };
        let at = self.timestamp();
        let load = |node: &Node| loads.get(&node.id).copied().unwrap_or(0);
        // With a difference of one, a move would only swap the roles of the two nodes.
        let fits = |node: &&Node| {
            filter::check_node(node, service.spec).is_none()
                && node.steadiness.damped_until(at).is_none()
                && load(node) + 2 <= most
        };
        let nodes = self.state.nodes.values().map(AsRef::as_ref).filter(fits);
        let since = |node: &Node| node.joined_at.max(node.liveness_since.unwrap_or_default());
        let rank = |node: &&'a Node| {
            (self.would_overload(instance, node), since(node), load(node), &node.id)
        };
        let Some(target) = nodes.min_by_key(rank) else { return };
        let due = WallMs(since(target).0.saturating_add(NODE_UPTIME_MIN.0));
        if due > at {
            return self.requeue_at_cluster_time(due);
        }
        if self.is_busy() || self.would_overload(instance, target) {
            return self.requeue_at(self.now.mono.plus(RETRY_INTERVAL));
        }
        if let Some(node) = self.cluster().index_of(&target.id)
            && self.fits_start_first(service, slot, node)
        {
            self.place(service, slot, node);
        }
    }

    /// Returns true if every replica is ready and no move has failed recently.
    fn is_stable(&self, service: &Service<'a>) -> bool {
        let rollout = self.rollout(&service.key);
        let at = self.timestamp();
        // A terminated instance that is newer than the current one is a failed move.
        let failed_lately = |slot: &SlotView<'a>| {
            let last = slot.replica.and_then(|replica| replica.past.last());
            last.zip(slot.current).is_some_and(|(last, current)| {
                last.id.generation > current.id.generation
                    && last.status.since.0.saturating_add(FAILED_MOVE_COOLDOWN.0) > at.0
            })
        };
        rollout.is_some_and(|rollout| {
            rollout.state == RolloutState::Completed && rollout.to == service.record.number
        }) && service.surplus.is_empty()
            && service.slots.iter().all(|slot| {
                let serves = slot.current.is_some_and(|it| it.status.state.is_ready());
                let alone = slot.outdated.is_empty() && slot.lost.is_empty();
                serves && alone && slot.leaving.is_empty() && !slot.placed && !failed_lately(slot)
            })
    }

    /// Returns true if the scheduler may move replicas of the service automatically.
    pub(crate) fn may_move(&self, service: &Service<'a>) -> bool {
        self.settings.rebalances && self.is_stable(service) && is_stateless(service)
    }
}

/// Returns true if the replicas can move to another node without affecting clients or data.
pub(crate) fn is_stateless(service: &Service<'_>) -> bool {
    let (spec, demand) = (service.spec, service.demand());
    let joins =
        |other: &jaco_model::spec::ServiceSpec| other.namespace_owners().contains(&spec.name);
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
        && spec.data_folder().is_none()
        && spec.namespace_owners().is_empty()
        && !service.record.spec.services.values().any(joins)
}
