//! The steps of a rollout: one instance of a slot gives way to the next.
//!
//! A step places the new instance beside the old one, and `handover.rs` ends it. Where both cannot
//! be there at once, it retires the old one and the empty slot is filled later. No step takes a
//! ready replica away below the service's floor; all steps share one budget.

use crate::depends;
use crate::explain;
use crate::judge::Verdict;
use crate::pass::Pass;
use crate::place::Beside;
use crate::rollout::is_on_trial;
use crate::service::Service;
use crate::slots::SlotView;
use jaco_model::entity::{Desired, Drain, Instance, InstanceState, Rollout, RolloutState};
use jaco_model::spec::{UpdateOrder, UpdatePolicy};
use jaco_model::{NodeId, ServiceName, level};
use jaco_state::{is_up_to_date, shown_instance, shown_state};
use std::sync::Arc;

/// Replicas that move off one drained node at a time.
const EVICTIONS_MAX: usize = 4;

impl<'a> Pass<'a> {
    /// Ends the rollout if nothing is left to do, else starts the next replacements.
    pub(crate) fn advance(
        &mut self,
        service: &mut Service<'a>,
        rollout: &mut Rollout,
        policy: &UpdatePolicy,
    ) {
        if matches!(rollout.state, RolloutState::Completed | RolloutState::Aborted) {
            return;
        }
        let open = service.slots.iter().filter(|slot| is_open(service, rollout, slot)).count();
        let count = |test: &dyn Fn(&SlotView<'a>) -> bool| {
            let n_slots = service.slots.iter().filter(|slot| test(slot)).count();
            u32::try_from(n_slots).unwrap_or(u32::MAX)
        };
        // Slots may have been added since it began.
        let concerned = |slot: &SlotView<'a>| match slot.current {
            Some(current) => is_on_trial(slot, current, rollout),
            None => slot.held.is_none(),
        };
        let (concerned, undone) = (count(&concerned), count(&|slot| !is_done(slot)));
        rollout.total = rollout.total.max(concerned);
        // What was done stays done: a new leader watches young instances once more, and a node
        // that is away says nothing about what was done there.
        if service.slots.iter().all(|slot| slot.held.is_none()) {
            rollout.done = rollout.done.max(rollout.total.saturating_sub(undone));
        }
        if open == 0 {
            rollout.state = RolloutState::Completed;
            rollout.reason = None;
        } else if rollout.state == RolloutState::InProgress {
            self.unsettled = true;
            self.start_replacements(service, rollout, policy);
        }
    }

    fn start_replacements(
        &mut self,
        service: &mut Service<'a>,
        rollout: &Rollout,
        policy: &UpdatePolicy,
    ) {
        let mut candidates: Vec<usize> = (0..service.slots.len())
            .filter(|index| is_candidate(service, rollout, &service.slots[*index]))
            .collect();
        candidates.sort_by_key(|index| service.slots[*index].old_is_ready());
        for index in &candidates {
            // Whoever has to wait for its turn keeps the reason that its last try gave.
            let slot = &mut service.slots[*index];
            slot.why = slot.known_reason();
        }
        if candidates.is_empty()
            || !depends::level_reached(self, service.deployment, service.record, service.spec)
            || self.pauses(service, rollout, policy)
        {
            return;
        }
        if let Some(unmet) = depends::unmet(self.state, service.deployment, service.spec) {
            for index in candidates {
                service.slots[index].why = Some(unmet.clone());
            }
            return;
        }
        let limit = if policy.parallelism == 0 { usize::MAX } else { policy.parallelism as usize };
        let mut in_flight =
            service.slots.iter().filter(|slot| holds_next_step(slot, policy)).count();
        for index in candidates {
            if in_flight >= limit {
                return;
            }
            let node = service.slots[index].outdated.last().map(|old| &old.node);
            let drained = node.filter(|node| self.is_drained(node));
            self.contends |= drained.is_some();
            if drained.is_none_or(|node| self.n_evictions(node) < EVICTIONS_MAX)
                && self.start_replacement(service, index, policy)
            {
                in_flight += 1;
                if let Some(node) = drained {
                    *self.evictions.entry(node).or_default() += 1;
                }
            }
        }
    }

    fn is_drained(&self, node: &NodeId) -> bool {
        self.state
            .nodes
            .get(node)
            .is_some_and(|node| node.drain.is_some() || node.leaving.is_some())
    }

    /// The replicas of a node whose successors are starting.
    fn n_evictions(&self, node: &NodeId) -> usize {
        let has_successor = |old: &&Arc<Instance>| self.ledger.is_being_replaced(&old.id.replica);
        let begun = self.evictions.get(node).copied().unwrap_or(0);
        self.state.instances_on(node).filter(has_successor).count() + begun
    }

    /// Whether the pause between batches is not over yet.
    fn pauses(&mut self, service: &Service<'a>, rollout: &Rollout, policy: &UpdatePolicy) -> bool {
        if policy.delay.0 == 0 || rollout.done == 0 {
            return false;
        }
        let (name, now) = (&service.spec.name, self.now.mono);
        let last = self.timers.last_step(&self.before, name, rollout.done, now);
        let until = last.plus(policy.delay.std());
        if until > now {
            self.look_again(until);
        }
        until > now
    }

    /// Replaces one slot's instance, or says why not yet. Returns whether it began.
    fn start_replacement(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        policy: &UpdatePolicy,
    ) -> bool {
        service.slots[slot].why = None;
        let has_volumes = service.record.with_anonymous_volumes.contains(&service.spec.name);
        if policy.order == UpdateOrder::StartFirst && !has_volumes {
            match self.find_node(service, slot, Beside::Present) {
                Ok(node)
                    if policy.order_explicit || !self.leaves_for_itself(service, slot, node) =>
                {
                    self.place(service, slot, node);
                    return true;
                }
                Err(fault) if policy.order_explicit && service.slots[slot].old_is_ready() => {
                    service.slots[slot].why = Some(fault);
                    return false;
                }
                // Those that drain will make room.
                Err(_) if service.slots.iter().any(|slot| !slot.leaving.is_empty()) => {
                    return false;
                }
                // There is no room for both at once: one after the other, then.
                Ok(_) | Err(_) => {}
            }
            // Such steps have no old instance to fall back on, so they do wait for `monitor`.
            let in_flight = service.slots.iter().filter(|slot| is_in_flight(slot)).count();
            if (1..=in_flight).contains(&(policy.parallelism as usize)) {
                return false;
            }
        }
        self.stop_first(service, slot, policy)
    }

    /// Whether the new instance would have to go elsewhere only because the old one is there: its
    /// host port or its place. Where clients connect must not move without need.
    fn leaves_for_itself(&mut self, service: &mut Service<'a>, slot: usize, node: usize) -> bool {
        let old = service.slots[slot].outdated.last().map(|old| old.node.clone());
        let old_node = old.and_then(|old| self.board().index_of(&old));
        old_node != Some(node)
            && !service.weight().ports().is_empty()
            && self.find_node(service, slot, Beside::Gone).ok() == old_node
    }

    /// Whether what runs in a slot has to go although nothing else takes it.
    fn must_stop(&self, slot: &SlotView<'a>) -> bool {
        slot.outdated.iter().any(|old| {
            let node = self.state.nodes.get(&old.node);
            node.is_some_and(|node| node.drain == Some(Drain::Stop))
        })
    }

    fn stop_first(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        policy: &UpdatePolicy,
    ) -> bool {
        // Nothing is stopped for a replacement that has nowhere to go.
        let node = match self.find_node(service, slot, Beside::Gone) {
            Err(fault) if !self.must_stop(&service.slots[slot]) => {
                service.slots[slot].why = Some(fault);
                return false;
            }
            found => found.ok(),
        };
        let unavailable = max_unavailable(service, policy);
        let is_ready = service.slots[slot].is_ready();
        if is_ready
            && policy.parallelism != 0
            && let Some(peer) = self.awaited_peer(service)
        {
            service.slots[slot].why = Some(explain::awaits_peer(peer));
            return false;
        }
        if is_ready && !service.take_ready(unavailable) {
            // While others are on their way this is a matter of time and needs no new words.
            let moving = service.slots.iter().any(|slot| is_in_flight(slot) || is_next(slot));
            service.slots[slot].why = match moving {
                true => service.slots[slot].known_reason(),
                false => Some(explain::held(service, unavailable)),
            };
            return false;
        }
        self.stopping.insert(service.key.clone());
        match node.filter(|node| is_ready && self.may_stage(service, slot, *node)) {
            Some(node) => self.place(service, slot, node),
            None => {
                service.slots[slot].retired = true;
                self.retire_outdated(&mut service.slots[slot]);
            }
        }
        true
    }

    /// Returns whether the successor can be prepared while the old instance serves. Only a node that has
    /// both can promise that they never run together.
    fn may_stage(&mut self, service: &Service<'a>, slot: usize, node: usize) -> bool {
        let node = &self.board().rooms()[node].node.id;
        let is_in_place = service.slots[slot].outdated.iter().all(|old| old.node == *node);
        is_in_place
            && self.state.feature_level() >= level::STAGING
            && service.record.is_stop_first(&service.spec.name)
    }

    /// Returns another stop-first service with the same image that is being replaced. The two may be
    /// members of one cluster, as `etcd1` and `etcd2` are. Different programs do not wait for each
    /// other: the first might need the new version of the second.
    fn awaited_peer(&self, service: &Service<'a>) -> Option<&'a ServiceName> {
        let has_begun = |name: &ServiceName| {
            let key = (service.key.0.clone(), name.clone());
            let is_open = |it: &&Rollout| {
                it.to == service.record.number
                    && it.from.is_some()
                    && it.state != RolloutState::Completed
            };
            let mut instances = self.state.instances_of_service(&key);
            self.stopping.contains(&key)
                || self.rollout(&key).filter(is_open).is_some_and(|rollout| {
                    instances
                        .any(|it| it.desired == Desired::Stop || it.created_at > rollout.started_at)
                })
        };
        let mut peers = service.record.spec.services.values().filter(|other| {
            other.container.image == service.spec.container.image
                && service.record.is_stop_first(&other.name)
                && depends::level_reached(self, service.deployment, service.record, other)
        });
        let peer = peers.find(|other| {
            other.name != service.spec.name
                && (has_begun(&other.name) || self.is_down_in_change(service, &other.name))
        });
        peer.filter(|_| !has_begun(&service.spec.name)).map(|peer| &peer.name)
    }

    /// Returns whether this revision changes a peer of which a replica does not serve: it failed before a
    /// rollback, or its node was lost.
    fn is_down_in_change(&self, service: &Service<'a>, peer: &ServiceName) -> bool {
        let key = (service.key.0.clone(), peer.clone());
        let Some(rollout) = self.rollout(&key) else { return false };
        let ran_before = rollout.from.is_some() || rollout.to != service.record.number;
        let is_rolling = rollout.state != RolloutState::Completed;
        ran_before
            && self.state.replicas_of(&key).any(|replica| {
                shown_instance(self.state, replica).map_or(is_rolling, |it| {
                    let is_changed = it.revision == service.record.number
                        || !is_up_to_date(self.state, replica, it);
                    is_changed
                        && !matches!(
                            shown_state(self.state, it),
                            InstanceState::Running | InstanceState::Completed
                        )
                })
            })
    }
}

