//! Begins the replacement of outdated instances, start-first or stop-first.
//!
//! A step places the new instance next to the old one, and `handover.rs` retires the old one. If
//! the two cannot coexist, the step retires the old instance and a later pass fills the slot.

use crate::cluster::evictions;
use crate::cluster::node_status::is_drained_by_force;
use crate::data::deploy_backups;
use crate::deploy::rollout_steps::{free_steps, is_in_flight, max_unavailable, will_be_filled};
use crate::deploy::siblings;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::{OldInstance, Placer};
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::pass::waiting_reasons;
use crate::placement::capacity::NodeIndex;
use jaco_model::new_code::NewCode;
use jaco_model::spec::{UpdateOrder, UpdatePolicy};
use jaco_model::{Fault, NodeId};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of concurrent evictions per draining node.
const EVICTIONS_MAX: usize = 4;

/// The replacements that this pass has begun, as far as they limit those of other services.
#[derive(Debug)]
pub(crate) struct Replacer<'a> {
    snapshot: Snapshot<'a>,
    /// Number of evictions per draining node.
    evictions: BTreeMap<&'a NodeId, usize>,
    /// Services with a stop-first replacement.
    stopping: BTreeSet<ServiceKey>,
}

/// A replacement that cannot begin yet, with the slot's waiting reason if it has one.
struct Postponed(Option<Fault>);

impl<'a> Replacer<'a> {
    pub(crate) fn new(snapshot: Snapshot<'a>) -> Replacer<'a> {
        Replacer { snapshot, evictions: BTreeMap::new(), stopping: BTreeSet::new() }
    }

    /// Begins to replace as many of the `due` slots as the policy allows.
    pub(crate) fn replace_slots(
        &mut self,
        service: &mut Service<'a>,
        due: &[usize],
        policy: &UpdatePolicy,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
        revisit: &mut Revisit,
    ) {
        let mut n_free = free_steps(service, policy);
        for &index in due {
            if n_free == 0 {
                return;
            }
            let old_node = service.slots[index].outdated.last().map(|old| &old.node);
            let drained = old_node.filter(|node| self.snapshot.state.is_being_drained(node));
            if let Some(node) = drained {
                revisit.mark_contending();
                if self.n_evictions(node) >= EVICTIONS_MAX {
                    continue;
                }
            }
            if let Err(Postponed(reason)) = self.replace(service, index, policy, placer, decisions)
            {
                service.slots[index].waiting_reason = reason;
                continue;
            }
            service.slots[index].waiting_reason = None;
            n_free -= 1;
            if let Some(node) = drained {
                *self.evictions.entry(node).or_default() += 1;
            }
        }
    }

    /// Counts the instances on a node that are being replaced.
    fn n_evictions(&self, node: &NodeId) -> usize {
        let Snapshot { state, allocations, .. } = self.snapshot;
        let earlier =
            state.instances_on(node).filter(|old| allocations.is_being_replaced(&old.id.replica));
        earlier.count() + self.evictions.get(node).copied().unwrap_or(0)
    }

    fn replace(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        policy: &UpdatePolicy,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
    ) -> Result<(), Postponed> {
        if may_start_first(self.snapshot.state, service, &service.slots[index], policy) {
            if let Some(node) = start_first_node(service, index, policy, placer)? {
                placer.place(service, index, node, decisions);
                return Ok(());
            }
            check_fallback(service, &service.slots[index], policy)?;
        }
        self.stop_first(service, index, policy, placer, decisions)
    }

    fn stop_first(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        policy: &UpdatePolicy,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
    ) -> Result<(), Postponed> {
        let state = self.snapshot.state;
        let node = match placer.find_node(service, index, OldInstance::Gone) {
            Ok(node) => Some(node),
            Err(_) if must_stop(state, &service.slots[index]) => {
                if evictions::awaits_dependents(state, service, &service.slots[index]) {
                    return Err(Postponed(None));
                }
                None
            }
            // Do not stop an instance whose replacement fits on no node.
            Err(fault) => return Err(Postponed(Some(fault))),
        };
        let is_serving = service.job.is_none() && service.slots[index].is_ready();
        let staged_on = node.filter(|node| {
            is_serving && may_stage(service, index, &placer.cluster().nodes()[*node].node.id)
        });
        if staged_on.is_none() {
            check_backups_ended(state, service, &service.slots[index])?;
        }
        if is_serving {
            self.check_siblings(decisions.rollouts(), service, policy)?;
            take_from_budget(service, index, policy)?;
        }
        self.stopping.insert(service.key.clone());
        if let Some(node) = staged_on {
            placer.place(service, index, node, decisions);
        } else {
            let slot = &mut service.slots[index];
            slot.retired = true;
            slot.retire_outdated(state, decisions);
        }
        Ok(())
    }

    fn check_siblings(
        &self,
        rollouts: &Rollouts<'_>,
        service: &Service<'_>,
        policy: &UpdatePolicy,
    ) -> Result<(), Postponed> {
        if policy.parallelism == 0 {
            return Ok(());
        }
        match siblings::awaited(self.snapshot.state, rollouts, &self.stopping, service) {
            Some(sibling) => Err(Postponed(Some(waiting_reasons::awaits_sibling(sibling)))),
            None => Ok(()),
        }
    }
}

fn may_start_first(
    state: &State,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    policy: &UpdatePolicy,
) -> bool {
    let Service { deployment, record, spec, .. } = *service;
    let has_written_files = || !state.written_files_of(&deployment.name, spec).is_empty();
    let has_data = record.with_anonymous_volumes.contains(&spec.name)
        || (!policy.order_explicit && has_written_files());
    // Two runs of a job never overlap, not even after a forced drain.
    let may_overlap =
        service.job.is_none() || slot.outdated.iter().all(|old| old.status.state.has_ended());
    policy.order == UpdateOrder::StartFirst && !has_data && may_overlap
}

/// Returns the node for a start-first step, or `None` if the step falls back to stop-first.
fn start_first_node<'a>(
    service: &mut Service<'a>,
    index: usize,
    policy: &UpdatePolicy,
    placer: &mut Placer<'a>,
) -> Result<Option<NodeIndex>, Postponed> {
    let fault = match placer.find_node(service, index, OldInstance::Running) {
        Ok(node) if !policy.order_explicit && moves_host_port(service, index, node, placer) => {
            return Ok(None);
        }
        Ok(node) => return Ok(Some(node)),
        Err(fault) => fault,
    };
    // An explicit `order: start-first` never falls back to stopping a ready instance.
    if policy.order_explicit && service.slots[index].old_is_ready() {
        return Err(Postponed(Some(fault)));
    }
    // The stopping instances will free capacity.
    if service.slots.iter().any(|slot| !slot.leaving.is_empty()) {
        return Err(Postponed(None));
    }
    Ok(None)
}

