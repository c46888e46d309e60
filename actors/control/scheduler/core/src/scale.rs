//! Scaling: adds missing slots, and drains and removes surplus slots.

use crate::capacity::index_of_slot;
use crate::filter;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::SlotView;
use jaco_model::command::Step;
use jaco_model::entity::{Node, Slot};
use jaco_model::spec::ServiceMode;
use jaco_model::{NodeId, ReplicaId, name};
use jaco_state::ServiceKey;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

impl<'a> Pass<'a> {
    /// Adds or removes slots until the service has the desired number.
    pub(crate) fn scale_slots(&mut self, service: &mut Service<'a>) {
        match service.spec.mode {
            ServiceMode::Global => self.scale_global(service),
            ServiceMode::Replicated { .. } => {
                self.scale_down(service);
                self.scale_up(service);
            }
        }
    }

    /// Keeps one slot on each eligible node. A cordoned or down node keeps its slot.
    fn scale_global(&mut self, service: &mut Service<'a>) {
        let spec = service.spec;
        let nodes = self.state.nodes.values().map(|node| (Slot::Node(node.name.clone()), node));
        let nodes: BTreeMap<Slot, &Arc<Node>> = nodes.collect();
        let mut taken = BTreeSet::new();
        let mut kept = Vec::new();
        for slot in std::mem::take(&mut service.slots) {
            let node = nodes.get(&slot.slot).copied();
            let is_finished = slot.current.is_some_and(|it| self.state.is_finished(it));
            let stays = |node: &Arc<Node>| {
                filter::check_constraints(node, spec).is_none()
                    && (is_finished || slot.is_interrupted() || !self.is_emptied(node))
            };
            if node.is_some_and(stays) {
                // Global replicas leave a draining node last, so changes in other deployments can
                // unblock this one.
                self.contends |= node.is_some_and(|node| node.drain.is_some());
                taken.insert(slot.slot.clone());
                kept.push(slot);
            } else {
                self.release_slot(&slot);
            }
        }
        for (slot, node) in nodes {
            if !taken.contains(&slot) && filter::check_node(node, spec).is_none() {
                let (deployment, name) = &service.key;
                let id = name::global_replica_id(deployment, name, &node.name);
                kept.push(self.add_slot(&service.key, id, slot));
            }
        }
        kept.sort_by(|a, b| a.slot.cmp(&b.slot));
        service.slots = kept;
    }

    /// Returns true if the node is draining and only replicas of global services remain.
    fn is_emptied(&self, node: &Node) -> bool {
        node.drain.is_some() && self.state.has_only_global_replicas(&node.id)
    }

    fn scale_up(&mut self, service: &mut Service<'a>) {
        let (deployment, name) = service.key.clone();
        let missing = service.n_wanted.saturating_sub(count(&service.slots));
        if missing == 0 {
            return;
        }
        // One slot beyond the limit keeps the rollout from looking complete.
        let limit = self.steps_left().saturating_add(1).min(missing as usize);
        for index in self.state.next_indexes(&service.key).take(limit) {
            let id = name::replica_id(&deployment, &name, index);
            service.slots.push(self.add_slot(&service.key, id, Slot::Index(index)));
        }
    }

    fn add_slot(&mut self, key: &ServiceKey, replica: ReplicaId, slot: Slot) -> SlotView<'a> {
        let (deployment, service) = key.clone();
        let generation = self.state.generation_before(key, &slot);
        let view = SlotView::new(replica.clone(), slot.clone(), generation);
        self.push(Step::AddReplica { replica, deployment, service, slot });
        view
    }

    /// Removes surplus slots, as far as `max_unavailable` allows.
    fn scale_down(&mut self, service: &mut Service<'a>) {
        // Per-node slots are left over from a revision in which the service was global.
        let (numbered, others) = std::mem::take(&mut service.slots)
            .into_iter()
            .partition(|slot| matches!(slot.slot, Slot::Index(_)));
        service.slots = numbered;
        for slot in others {
            self.release_slot(&slot);
        }
        let unavailable = service.spec.update.max_unavailable;
        for slot in take_surplus(&mut service.slots, service.n_wanted as usize) {
            if slot.running_job.is_none() && (!slot.is_ready() || service.try_disrupt(unavailable))
            {
                self.remove_slot(&slot);
            } else {
                // Removing the slot would stop a job or exceed `max_unavailable`. A later pass
                // tries again.
                self.unsettled = true;
                service.surplus.push(slot);
            }
        }
    }

    /// Removes a slot once no job runs in it.
    fn release_slot(&mut self, slot: &SlotView<'a>) {
        match slot.running_job {
            Some(_) => self.unsettled = true,
            None => self.remove_slot(slot),
        }
    }

    /// Retires the instances of a slot, and removes the slot once it has none.
    pub(crate) fn remove_slot(&mut self, slot: &SlotView<'a>) {
        self.unsettled = true;
        for instance in slot.active().chain(slot.lost.iter().copied()) {
            self.retire(instance);
        }
        if slot.replica.is_some_and(|replica| self.state.instances_of(&replica.id).next().is_none())
        {
            self.push(Step::RemoveReplica { replica: slot.id.clone() });
        }
    }
}

/// Takes all but `n_wanted` slots, in the order of removal: empty slots first, then failing ones,
/// then those on the nodes with the most replicas of the service, then the highest slot number.
fn take_surplus<'a>(slots: &mut Vec<SlotView<'a>>, n_wanted: usize) -> Vec<SlotView<'a>> {
    if slots.len() <= n_wanted {
        return Vec::new();
    }
    let rank = |slot: &SlotView<'a>, loads: &BTreeMap<&NodeId, u32>| {
        let load = slot.active().filter_map(|i| loads.get(&i.node)).max().copied();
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

fn count(slots: &[SlotView<'_>]) -> u32 {
    u32::try_from(slots.len()).unwrap_or(u32::MAX)
}

/// Counts the active instances on each node.
pub(crate) fn loads<'a>(slots: &[SlotView<'a>]) -> BTreeMap<&'a NodeId, u32> {
    let mut loads = BTreeMap::new();
    for instance in slots.iter().flat_map(SlotView::active) {
        *loads.entry(&instance.node).or_insert(0) += 1;
    }
    loads
}
