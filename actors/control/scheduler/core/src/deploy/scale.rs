//! Scaling: adds missing slots, and drains and removes surplus slots.

use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::placement::capacity::index_of_slot;
use crate::placement::filter;
use jaco_model::command::Step;
use jaco_model::entity::{Node, Slot};
use jaco_model::spec::{ServiceMode, ServiceSpec};
use jaco_model::{NodeId, name};
use jaco_queries::has_only_global_replicas;
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

/// Adds or removes slots until the service has the desired number.
pub(crate) fn scale_slots(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    match service.spec.mode {
        ServiceMode::Global => scale_global(state, service, decisions, revisit),
        ServiceMode::Replicated { .. } => {
            scale_down(state, service, decisions, revisit);
            scale_up(state, service, decisions);
        }
    }
}

/// Keeps one slot on each eligible node. A cordoned or down node keeps its slot.
fn scale_global(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let nodes: BTreeMap<Slot, &Node> =
        state.nodes.values().map(|node| (Slot::Node(node.name.clone()), &**node)).collect();
    let mut taken = BTreeSet::new();
    for slot in std::mem::take(&mut service.slots) {
        let node = nodes.get(&slot.slot).filter(|node| may_stay(state, service.spec, &slot, node));
        let Some(node) = node else {
            release_slot(state, &slot, decisions, revisit);
            continue;
        };
        // Global replicas leave a draining node last, so changes in other deployments can unblock
        // this one.
        if node.drain.is_some() {
            revisit.mark_contending();
        }
        taken.insert(slot.slot.clone());
        service.slots.push(slot);
    }
    for (slot, node) in nodes {
        if !taken.contains(&slot) && filter::check_node(node, service.spec).is_none() {
            service.slots.push(add_slot(state, &service.key, slot, decisions));
        }
    }
    service.slots.sort_by(|left, right| left.slot.cmp(&right.slot));
}

/// Returns true if the slot of a global service stays on its node.
fn may_stay(state: &State, spec: &ServiceSpec, slot: &SlotView<'_>, node: &Node) -> bool {
    let is_finished = slot.current.is_some_and(|current| state.is_finished(current));
    filter::check_constraints(node, spec).is_none()
        && (is_finished || slot.is_interrupted() || !is_emptied(state, node))
}

/// Returns true if the node is draining and only replicas of global services remain.
fn is_emptied(state: &State, node: &Node) -> bool {
    node.drain.is_some() && has_only_global_replicas(state, &node.id)
}

fn scale_up(state: &State, service: &mut Service<'_>, decisions: &mut Decisions<'_>) {
    let n_missing = (service.n_wanted as usize).saturating_sub(service.slots.len());
    if n_missing == 0 {
        return;
    }
    // One slot beyond the limit keeps the rollout from looking complete.
    let limit = decisions.steps_left().saturating_add(1).min(n_missing);
    for index in state.next_indexes(&service.key).take(limit) {
        service.slots.push(add_slot(state, &service.key, Slot::Index(index), decisions));
    }
}

fn add_slot<'a>(
    state: &State,
    key: &ServiceKey,
    slot: Slot,
    decisions: &mut Decisions<'_>,
) -> SlotView<'a> {
    let (deployment, service) = key.clone();
    let replica = match &slot {
        Slot::Index(index) => name::replica_id(&deployment, &service, *index),
        Slot::Node(host) => name::global_replica_id(&deployment, &service, host),
    };
    let view = SlotView::new(replica.clone(), slot.clone(), state.generation_before(key, &slot));
    decisions.push(Step::AddReplica { replica, deployment, service, slot });
    view
}

/// Removes surplus slots, as far as `max_unavailable` allows.
fn scale_down(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    // Per-node slots are left over from a revision in which the service was global.
    for slot in service.slots.extract_if(.., |slot| slot.is_global()) {
        release_slot(state, &slot, decisions, revisit);
    }
    let unavailable = service.spec.update.max_unavailable;
    for slot in take_surplus(&mut service.slots, service.n_wanted as usize) {
        revisit.mark_unsettled();
        if slot.running_job.is_none() && (!slot.is_ready() || service.try_disrupt(unavailable)) {
            remove_slot(state, &slot, decisions);
        } else {
            // Removing the slot would stop a job or exceed `max_unavailable`. A later pass tries
            // again.
            service.surplus.push(slot);
        }
    }
}

/// Removes a slot once no job runs in it.
fn release_slot(
    state: &State,
    slot: &SlotView<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    revisit.mark_unsettled();
    if slot.running_job.is_none() {
        remove_slot(state, slot, decisions);
    }
}

/// Retires the instances of a slot, and removes the slot once it has none.
pub(crate) fn remove_slot(state: &State, slot: &SlotView<'_>, decisions: &mut Decisions<'_>) {
    for instance in slot.active().chain(slot.lost.iter().copied()) {
        decisions.retire(instance);
    }
    if slot.replica.is_some_and(|replica| state.instances_of(&replica.id).next().is_none()) {
        decisions.push(Step::RemoveReplica { replica: slot.id.clone() });
    }
}

/// Takes all but `n_wanted` slots, in the order of removal: empty slots first, then failing ones,
/// then those on the nodes with the most replicas of the service, then the highest slot number.
fn take_surplus<'a>(slots: &mut Vec<SlotView<'a>>, n_wanted: usize) -> Vec<SlotView<'a>> {
    if slots.len() <= n_wanted {
        return Vec::new();
    }
    let rank = |slot: &SlotView<'a>, loads: &BTreeMap<&NodeId, u32>| {
        let load = slot.active().filter_map(|instance| loads.get(&instance.node)).max().copied();
        (slot.is_empty(), slot.is_failing(), load, index_of_slot(&slot.slot))
    };
    let mut loads = loads(slots);
    let mut heap: BinaryHeap<_> = slots.iter().map(|slot| rank(slot, &loads)).zip(0..).collect();
    let mut order: Vec<usize> = Vec::new();
    while heap.len() > n_wanted
        && let Some((known, position)) = heap.pop()
    {
        let slot: &SlotView<'a> = &slots[position];
        // Each removal lowers a node's load, and with it the rank of the node's other slots.
        let current = rank(slot, &loads);
        if current < known {
            heap.push((current, position));
            continue;
        }
        for instance in slot.active() {
            loads.entry(&instance.node).and_modify(|load| *load -= 1);
        }
        order.push(position);
    }
    let mut all: Vec<_> = slots.drain(..).map(Some).collect();
    let surplus = order.into_iter().filter_map(|position| all[position].take()).collect();
    slots.extend(all.into_iter().flatten());
    surplus
}

/// Counts the active instances on each node.
pub(crate) fn loads<'a>(slots: &[SlotView<'a>]) -> BTreeMap<&'a NodeId, u32> {
    let mut loads = BTreeMap::new();
    for instance in slots.iter().flat_map(SlotView::active) {
        *loads.entry(&instance.node).or_insert(0) += 1;
    }
    loads
}
