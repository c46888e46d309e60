//! Decides whether the goal of a wait is reached, held up, or out of reach.

use super::converged::{is_converged, is_service_converged};
use super::deleted::{deletion_obstacle, hindered_deletion, is_deleted};
use crate::data::restored_start::{failing_replica, is_paused_by_replaced, rollback_after_restore};
use jaco_model::entity::{InstanceState, Rollout, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_queries::placement_blocker;
use jaco_state::{
    Assessment, InjectedBug, State, Verdict, assess, count, host_of, is_injected, stopped_fault,
};
use jaco_views::WaitFor;

/// A condition on the current revision of a deployment, or on one of its services.
#[derive(Clone, Copy, Debug)]
pub struct Goal<'a> {
    pub deployment: &'a DeploymentName,
    pub service: Option<&'a ServiceName>,
    pub condition: WaitFor,
}

impl Goal<'_> {
    pub fn is_reached(&self, state: &State) -> bool {
        let Some(deployment) = state.deployments.get(self.deployment) else {
            return self.condition == WaitFor::Deleted && is_deleted(state, self.deployment);
        };
        let name = self.deployment;
        let revision = deployment.revision;
        match self.condition {
            WaitFor::Stopped => {
                self.started(state).next().is_none() && state.has_stopped(deployment, self.service)
            }
            WaitFor::Active | WaitFor::Running | WaitFor::Healthy
                if self.stopped(state).is_some()
                    || state.operation_before_revision(name).is_some() =>
            {
                false
            }
            WaitFor::Active => match self.service {
                Some(service) => is_service_converged(state, name, service.clone(), revision),
                None => is_converged(state, name, revision),
            },
            WaitFor::Healthy if is_injected(InjectedBug::AlwaysHealthy) => true,
            WaitFor::Running | WaitFor::Healthy => {
                self.started(state).all(|service| count(state, deployment, service).is_complete)
            }
            WaitFor::Completed => {
                let replicas =
                    self.services(state).flat_map(|service| self.replicas(state, service));
                let mut replicas = replicas.peekable();
                replicas.peek().is_some()
                    && replicas.all(|assessed| {
                        (assessed.state == InstanceState::Completed
                            || assessed.verdict == Verdict::Finished)
                            && assessed.is_up_to_date
                    })
            }
            WaitFor::Deleted => false,
        }
    }

    /// Returns a paused rollout of the current revision that waits for a user. A failure from before
    /// a switch of the data does not count, because the new containers are judged in its place.
    pub fn paused_rollout<'s>(&self, state: &'s State) -> Option<&'s Rollout> {
        let deployment = state.deployments.get(self.deployment)?;
        state.rollouts.values().map(AsRef::as_ref).find(|rollout: &&Rollout| {
            rollout.deployment == deployment.name
                && rollout.to == deployment.revision
                && rollout.state == RolloutState::Paused
                && !deployment.stopped.contains(&rollout.service)
                && self.service.is_none_or(|wanted| *wanted == rollout.service)
                && !is_paused_by_replaced(state, rollout)
        })
    }

    /// Returns the error of a replica that keeps the goal out of reach until a user acts.
    ///
    /// A running rollout comes first, because it may end in a rollback. An instance of the current
    /// revision that has failed for good waits only for the decision of its own rollout.
    pub fn failure(&self, state: &State) -> Option<Fault> {
        match self.condition {
            WaitFor::Deleted => return hindered_deletion(state, self.deployment),
            WaitFor::Stopped => return self.failure_of_stop(state),
            WaitFor::Active | WaitFor::Running | WaitFor::Healthy | WaitFor::Completed => {}
        }
        let revision = state.deployments.get(self.deployment).map(|deployment| deployment.revision);
        let mut failure = self.stopped(state);
        let mut is_rolling = false;
        for service in self.started(state) {
            let replicas = self.replicas(state, service);
            let failed = replicas.iter().find(|assessed| {
                let is_goal = self.condition == WaitFor::Completed
                    && assessed.state == InstanceState::Completed;
                matches!(assessed.verdict, Verdict::Failed(_)) && !is_goal
            });
            if let Some(fault) =
                replicas.iter().find_map(|assessed| locked_by_restore(state, assessed))
            {
                return Some(fault);
            }
            if self.awaits_rollout(state, service, &replicas) {
                is_rolling = true;
                continue;
            }
            let is_new = |assessed: &&Assessment<'_>| {
                assessed.instance.map(|instance| instance.revision) == revision
            };
            if let Some(failed) = failed.filter(is_new)
                && !self.rolls_back(state)
            {
                return described(state, failed, "has failed");
            }
            failure = failure.or_else(|| described(state, failed?, "has failed"));
            failure = failure
                .or_else(|| replicas.iter().find_map(|assessed| blocked_by_stop(state, assessed)));
            failure = failure
                .or_else(|| replicas.iter().find_map(|assessed| unplaceable(state, assessed)));
        }
        if is_rolling {
            return None;
        }
        failure.or_else(|| {
            let (failing, operation) = failing_replica(state, self.deployment, self.service)?;
            if operation.as_move().is_some() {
                return described(state, &failing, "keeps failing after the move");
            }
            if operation.as_upgrade().is_some() {
                return described(state, &failing, "keeps failing after the upgrade");
            }
            let fault = described(state, &failing, "keeps failing after the restore")?;
            Some(match rollback_after_restore(state, operation, &failing.replica.service) {
                Some(hint) => fault.with("hint", hint),
                None => fault,
            })
        })
    }

    /// Returns true if a rollout has failed, and its rollback is about to be proposed.
    fn rolls_back(&self, state: &State) -> bool {
        let rollout = |service: &ServiceSpec| {
            state.rollouts.get(&(self.deployment.clone(), service.name.clone()))
        };
        self.started(state)
            .filter_map(rollout)
            .any(|rollout| rollout.state == RolloutState::Aborted)
    }

    /// Returns the error for a service that was started again, or that waits only for lost work.
    fn failure_of_stop(&self, state: &State) -> Option<Fault> {
        let name = self.deployment;
        if let Some(service) = self.started(state).next() {
            let message = format!("{name}/{} was started again meanwhile", service.name);
            return Some(Fault::new(ErrorCode::Conflict, message).with("operation", "start"));
        }
        if self.services(state).any(|service| state.is_stopping(name, &service.name)) {
            return None;
        }
        let replicas = self.services(state).flat_map(|service| self.replicas(state, service));
        let mut lost = replicas.filter(|assessed| assessed.obstacle().is_some());
        let Some(first) = lost.next() else {
            let mut services = self.services(state);
            return services.find_map(|service| state.unconfirmed_stop(name, &service.name));
        };
        let mut fault = described(state, &first, "may still run")?;
        let others: Vec<&str> = lost.map(|assessed| assessed.replica.id.as_str()).collect();
        if !others.is_empty() {
            fault.message = format!("{}; so may {}", fault.message, others.join(", "));
        }
        Some(fault.with("hint", "a replica stops when its node and Docker are back"))
    }

    /// Returns the error for a goal that has nothing left to run, because of a stop.
    fn stopped(&self, state: &State) -> Option<Fault> {
        let deployment = state.deployments.get(self.deployment)?;
        let is_stopped = match self.service {
            Some(service) => deployment.stopped.contains(service),
            None => state.is_stopped_entirely(deployment),
        };
        is_stopped.then(|| stopped_fault(self.deployment, self.service))
    }

    /// Returns the goal's services that are not stopped.
    fn started<'s>(&self, state: &'s State) -> impl Iterator<Item = &'s ServiceSpec> {
        self.services(state)
            .filter(move |service| !state.is_stopped(self.deployment, &service.name))
    }

    /// Returns the error of the first replica that is held up, or of a deletion that is.
    pub fn obstacle(&self, state: &State) -> Option<Fault> {
        if self.condition == WaitFor::Deleted {
            return deletion_obstacle(state, self.deployment);
        }
        let mut replicas = self.services(state).flat_map(|service| self.replicas(state, service));
        replicas.find_map(|assessed| described(state, &assessed, "is stuck"))
    }

    /// Returns the services that the goal is about, sorted by name.
    pub fn services<'s>(&self, state: &'s State) -> impl Iterator<Item = &'s ServiceSpec> {
        let all = state
            .current(self.deployment)
            .into_iter()
            .flat_map(|record| record.spec.services.values());
        all.filter(|service| self.service.is_none_or(|wanted| *wanted == service.name))
    }

    /// Assesses the replicas of a service.
    pub fn replicas<'s>(&self, state: &'s State, service: &ServiceSpec) -> Vec<Assessment<'s>> {
        let slots = state.replicas_of(&(self.deployment.clone(), service.name.clone()));
        slots.map(|replica| assess(state, replica)).collect()
    }

    /// Returns true if the service's rollout can still get further, or has yet to judge a failure.
    fn awaits_rollout(
        &self,
        state: &State,
        service: &ServiceSpec,
        replicas: &[Assessment<'_>],
    ) -> bool {
        let revision = state.deployments.get(self.deployment).map(|deployment| deployment.revision);
        let rollout = state.rollouts.get(&(self.deployment.clone(), service.name.clone()));
        let Some(rollout) = rollout.filter(|rollout| Some(rollout.to) == revision) else {
            return true;
        };
        let has_failed = |assessed: &Assessment<'_>| {
            assessed.instance.is_some() && matches!(assessed.verdict, Verdict::Failed(_))
        };
        let is_busy =
            |assessed: &Assessment<'_>| !assessed.is_done() && assessed.obstacle().is_none();
        match rollout.state {
            RolloutState::Completed | RolloutState::Paused => false,
            RolloutState::Aborted => true,
            RolloutState::InProgress => {
                let is_judging = rollout.failures == 0 && replicas.iter().any(has_failed);
                let is_stuck = replicas.iter().any(|assessed| assessed.obstacle().is_some());
                // An outdated replica waits for its dependencies' rollouts without a stored reason.
                let is_moving = replicas.iter().any(is_busy) && service.depends_on.is_empty();
                is_judging || (is_moving && !is_stuck)
            }
        }
    }
}

