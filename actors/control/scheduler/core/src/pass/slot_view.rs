//! A slot as seen by a pass, with its instances classified as current, outdated, lost or stopping.

use crate::cluster::node_status::must_leave;
use crate::deploy::rollout_health::ReplicaHealth;
use crate::pass::awaited;
use crate::pass::decisions::Decisions;
use jaco_model::entity::{Desired, Instance, InstanceState, Replica, Run, Slot};
use jaco_model::work::Disruption;
use jaco_model::{ErrorCode, Fault, Generation, ReplicaId, WallMs};
use jaco_queries::is_delayed_by_node;
use jaco_state::State;
use std::sync::Arc;

/// Criteria for an up-to-date instance.
#[derive(Clone, Debug, Default)]
pub(crate) struct DesiredSpec<'a> {
    /// Hash of the current revision's container.
    pub(crate) hash: &'a str,
    /// Instances placed up to this time are outdated, because a dependency was replaced.
    pub(crate) placed_after: Option<WallMs>,
    pub(crate) is_job: bool,
}

/// One slot and its instances.
#[derive(Debug)]
pub(crate) struct SlotView<'a> {
    pub(crate) id: ReplicaId,
    pub(crate) slot: Slot,
    pub(crate) generation: Generation,
    /// The slot in the state; `None` for one that this pass adds.
    pub(crate) replica: Option<&'a Replica>,
    /// The active, up-to-date instance; normally the newest.
    pub(crate) current: Option<&'a Instance>,
    /// Other active instances, oldest first.
    pub(crate) outdated: Vec<&'a Instance>,
    /// Active instances that are lost with their node or its engine, oldest first. They are kept
    /// until a successor is ready, because the node may recover.
    pub(crate) lost: Vec<&'a Instance>,
    /// Retired instances on down nodes. Only a singleton waits for them.
    pub(crate) abandoned: Vec<&'a Instance>,
    /// The slot belongs to a job.
    pub(crate) is_job: bool,
    /// An active or lost instance that must not be stopped, because it is a job at work.
    pub(crate) running_job: Option<&'a Instance>,
    /// A command in each outdated instance that must not be stopped before that has ended.
    pub(crate) awaited_commands: Vec<&'a Run>,
    /// The reason why the slot waits for its node, or the data there, and is not rescheduled.
    pub(crate) stranded: Option<Fault>,
    /// Retired instances that are draining or stopping.
    pub(crate) leaving: Vec<&'a Instance>,
    /// The newest generation that has or had to leave its node through no error of its own.
    evicted: Option<Generation>,
    /// The outdated instances have all failed on draining or leaving nodes, so keeping them gains
    /// nothing.
    has_failed_in_drain: bool,
    /// Health of the current instance. `Healthy` unless a rollout monitors it, or it is a job that
    /// was interrupted.
    pub(crate) health: ReplicaHealth,
    /// This pass placed a new instance.
    pub(crate) placed: bool,
    /// This pass retired the slot's instances.
    pub(crate) retired: bool,
    /// The waiting reason computed by this pass.
    pub(crate) waiting_reason: Option<Fault>,
}

