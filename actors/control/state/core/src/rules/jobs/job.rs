//! The jobs of a revision: services in a job mode, and those that others wait for.

use crate::State;
use crate::apply::replay;
use crate::rules::deploy::instances::{host_of, is_up_to_date, target_hash};
use jaco_model::entity::{
    Desired, Instance, InstanceState, NodeStatus, Replica, RevisionRecord, RevisionStatus, Rollout,
    RolloutState, RunState, Trigger,
};
use jaco_model::spec::{JobSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName};

impl State {
    /// Returns the settings of a job of the current revision.
    pub fn job(&self, deployment: &DeploymentName, service: &ServiceName) -> Option<JobSpec> {
        if self.predates(replay::JOBS) {
            return None;
        }
        let record = self.current(deployment)?;
        record.spec.job(record.spec.services.get(service)?)
    }

    /// Returns the job settings of an instance that is meant to end. An outdated instance is a job
    /// if it was one in its own revision.
    pub fn job_of(&self, instance: &Instance) -> Option<JobSpec> {
        if let Some(run) = &instance.run {
            return run.service.job;
        }
        let deployment = &instance.deployment;
        let service = &instance.service;
        let current = self.job(deployment, service);
        // A service that has become scheduled keeps its hash, but its old replicas never end.
        let spec = self.current(deployment).and_then(|record| record.spec.services.get(service));
        let is_scheduled = spec.is_some_and(ServiceSpec::is_scheduled);
        if !is_scheduled && target_hash(self, deployment, service) == Some(&instance.spec_hash) {
            return current;
        }
        if self.predates(replay::JOBS) {
            return None;
        }
        let (own_spec, own_service) = self.specs_of(instance)?;
        let own = own_spec.job(own_service)?;
        Some(current.unwrap_or(own))
    }

    /// Returns true for a job that may be at work, and that no replacement or move may stop.
    ///
    /// A job starts once the state holds its container, and is safe to stop before that or while an
    /// error holds it up. A forced drain cancels it.
    pub fn is_running_job(&self, instance: &Instance) -> bool {
        let Some(node) = self.nodes.get(&instance.node) else { return false };
        let status = &instance.status;
        // An error of the engine ends no process.
        let may_go_on = |fault: &Fault| {
            fault.code == ErrorCode::DockerError
                && self.run_of(instance).is_some_and(|run| run.started_at.is_some())
        };
        let is_held_up = match (node.status, status.state) {
            (NodeStatus::Down, _) => status.container_id.is_none(),
            (_, InstanceState::Pending | InstanceState::Pulling) => {
                status.container_id.is_none()
                    || status.fault.as_ref().is_some_and(|fault| !may_go_on(fault))
            }
            _ => false,
        };
        instance.desired == Desired::Run
            && !status.state.has_ended()
            && !is_held_up
            && self.job_of(instance).is_some()
    }

    /// Returns true if a job has succeeded, or was waived, with its spec in `record`. Only then may
    /// a rollback to that revision go on without it.
    pub fn has_job_passed(&self, record: &RevisionRecord, service: &ServiceName) -> bool {
        let key = (record.spec.name.clone(), service.clone());
        let has_same_spec = |number: Revision| {
            let other = self.revision(&key.0, number);
            other.is_some_and(|other| other.hashes.get(service) == record.hashes.get(service))
        };
        let rollout = self.rollouts.get(&key);
        let rolled_out = rollout.and_then(|rollout| {
            if rollout.state == RolloutState::Completed { Some(rollout.to) } else { rollout.from }
        });
        if record.skipped_jobs.contains(service) || rolled_out.is_some_and(has_same_spec) {
            return true;
        }
        let runs = || self.runs_of(&key).filter(|run| run.trigger == Trigger::Revision);
        let has_succeeded =
            runs().any(|run| run.state == RunState::Succeeded && has_same_spec(run.revision));
        // Runs are pruned, and older levels have none. Then a revision that did not fail counts.
        let is_presumed = record.status == RevisionStatus::Superseded
            && (rollout.is_none() || rolled_out > Some(record.number))
            && runs().all(|run| run.revision != record.number);
        let failed = record.failure.as_ref().and_then(|failure| failure.service());
        (has_succeeded || is_presumed) && failed != Some(service.as_str())
    }

    /// Returns true if a job counts as done although it has not succeeded: a rollback has skipped
    /// it, or has run it and it failed.
    pub fn is_waived(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.current(deployment).is_some_and(|record| record.skipped_jobs.contains(service))
            || self.failed_rollback_of(deployment, service).is_some()
    }

    /// Returns the rollout of a job that the current revision, a rollback, has run without success.
    pub fn failed_rollback_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&Rollout> {
        let record = self.current(deployment).filter(|record| record.restored_from.is_some())?;
        let rollout = self.rollouts.get(&(deployment.clone(), service.clone()))?;
        let has_failed = rollout.to == record.number
            && rollout.from != Some(rollout.to)
            && rollout.state == RolloutState::Completed
            && rollout.failures > 0;
        if !has_failed || self.job(deployment, service).is_none() {
            return None;
        }
        Some(&**rollout)
    }

    /// Returns the slot's instance of the latest generation, which may have been removed.
    pub fn newest_instance<'a>(&'a self, replica: &'a Replica) -> Option<&'a Instance> {
        let present = self.instances_of(&replica.id).map(AsRef::as_ref);
        present.chain(&replica.past).max_by_key(|instance| instance.id.generation)
    }

    /// Returns the last instance of a job's slot and the cause, if it was canceled, ran into its
    /// deadline or was removed with its node. Only an apply or a restart fills such a slot again.
    pub fn interruption<'a>(&'a self, replica: &'a Replica) -> Option<(&'a Instance, Fault)> {
        let is_off = |instance: &&Instance| {
            instance.desired == Desired::Stop || instance.status.state == InstanceState::Lost
        };
        let last = self.newest_instance(replica).filter(is_off)?;
        let job = self.job_of(last)?;
        if !is_up_to_date(self, replica, last) {
            return None;
        }
        let is_unknown = last.status.state == InstanceState::Lost
            && !self.nodes.contains_key(&last.node)
            && !job.retries_on_node_loss;
        let unknown = || {
            let host = host_of(self, &last.node);
            let message = format!("{host} was removed, and the result of the job is unknown");
            is_unknown.then(|| Fault::new(ErrorCode::NodeLost, message))
        };
        Some((last, self.stop_cause(last).cloned().or_else(unknown)?))
    }
}
