//! Invariants 130 and 131: only a process that ran to its end has completed, and it does not run
//! again.

use crate::client::ONE_SHOT;
use crate::clock::START;
use crate::event::HostId;
use crate::world::World;
use jaco_model::entity::{Desired, InstanceState};
use jaco_model::{InstanceId, ReplicaId};
use jaco_runtime_core::ContainerFacts;
use jaco_state::{State, is_up_to_date};
use std::collections::BTreeSet;

/// Log entries after a completion in which a successor may still be placed, by a pass that began
/// before it.
const ENTRIES_IN_FLIGHT: u64 = 20;

/// The history of the one-shot.
#[derive(Debug, Default)]
pub(crate) struct OneShot {
    /// The instances whose process ran to its end.
    pub(crate) ended: BTreeSet<InstanceId>,
    /// The log index since which the slot has nothing but a completed instance.
    completed_at: Option<u64>,
    /// The completion is older than anything that was in flight.
    is_settled: bool,
}

/// Ends the one-shot's processes that have run long enough, and checks the completions.
pub(crate) fn advance_one_shot(world: &mut World) {
    let started_by = (START + world.now / 1_000).saturating_sub(world.plan.one_shot_ms);
    let is_due = |facts: &&ContainerFacts| {
        is_one_shot(facts) && facts.running && facts.started_at_ms <= Some(started_by)
    };
    let mut due = Vec::new();
    for host in &world.hosts {
        due.extend(
            host.engine.containers().filter(is_due).map(|container| (host.id, container.clone())),
        );
    }
    for (host, facts) in due {
        world.one_shot.ended.extend(facts.instance);
        world.end_process(host, facts.id, 0);
    }
    let check = world.one_shot.record(&world.ledger.newest);
    world.require(check);
}

pub(crate) fn check_one_shot_start(world: &mut World, host: HostId, container: &str) {
    let facts = world.host(host).engine.inspect(container).filter(is_one_shot);
    // A host that lags behind may start an instance that has ended long ago.
    let is_listed = |id: &InstanceId| world.ledger.newest.instances.contains_key(id);
    if let Some(id) = facts.and_then(|facts| facts.instance).filter(is_listed)
        && world.one_shot.is_settled
    {
        world.violate(format!("invariant 131: {id} starts after the one-shot has completed"));
    }
}

impl OneShot {
    /// Returns true if the instance is the one-shot's, and its process ran to its end.
    pub(super) fn has_ended(&self, id: &InstanceId) -> bool {
        self.ended.contains(id)
    }

    fn record(&mut self, state: &State) -> Result<(), String> {
        let mut completed = state
            .instances
            .values()
            .filter(|instance| instance.status.state == InstanceState::Completed);
        let ends_itself = |id| self.ended.contains(id) || crate::hopeless::is_of(id, "quitting");
        if let Some(instance) = completed.find(|instance| !ends_itself(&instance.id)) {
            return Err(format!("invariant 130: {} is completed, but was stopped", instance.id));
        }
        let Some(replica) = state.replicas.get(&ReplicaId::from(ONE_SHOT)) else { return Ok(()) };
        let instances: Vec<_> = state.instances_of(&replica.id).collect();
        let is_completed = matches!(instances[..], [only] if only.status.state == InstanceState::Completed
            && only.desired == Desired::Run
            && is_up_to_date(state, replica, only));
        if self.is_settled && !is_completed {
            return Err("invariant 131: the one-shot is no longer completed".to_owned());
        }
        self.completed_at =
            if is_completed { self.completed_at.or(Some(state.applied_index)) } else { None };
        self.is_settled =
            self.completed_at.is_some_and(|at| state.applied_index > at + ENTRIES_IN_FLIGHT);
        Ok(())
    }
}

fn is_one_shot(facts: &ContainerFacts) -> bool {
    facts.instance.as_ref().is_some_and(|id| id.replica.as_str() == ONE_SHOT)
}
