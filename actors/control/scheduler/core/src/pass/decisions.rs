//! The output of a pass: its steps in their order, and the rollbacks that it proposes.

use jaco_model::command::{Rollback, RunStep, Step};
use jaco_model::entity::{
    Deployment, Instance, RevisionRecord, RevisionStatus, Rollout, RolloutState,
};
use jaco_model::{DeploymentName, Fault, ReplicaId, Revision, RunId, ServiceName};
use jaco_state::{ServiceKey, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The decisions of a pass so far.
#[derive(Debug)]
pub(crate) struct Decisions<'a> {
    steps: Vec<Step>,
    steps_max: usize,
    rollbacks: Vec<Rollback>,
    rollouts: Rollouts<'a>,
}

impl<'a> Decisions<'a> {
    pub(crate) fn new(state: &'a State, steps_max: usize) -> Decisions<'a> {
        let rollouts = Rollouts { state, changed: BTreeMap::new() };
        Decisions { steps: Vec::new(), steps_max, rollbacks: Vec::new(), rollouts }
    }

    pub(crate) fn push(&mut self, step: Step) {
        self.steps.push(step);
    }

    /// Adds the step that drains and stops an instance.
    pub(crate) fn retire(&mut self, instance: &Instance) {
        self.push(Step::Retire { instance: instance.id.clone() });
    }

    /// Adds the step that sets or clears the waiting reason of a slot.
    pub(crate) fn explain(&mut self, replica: &ReplicaId, waiting: Option<Fault>) {
        self.push(Step::Explain { replica: replica.clone(), waiting });
    }

    pub(crate) fn abort_run(&mut self, run: &RunId, cause: Fault) {
        self.push(Step::Run { change: RunStep::Abort { run: run.clone(), cause } });
    }

    /// Sets the status of a revision, unless it is already set.
    pub(crate) fn settle_revision(
        &mut self,
        deployment: &Deployment,
        record: &RevisionRecord,
        status: RevisionStatus,
    ) {
        let step = Step::SettleRevision {
            deployment: deployment.name.clone(),
            revision: record.number,
            status,
        };
        if record.status != status && !self.steps.contains(&step) {
            self.push(step);
        }
    }

    /// Inserts a step at `position` if the rollout changed. It must precede the steps that it
    /// causes, so that a split batch never creates instances older than their rollout.
    pub(crate) fn set_rollout(&mut self, position: usize, rollout: Rollout) {
        let key = (rollout.deployment.clone(), rollout.service.clone());
        if self.rollouts.get(&key) != Some(&rollout) {
            self.steps.insert(position, Step::SetRollout { rollout: rollout.clone() });
            self.rollouts.changed.insert(key, rollout);
        }
    }

    /// Adds a rollback, unless its deployment already has one.
    pub(crate) fn roll_back(&mut self, rollback: Rollback) {
        if self.rollbacks.iter().all(|other| other.deployment != rollback.deployment) {
            self.rollbacks.push(rollback);
        }
    }

    pub(crate) fn rollouts(&self) -> &Rollouts<'a> {
        &self.rollouts
    }

    pub(crate) fn n_steps(&self) -> usize {
        self.steps.len()
    }

    /// Returns the number of steps and rollbacks.
    pub(crate) fn count(&self) -> usize {
        self.steps.len() + self.rollbacks.len()
    }

    /// Returns the number of steps that still fit. Later ones are discarded and computed again by
    /// the next pass.
    pub(crate) fn steps_left(&self) -> usize {
        self.steps_max.saturating_sub(self.steps.len())
    }

    pub(crate) fn has_placement(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Place { .. }))
    }

    pub(crate) fn into_proposals(self) -> (Vec<Step>, Vec<Rollback>) {
        (self.steps, self.rollbacks)
    }
}

/// The latest rollout of each service, including the changes made by this pass.
#[derive(Debug)]
pub(crate) struct Rollouts<'a> {
    state: &'a State,
    changed: BTreeMap<ServiceKey, Rollout>,
}

impl Rollouts<'_> {
    pub(crate) fn get(&self, key: &ServiceKey) -> Option<&Rollout> {
        if let Some(changed) = self.changed.get(key) {
            return Some(changed);
        }
        self.state.rollouts.get(key).map(Arc::as_ref)
    }

    pub(crate) fn of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&Rollout> {
        self.get(&(deployment.clone(), service.clone()))
    }

    /// Returns true if the service's rollout is in `state`, whichever revision it is for.
    pub(crate) fn is_in(&self, key: &ServiceKey, state: RolloutState) -> bool {
        self.get(key).is_some_and(|rollout| rollout.state == state)
    }

    /// Returns true if the service has completed its rollout to `revision`.
    pub(crate) fn has_completed(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        revision: Revision,
    ) -> bool {
        self.of(deployment, service).is_some_and(|rollout| {
            rollout.to == revision && rollout.state == RolloutState::Completed
        })
    }
}