/// Returns the error for a replica that waits for a stopped service, directly or through others.
fn blocked_by_stop(state: &State, assessed: &Assessment<'_>) -> Option<Fault> {
    assessed.obstacle()?.stopped_service()?;
    Some(Fault { code: ErrorCode::Stopped, ..described(state, assessed, "is stuck")? })
}

/// Returns the error for a replica that gets no node until a user resumes the cluster or opens one.
fn unplaceable(state: &State, assessed: &Assessment<'_>) -> Option<Fault> {
    let blocker = placement_blocker(state, &assessed.replica.deployment, assessed.obstacle()?)?;
    Some(described(state, assessed, "is stuck")?.with("hint", blocker.detail("hint")?))
}

/// Returns the error of a replica whose first restore has failed.
fn locked_by_restore(state: &State, assessed: &Assessment<'_>) -> Option<Fault> {
    assessed.obstacle().filter(|fault| fault.code == ErrorCode::RestoreFailed)?;
    described(state, assessed, "cannot start")
}

/// Returns a replica's obstacle, with the replica and its place added.
fn described(state: &State, assessed: &Assessment<'_>, predicate: &str) -> Option<Fault> {
    let cause = assessed.obstacle()?;
    let replica = assessed.replica;
    let message = format!("{} {predicate}: {}", replica.id, cause.message);
    let mut fault = Fault { message, ..cause.clone() }
        .with_service(&replica.service)
        .with("replica", &replica.id);
    if let Some(instance) = assessed.instance
        && !assessed.verdict.is_available()
    {
        fault = fault.with_instance(&instance.id).with_host(host_of(state, &instance.node));
        fault.details.extend(
            instance.status.exit_code.map(|code| ("exit_code".to_owned(), code.to_string())),
        );
    }
    let hint = match (&assessed.verdict, assessed.instance) {
        (Verdict::Failed(_), Some(_)) => format!("`jaco restart {}` starts it again", replica.id),
        _ => format!("`jaco why {}` has the details", replica.id),
    };
    fault.details.entry("hint".to_owned()).or_insert(hint);
    Some(fault)
}