/// The ready replicas that stop-first steps may take away.
pub(crate) fn max_unavailable(service: &Service<'_>, policy: &UpdatePolicy) -> u32 {
    match policy.parallelism {
        0 if policy.max_unavailable == 0 => service.n_wanted.max(1),
        _ => policy.max_unavailable.max(1),
    }
}

/// Whether the slot runs what it should and that has proved itself.
fn is_done(slot: &SlotView<'_>) -> bool {
    slot.held.is_some()
        || (slot.current.is_some() && slot.outdated.is_empty() && slot.verdict == Verdict::Proven)
}

/// Whether the rollout still has to wait for the slot or to work on it.
fn is_open(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    let was_tried = slot.was_tried(&service.wanted, rollout.started_at);
    let given_up = rollout.state == RolloutState::InProgress
        && (matches!(slot.verdict, Verdict::Failed(_)) || was_tried);
    // That its node is away now does not heal what paused the rollout.
    let still_failed = rollout.state == RolloutState::Paused && was_tried;
    still_failed || (!is_done(slot) && !given_up)
}

fn is_candidate(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    slot.current.is_none()
        && !slot.outdated.is_empty()
        && slot.leaving.is_empty()
        && !slot.was_tried(&service.wanted, rollout.started_at)
}

/// Whether the slot is empty and this pass fills it.
fn is_next(slot: &SlotView<'_>) -> bool {
    slot.is_empty() && slot.replica.is_none_or(|replica| replica.waiting.is_none())
}

/// A start-first step counts until traffic has moved. Stop-first has no old instance to fall back on,
/// and `delay` asks for caution: both wait for `monitor` too.
fn holds_next_step(slot: &SlotView<'_>, policy: &UpdatePolicy) -> bool {
    let overlaps = policy.order == UpdateOrder::StartFirst && policy.delay.0 == 0;
    match slot.current {
        Some(_) if !slot.outdated.is_empty() => true,
        Some(new) if overlaps && new.status.state.is_ready() => false,
        // The room that its old instance has left is its own.
        None if is_next(slot) && slot.last_ended().is_some() => true,
        _ => is_in_flight(slot),
    }
}

fn is_in_flight(slot: &SlotView<'_>) -> bool {
    slot.placed
        || !slot.leaving.is_empty()
        || (slot.current.is_some() && matches!(slot.verdict, Verdict::Waiting { .. }))
}
