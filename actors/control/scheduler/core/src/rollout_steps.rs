//! Rollout steps: starts replacements according to `parallelism`, `delay` and `order`.
//!
//! A step places the new instance next to the old one, and `handover.rs` retires the old one. If
//! the two cannot coexist, the step retires the old instance and a later pass fills the slot. All
//! steps of a service share one `max_unavailable` budget.

use crate::dependencies;
use crate::fill_slots::OldInstance;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::rollout::is_monitored;
use crate::rollout_health::ReplicaHealth;
use crate::slot_view::SlotView;
use crate::waiting_reasons;
use jaco_model::entity::{Desired, Drain, Instance, InstanceState, Rollout, RolloutState};
use jaco_model::spec::{UpdateOrder, UpdatePolicy};
use jaco_model::{NodeId, ServiceName, level};
use jaco_state::{is_up_to_date, shown_instance, shown_state};
use std::sync::Arc;

/// Maximum number of concurrent evictions per draining node.
const EVICTIONS_MAX: usize = 4;

impl<'a> Pass<'a> {
    /// Completes the rollout if nothing is left to do; otherwise starts the next replacements.
    pub(crate) fn advance_rollout(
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
        // Slots may have been added since the rollout started.
        let concerned = |slot: &SlotView<'a>| match slot.current {
            Some(current) => is_monitored(slot, current, rollout),
            None => !slot.is_exempt(),
        };
        let (concerned, undone) = (count(&concerned), count(&|slot| !is_done(slot)));
        rollout.total = rollout.total.max(concerned);
        // `done` never decreases, although a new leader monitors recent instances again. It is
        // frozen while a slot waits for a node, because the progress there is unknown.
        if service.slots.iter().all(|slot| !slot.is_exempt()) {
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
        // Replace instances that are not ready first: that costs no availability.
        candidates.sort_by_key(|index| service.slots[*index].old_is_ready());
        for index in &candidates {
            // A slot that is not attempted in this pass keeps its previous waiting reason.
            let slot = &mut service.slots[*index];
            slot.waiting_reason = slot.stored_reason();
        }
        if candidates.is_empty() || self.is_in_delay(service, rollout, policy) {
            return;
        }
        let (deployment, spec) = (service.deployment, service.spec);
        let is_its_turn = dependencies::are_rolled_out(self, deployment, service.record, spec);
        let unmet = dependencies::first_unmet(self.state, deployment, spec);
        if !is_its_turn || unmet.is_some() {
            let waiting;
            (candidates, waiting) = candidates.into_iter().partition::<Vec<_>, _>(|index| {
                let slot = &service.slots[*index];
                slot.outdated.len() == 1 && self.displaced(service, slot).is_some()
            });
            for index in waiting.into_iter().filter(|_| is_its_turn) {
                service.slots[index].waiting_reason.clone_from(&unmet);
            }
        }
        let mut n_free = free_steps(service, policy);
        for index in candidates {
            if n_free == 0 {
                return;
            }
            let node = service.slots[index].outdated.last().map(|old| &old.node);
            let drained = node.filter(|node| self.is_drained(node));
            self.contends |= drained.is_some();
            if drained.is_none_or(|node| self.n_evictions(node) < EVICTIONS_MAX)
                && self.start_replacement(service, index, policy)
            {
                n_free -= 1;
                if let Some(node) = drained {
                    *self.evictions.entry(node).or_default() += 1;
                }
            }
        }
    }

    pub(crate) fn is_drained(&self, node: &NodeId) -> bool {
        self.state
            .nodes
            .get(node)
            .is_some_and(|node| node.drain.is_some() || node.leaving.is_some())
    }

    /// Counts the instances on a node that are being replaced.
    fn n_evictions(&self, node: &NodeId) -> usize {
        let has_successor =
            |old: &&Arc<Instance>| self.allocations.is_being_replaced(&old.id.replica);
        let begun = self.evictions.get(node).copied().unwrap_or(0);
        self.state.instances_on(node).filter(has_successor).count() + begun
    }

    /// Returns true if the `delay` between two batches has not elapsed yet.
    fn is_in_delay(
        &mut self,
        service: &Service<'a>,
        rollout: &Rollout,
        policy: &UpdatePolicy,
    ) -> bool {
        if policy.delay.0 == 0 || rollout.done == 0 {
            return false;
        }
        let (name, now) = (&service.spec.name, self.now.mono);
        let last = self.timers.last_step(&self.old_timers, name, rollout.done, now);
        let until = last.plus(policy.delay.std());
        if until > now {
            self.requeue_at(until);
        }
        until > now
    }