impl<'a> SlotView<'a> {
    pub(crate) fn from_state(
        state: &'a State,
        replica: &'a Replica,
        wanted: &DesiredSpec<'_>,
    ) -> SlotView<'a> {
        let mut view = SlotView::new(replica.id.clone(), replica.slot.clone(), replica.generation);
        view.replica = Some(replica);
        view.is_job = wanted.is_job;
        if let Some((_, cause)) = state.interruption(replica) {
            view.health = ReplicaHealth::Failed(cause);
        }
        let mut up_to_date = Vec::new();
        for instance in state.instances_of(&replica.id).map(Arc::as_ref) {
            let is_reported = state.is_alive(&instance.node);
            if state.is_running_job(instance) {
                view.running_job = Some(instance);
            }
            match instance.desired {
                Desired::Stop if is_reported => view.leaving.push(instance),
                Desired::Stop => view.abandoned.push(instance),
                Desired::Run
                    if state.is_finished(instance) && is_up_to_date(instance, replica, wanted) =>
                {
                    up_to_date.push(instance);
                }
                Desired::Run if !is_reported || instance.status.state == InstanceState::Lost => {
                    view.lost.push(instance);
                }
                Desired::Run
                    if is_up_to_date(instance, replica, wanted) && !must_move(state, instance) =>
                {
                    up_to_date.push(instance);
                }
                Desired::Run => view.outdated.push(instance),
            }
        }
        let all = state.instances_of(&replica.id).map(Arc::as_ref).chain(replica.past.last());
        let evicted = all.filter(|old| seems_evicted(state, old));
        view.evicted = evicted.map(|old| old.id.generation).max();
        view.choose_current(state, up_to_date);
        let awaited_command = |old: &&Instance| {
            awaited::command(state, old, cause_of_replacement(state, old, replica, wanted))
        };
        view.awaited_commands = view.outdated.iter().filter_map(awaited_command).collect();
        let has_failed = |old: &&Instance| {
            let is_removed = state.nodes.get(&old.node).is_some_and(|node| node.leaving.is_some());
            old.status.state == InstanceState::Failed && (is_removed || must_move(state, old))
        };
        view.has_failed_in_drain = view.outdated.iter().all(has_failed);
        view
    }

    /// Creates an empty slot.
    pub(crate) fn new(id: ReplicaId, slot: Slot, generation: Generation) -> SlotView<'a> {
        SlotView {
            id,
            slot,
            generation,
            replica: None,
            current: None,
            outdated: Vec::new(),
            lost: Vec::new(),
            abandoned: Vec::new(),
            is_job: false,
            running_job: None,
            awaited_commands: Vec::new(),
            stranded: None,
            leaving: Vec::new(),
            evicted: None,
            has_failed_in_drain: false,
            health: ReplicaHealth::Healthy,
            placed: false,
            retired: false,
            waiting_reason: None,
        }
    }

    /// Picks the newest up-to-date instance as the current one. If it is not ready yet and the node
    /// of an older, ready instance has recovered, the older one wins, so that a healed partition
    /// causes no outage. An instance that has completed wins over all others.
    fn choose_current(&mut self, state: &State, mut up_to_date: Vec<&'a Instance>) {
        let Some(newest) = up_to_date.last().copied() else { return };
        let has_recovered = |old: &&Instance| {
            let Some(node) = state.nodes.get(&old.node) else { return false };
            let is_steady = node.steadiness.damped_until(state.cluster_time()).is_none();
            let is_back = node.liveness_since.is_some_and(|since| since >= newest.created_at);
            old.status.state.is_ready() && is_steady && is_back
        };
        let is_serving = newest.status.state.is_ready();
        let recovered = if is_serving { None } else { up_to_date.iter().rposition(has_recovered) };
        let completed = up_to_date
            .iter()
            .rposition(|instance| instance.status.state == InstanceState::Completed);
        let best = completed.or(recovered);
        self.current = Some(up_to_date.remove(best.unwrap_or(up_to_date.len() - 1)));
        self.outdated.extend(up_to_date);
        self.outdated.sort_by_key(|old| old.id.generation);
    }

    /// Returns the active instances on nodes that are up.
    pub(crate) fn active(&self) -> impl Iterator<Item = &'a Instance> + use<'a, '_> {
        self.outdated.iter().copied().chain(self.current)
    }

    /// Returns the waiting reason stored in the state.
    pub(crate) fn stored_reason(&self) -> Option<Fault> {
        self.replica.and_then(|replica| replica.waiting.clone())
    }

    pub(crate) fn keep_stored_reason(&mut self) {
        self.waiting_reason = self.stored_reason();
    }

    /// Retires the outdated instances, except for running jobs and those with an awaited command.
    pub(crate) fn retire_outdated(&mut self, state: &State, decisions: &mut Decisions<'_>) {
        let is_awaited = |old: &Instance| {
            state.is_running_job(old)
                || self.awaited_commands.iter().any(|run| run.instance.as_ref() == Some(&old.id))
        };
        for old in self.outdated.extract_if(.., |old| !is_awaited(old)) {
            self.leaving.push(old);
            decisions.retire(old);
        }
    }

    /// Retires the lost instances; a later pass fills the slot.
    pub(crate) fn abandon(&mut self, decisions: &mut Decisions<'_>) {
        for lost in &self.lost {
            self.retired = true;
            decisions.retire(lost);
        }
    }

    /// Returns true if the slot has an outdated, lost or stopping instance.
    pub(crate) fn has_old_instances(&self) -> bool {
        !self.outdated.is_empty() || !self.lost.is_empty() || !self.leaving.is_empty()
    }

    /// Returns true if the slot has no active instance on a live node and this pass placed none.
    pub(crate) fn is_empty(&self) -> bool {
        self.current.is_none() && self.outdated.is_empty() && !self.placed
    }

    /// Returns true if rollouts do not wait for the slot, because it is stranded. A new slot that
    /// waits for data keeps its rollout from completing, as with a volume. So does a job, except
    /// for a global one on a node where it has not begun.
    pub(crate) fn is_exempt(&self) -> bool {
        if self.is_job && (!self.is_global() || self.running_job.is_some()) {
            return false;
        }
        let is_new = self.generation == Generation::default();
        self.stranded
            .as_ref()
            .is_some_and(|reason| !is_new || reason.code != ErrorCode::VolumeWaiting)
    }

    pub(crate) fn is_global(&self) -> bool {
        matches!(self.slot, Slot::Node(_))
    }

    /// Returns true if the slot's job has failed for good and has left no instance behind.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.is_job && self.current.is_none() && matches!(self.health, ReplicaHealth::Failed(_))
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.active().any(|instance| instance.status.state.is_ready())
    }

    /// Returns true if an outdated instance is ready.
    pub(crate) fn old_is_ready(&self) -> bool {
        self.outdated.iter().any(|instance| instance.status.state.is_ready())
    }

    /// Returns true if an active instance has failed, is unhealthy or is restarting.
    pub(crate) fn is_failing(&self) -> bool {
        self.active().any(|instance| {
            let status = &instance.status;
            let ended = matches!(
                status.state,
                InstanceState::Failed | InstanceState::Degraded | InstanceState::Lost
            );
            ended || (!status.state.is_ready() && (status.restarts > 0 || status.fault.is_some()))
        })
    }

    /// Returns the lost instance that the next one replaces.
    pub(crate) fn last_lost(&self) -> Option<&'a Instance> {
        let abandoned = self.abandoned.last().filter(|last| last.id.generation == self.generation);
        self.lost.last().or(abandoned).copied()
    }

    /// Returns the newest terminated or stopping instance.
    pub(crate) fn last_ended(&self) -> Option<&'a Instance> {
        let past = self.replica.and_then(|replica| replica.past.last());
        past.into_iter().chain(self.leaving.last().copied()).max_by_key(|ended| ended.id.generation)
    }

    /// Returns the nonce of the latest start or restart that a user requested.
    pub(crate) fn requested_nonce(&self) -> u64 {
        self.replica.map_or(0, |replica| replica.restart_nonce)
    }

    /// Returns true if a start or restart was requested after the last instance was placed.
    pub(crate) fn is_restarted(&self) -> bool {
        let last = self.last_lost().or(self.last_ended());
        last.is_some_and(|last| last.restart_nonce < self.requested_nonce())
    }

    /// Returns true if a replacement was placed after `since` and then retired. The slot then keeps
    /// its old instance until the user changes something. A replacement that was lost with its node,
    /// or that was evicted, does not count.
    pub(crate) fn was_tried(&self, wanted: &DesiredSpec<'_>, since: WallMs) -> bool {
        if self.current.is_some() || self.outdated.is_empty() || self.has_failed_in_drain {
            return false;
        }
        let Some(last) = self.last_ended() else { return false };
        !last.status.was_lost()
            && self.evicted != Some(last.id.generation)
            && last.spec_hash == wanted.hash
            && last.restart_nonce >= self.requested_nonce()
            && last.created_at >= since
            && self.outdated.iter().all(|old| old.id.generation < last.id.generation)
    }
}