/// Returns true if an instance with host ports would change nodes only because the old instance is
/// in its way. Clients connect to that node, so stop-first is the better choice.
fn moves_host_port<'a>(
    service: &mut Service<'a>,
    index: usize,
    node: NodeIndex,
    placer: &mut Placer<'a>,
) -> bool {
    let old = service.slots[index].outdated.last();
    let old_node = old.and_then(|old| placer.cluster().index_of(&old.node));
    old_node != Some(node)
        && !service.demand().ports().is_empty()
        && placer.find_node(service, index, OldInstance::Gone).ok() == old_node
}

/// Postpones the fallback to stop-first while `parallelism` slots are in flight. Such a step has no
/// old instance to return to, so it waits for their `monitor`.
fn check_fallback(
    service: &Service<'_>,
    slot: &SlotView<'_>,
    policy: &UpdatePolicy,
) -> Result<(), Postponed> {
    if policy.parallelism != 0 && service.count_slots(is_in_flight) >= policy.parallelism {
        // A new leader monitors recent instances again, which does not end another wait.
        return Err(Postponed(slot.stored_reason()));
    }
    Ok(())
}

/// Postpones a stop whose successor would wait for the backups before new code. A job's old instance is
/// not at work, and has to go before the new image can travel.
fn check_backups_ended(
    state: &State,
    service: &Service<'_>,
    slot: &SlotView<'_>,
) -> Result<(), Postponed> {
    if deploy_backups::hold_back(service) && service.job.is_none() && !must_stop(state, slot) {
        return Err(Postponed(Some(NewCode::waiting_reason())));
    }
    Ok(())
}

/// Returns true if a forced drain stops the slot's instance even without a replacement.
fn must_stop(state: &State, slot: &SlotView<'_>) -> bool {
    slot.outdated.iter().any(|old| is_drained_by_force(state, &old.node))
}

/// Takes a ready slot from the `max_unavailable` budget.
fn take_from_budget(
    service: &mut Service<'_>,
    index: usize,
    policy: &UpdatePolicy,
) -> Result<(), Postponed> {
    let unavailable = max_unavailable(service, policy);
    if service.try_disrupt(unavailable) {
        return Ok(());
    }
    // The wait is temporary while other slots make progress, so keep the stored reason.
    if service.slots.iter().any(|slot| is_in_flight(slot) || will_be_filled(slot)) {
        return Err(Postponed(service.slots[index].stored_reason()));
    }
    Err(Postponed(Some(waiting_reasons::max_unavailable_reached(service, unavailable))))
}

/// Returns true if the successor can be staged while the old instance serves. Both must be on the
/// same node, because only then can the node guarantee that they never run together.
fn may_stage(service: &Service<'_>, index: usize, node: &NodeId) -> bool {
    service.slots[index].outdated.iter().all(|old| old.node == *node)
        && service.record.is_stop_first(&service.spec.name)
}