    /// Starts to replace the instance of a slot. Returns false if the slot has to wait.
    fn start_replacement(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        policy: &UpdatePolicy,
    ) -> bool {
        service.slots[slot].waiting_reason = None;
        let has_volumes = service.record.with_anonymous_volumes.contains(&service.spec.name);
        let has_written_files =
            || !self.state.written_files_of(&service.deployment.name, service.spec).is_empty();
        let has_data = has_volumes || !policy.order_explicit && has_written_files();
        // Two runs of a job never overlap, not even after a forced drain.
        let may_overlap = service.job.is_none()
            || service.slots[slot].outdated.iter().all(|old| old.status.state.has_ended());
        if policy.order == UpdateOrder::StartFirst && !has_data && may_overlap {
            match self.find_node(service, slot, OldInstance::Running) {
                Ok(node) if policy.order_explicit || !self.moves_host_port(service, slot, node) => {
                    self.place(service, slot, node);
                    return true;
                }
                // An explicit `order: start-first` never falls back to stopping a ready instance.
                Err(fault) if policy.order_explicit && service.slots[slot].old_is_ready() => {
                    service.slots[slot].waiting_reason = Some(fault);
                    return false;
                }
                // The stopping instances will free capacity.
                Err(_) if service.slots.iter().any(|slot| !slot.leaving.is_empty()) => {
                    return false;
                }
                // Both instances do not fit at once, so fall back to stop-first.
                Ok(_) | Err(_) => {}
            }
            // Stop-first steps have no old instance to fall back on, so they wait for `monitor`.
            let in_flight = service.slots.iter().filter(|slot| is_in_flight(slot)).count();
            if (1..=in_flight).contains(&(policy.parallelism as usize)) {
                // A new leader monitors recent instances again, which does not end another wait.
                service.slots[slot].waiting_reason = service.slots[slot].stored_reason();
                return false;
            }
        }
        self.stop_first(service, slot, policy)
    }

    /// Returns true if an instance with host ports would change nodes only because the old instance
    /// is in its way. Clients connect to that node, so stop-first is the better choice.
    fn moves_host_port(&mut self, service: &mut Service<'a>, slot: usize, node: usize) -> bool {
        let old = service.slots[slot].outdated.last().map(|old| old.node.clone());
        let old_node = old.and_then(|old| self.cluster().index_of(&old));
        old_node != Some(node)
            && !service.demand().ports().is_empty()
            && self.find_node(service, slot, OldInstance::Gone).ok() == old_node
    }

