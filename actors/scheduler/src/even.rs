//! Filling nodes that are new, back, or take work again: replicas of spread services move there, new
//! before old, one at a time in the whole cluster.
//!
//! Without that every host that was down once would stay empty, and the others full.

use crate::filter;
use crate::need;
use crate::pass::Pass;
use crate::service::Service;
use crate::slots::SlotView;
use jaco_model::entity::{Node, RolloutState};
use jaco_model::spec::{NetworkMode, PlacementPolicy, UpdateOrder};
use jaco_model::{Millis, NodeId, WallMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node must have been up.
const STEADY: Millis = Millis::secs(300);

/// How long a service whose move failed is left alone.
const LEFT_ALONE: Millis = Millis::secs(3_600);

/// Until another look, while something else moves.
const BUSY: Duration = Duration::from_secs(5);

impl<'a> Pass<'a> {
    /// Moves one replica of a service that is at rest, if some node has two fewer than another.
    pub(crate) fn even_out(&mut self, service: &mut Service<'a>) {
        if service.spec.placement.policy != PlacementPolicy::Spread || !self.may_move(service) {
            return;
        }
        let mut loads: BTreeMap<&NodeId, u32> = BTreeMap::new();
        for instance in service.slots.iter().filter_map(|slot| slot.current) {
            *loads.entry(&instance.node).or_default() += 1;
        }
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
        let at = self.stamp();
        let load = |node: &Node| loads.get(&node.id).copied().unwrap_or(0);
        let fits = |node: &&Node| {
            filter::of_node(node, service.spec).is_none()
                && node.steadiness.spared_until(at).is_none()
                && load(node) + 2 <= most
        };
        let nodes = self.state.nodes.values().map(AsRef::as_ref).filter(fits);
        let since = |node: &Node| node.joined_at.max(node.liveness_since.unwrap_or_default());
        let rank = |node: &&'a Node| {
            (self.would_overload(instance, node), since(node), load(node), &node.id)
        };
        let Some(target) = nodes.min_by_key(rank) else { return };
        let due = WallMs(since(target).0.saturating_add(STEADY.0));
        if due > at {
            return self.look_again_at(due);
        }
        if self.is_busy() || self.would_overload(instance, target) {
            return self.look_again(self.now.mono.plus(BUSY));
        }
        if let Some(node) = self.board().index_of(&target.id)
            && self.fits_beside(service, slot, node)
        {
            self.place(service, slot, node);
        }
    }

    /// Whether every replica serves, and no move of one failed a short while ago.
    fn is_at_rest(&self, service: &Service<'a>) -> bool {
        let rollout = self.rollout(&service.key);
        let at = self.stamp();
        let failed_lately = |slot: &SlotView<'a>| {
            let last = slot.replica.and_then(|replica| replica.past.last());
            last.zip(slot.current).is_some_and(|(last, current)| {
                last.id.generation > current.id.generation
                    && last.status.since.0.saturating_add(LEFT_ALONE.0) > at.0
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

    /// Returns whether a replica of a service may move although nobody asked for it.
    pub(crate) fn may_move(&self, service: &Service<'a>) -> bool {
        self.settings.rebalances && self.is_at_rest(service) && is_stateless(service)
    }
}

/// Whether replicas are the same to their clients on any node.
pub(crate) fn is_stateless(service: &Service<'_>) -> bool {
    let (spec, weight) = (service.spec, service.weight());
    let joins = |other: &jaco_model::spec::ServiceSpec| need::joined(other).contains(&spec.name);
    // A move starts the new one first.
    spec.update.order == UpdateOrder::StartFirst
        && spec.placement.policy != PlacementPolicy::Global
        && spec.rebalance
        && !service.record.with_anonymous_volumes.contains(&spec.name)
        && !spec.singleton
        && spec.container.network_mode != NetworkMode::Host
        && weight.local_volumes().is_empty()
        && weight.ports().is_empty()
        && spec.data_folder().is_none()
        && need::joined(spec).is_empty()
        && !service.record.spec.services.values().any(joins)
}