fn is_up_to_date(instance: &Instance, replica: &Replica, wanted: &DesiredSpec<'_>) -> bool {
    has_wanted_spec(instance, wanted) && instance.restart_nonce >= replica.restart_nonce
}

fn has_wanted_spec(instance: &Instance, wanted: &DesiredSpec<'_>) -> bool {
    let in_time = wanted.placed_after.is_none_or(|after| instance.created_at > after);
    instance.spec_hash == wanted.hash && in_time
}

/// Returns the disruption whose rules apply to the replacement of an outdated instance.
fn cause_of_replacement(
    state: &State,
    instance: &Instance,
    replica: &Replica,
    wanted: &DesiredSpec<'_>,
) -> Disruption {
    // The removal of a node requests the replacement as a restart does.
    let is_removed = state.nodes.get(&instance.node).is_some_and(|node| node.leaving.is_some());
    let is_restarted = instance.restart_nonce < replica.restart_nonce && !is_removed;
    if is_restarted || !has_wanted_spec(instance, wanted) {
        return Disruption::Apply;
    }
    awaited::kind_of_move(state, instance)
}

/// Returns true if the instance's node is the likely reason for its end. A retirement records no
/// reason, so this reads the present state of the node.
fn seems_evicted(state: &State, instance: &Instance) -> bool {
    if instance.status.fault.is_some() && !is_delayed_by_node(state, instance) {
        return false;
    }
    // It may have become ready after its eviction from an unfit node was decided.
    let node = state.nodes.get(&instance.node);
    let is_barred = node.is_some_and(|node| state.barring_defect(node).is_some());
    must_move(state, instance) || (is_barred && instance.desired == Desired::Stop)
}

/// Returns true if the instance must be evicted from a draining node, or from an unfit one on which
/// it does not start. Global services are removed last, in `scale.rs`. A running job finishes or is
/// canceled, because its successor would repeat its work. A replica stays while its command runs.
fn must_move(state: &State, instance: &Instance) -> bool {
    let Some(node) = state.nodes.get(&instance.node) else { return false };
    // The removal of a node requests a replacement for all instances but jobs.
    let is_evicted = (node.drain.is_some() && must_leave(state, instance))
        || (node.leaving.is_some() && state.job_of(instance).is_some())
        || is_delayed_by_node(state, instance);
    let may_finish = || state.is_running_job(instance) || awaited::delays_move(state, instance);
    is_evicted && matches!(instance.slot, Slot::Index(_)) && !may_finish()
}