    /// Returns true if a forced drain stops the slot's instance even without a replacement.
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
        // Do not stop an instance whose replacement fits on no node.
        let node = match self.find_node(service, slot, OldInstance::Gone) {
            Err(fault) if !self.must_stop(&service.slots[slot]) => {
                service.slots[slot].waiting_reason = Some(fault);
                return false;
            }
            found => found.ok(),
        };
        let unavailable = max_unavailable(service, policy);
        let is_ready = service.job.is_none() && service.slots[slot].is_ready();
        if is_ready
            && policy.parallelism != 0
            && let Some(sibling) = self.awaited_sibling(service)
        {
            service.slots[slot].waiting_reason = Some(waiting_reasons::awaits_sibling(sibling));
            return false;
        }
        if is_ready && !service.try_disrupt(unavailable) {
            // The wait is temporary while other slots make progress, so keep the stored reason.
            let moving =
                service.slots.iter().any(|slot| is_in_flight(slot) || will_be_filled(slot));
            service.slots[slot].waiting_reason = match moving {
                true => service.slots[slot].stored_reason(),
                false => Some(waiting_reasons::max_unavailable_reached(service, unavailable)),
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

    /// Returns true if the successor can be staged while the old instance serves. Both must be on
    /// the same node, because only then can the node guarantee that they never run together.
    fn may_stage(&mut self, service: &Service<'a>, slot: usize, node: usize) -> bool {
        let node = &self.cluster().nodes()[node].node.id;
        let is_in_place = service.slots[slot].outdated.iter().all(|old| old.node == *node);
        is_in_place
            && self.state.feature_level() >= level::STAGING
            && service.record.is_stop_first(&service.spec.name)
    }

    /// Returns another stop-first service with the same image that is being replaced.
    ///
    /// Such siblings may form a quorum, like `etcd1` and `etcd2`. Services with different images do
    /// not wait for each other, because one might need the new version of the other.
    fn awaited_sibling(&self, service: &Service<'a>) -> Option<&'a ServiceName> {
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
        let mut siblings = service.record.spec.services.values().filter(|other| {
            other.container.image == service.spec.container.image
                && service.record.is_stop_first(&other.name)
                && self.state.job(&service.key.0, &other.name).is_none()
                && dependencies::are_rolled_out(self, service.deployment, service.record, other)
        });
        let sibling = siblings.find(|other| {
            other.name != service.spec.name
                && (has_begun(&other.name) || self.is_changed_and_down(service, &other.name))
        });
        // A service that has already started continues, or the two would deadlock.
        sibling.filter(|_| !has_begun(&service.spec.name)).map(|sibling| &sibling.name)
    }

    /// Returns true if this revision changes the sibling and one of its replicas is down, for
    /// example because it failed before a rollback or lost its node.
    fn is_changed_and_down(&self, service: &Service<'a>, sibling: &ServiceName) -> bool {
        let key = (service.key.0.clone(), sibling.clone());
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

/// Returns the number of ready replicas that stop-first steps may stop. It is at least 1, or the
/// rollout could not progress.
pub(crate) fn max_unavailable(service: &Service<'_>, policy: &UpdatePolicy) -> u32 {
    match policy.parallelism {
        0 if policy.max_unavailable == 0 => service.n_wanted.max(1),
        _ => policy.max_unavailable.max(1),
    }
}

/// Returns true if the slot has only a healthy, up-to-date instance, or waits for a node.
fn is_done(slot: &SlotView<'_>) -> bool {
    slot.is_exempt()
        || (slot.current.is_some()
            && slot.outdated.is_empty()
            && slot.health == ReplicaHealth::Healthy)
}

/// Returns true if the slot keeps the rollout from completing.
fn is_open(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    let was_tried = slot.was_tried(&service.wanted, rollout.started_at);
    let given_up = rollout.state == RolloutState::InProgress
        && (matches!(slot.health, ReplicaHealth::Failed(_)) || was_tried);
    // The loss of the slot's node does not clear the failure that paused the rollout.
    let still_failed = rollout.state == RolloutState::Paused && was_tried;
    still_failed || (!is_done(slot) && !given_up)
}

fn is_candidate(service: &Service<'_>, rollout: &Rollout, slot: &SlotView<'_>) -> bool {
    slot.current.is_none()
        && !slot.outdated.is_empty()
        && slot.leaving.is_empty()
        && slot.running_job.is_none()
        && !slot.is_interrupted()
        && !slot.was_tried(&service.wanted, rollout.started_at)
}

/// Returns true if the slot is empty and is expected to be filled by this pass.
fn will_be_filled(slot: &SlotView<'_>) -> bool {
    slot.is_empty() && slot.replica.is_none_or(|replica| replica.waiting.is_none())
}

/// Returns the number of replacements that may begin now.
fn free_steps(service: &Service<'_>, policy: &UpdatePolicy) -> usize {
    if service.job.is_some() || policy.parallelism == 0 {
        return service.n_startable();
    }
    let in_flight = service.slots.iter().filter(|slot| counts_against_parallelism(slot, policy));
    (policy.parallelism as usize).saturating_sub(in_flight.count())
}

/// Returns true if the slot counts against `parallelism`.
///
/// A start-first step counts until traffic has moved. It also counts during `monitor` if `delay` is
/// set. So does a stop-first step, which has no old instance to fall back on.
fn counts_against_parallelism(slot: &SlotView<'_>, policy: &UpdatePolicy) -> bool {
    let overlaps = policy.order == UpdateOrder::StartFirst && policy.delay.0 == 0;
    match slot.current {
        Some(_) if !slot.outdated.is_empty() => true,
        None if slot.outdated.len() > 1 => true,
        Some(new) if overlaps && new.status.state.is_ready() => false,
        // Keep the capacity that the old instance freed for this slot.
        None if will_be_filled(slot) && slot.last_ended().is_some() => true,
        _ => is_in_flight(slot),
    }
}

fn is_in_flight(slot: &SlotView<'_>) -> bool {
    slot.placed
        || !slot.leaving.is_empty()
        || (slot.current.is_some() && matches!(slot.health, ReplicaHealth::Waiting { .. }))
}
