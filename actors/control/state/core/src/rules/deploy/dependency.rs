//! Evaluates `depends_on` conditions across the cluster.

use super::eligible::wanted_count;
use super::instances::{is_up_to_date, shown_state, target_hash};
use crate::State;
use jaco_model::entity::{Desired, Instance, InstanceState, Replica};
use jaco_model::spec::{Condition, Dependency};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use std::sync::Arc;

/// Checks a dependency. The `depends_on_unmet` error names the service, the condition and the
/// current state.
///
/// A service with no replicas meets no condition. A completed replica counts as started. A job that
/// a rollback has waived meets all.
pub fn dependency_met(
    state: &State,
    deployment: &DeploymentName,
    dependency: &Dependency,
) -> Result<(), Fault> {
    let spec = state.current(deployment).and_then(|r| r.spec.services.get(&dependency.service));
    let (Some(deployment), Some(spec)) = (state.deployments.get(deployment), spec) else {
        return if dependency.required { Err(unmet(dependency, "absent")) } else { Ok(()) };
    };
    let wanted = wanted_count(state, deployment, spec);
    if state.is_waived(&deployment.name, &spec.name) {
        return Ok(());
    }
    let key = (deployment.name.clone(), spec.name.clone());
    let instances = state.instances_of_service(&key);
    let instances: Vec<_> = instances.filter(|i| i.desired == Desired::Run).collect();
    let states: Vec<_> = instances.iter().map(|i| shown_state(state, i)).collect();
    let is_stopped = deployment.stopped.contains(&spec.name);
    let holds = match dependency.condition {
        // Its instances are about to end.
        Condition::ServiceStarted if is_stopped => states.contains(&InstanceState::Completed),
        Condition::ServiceHealthy if is_stopped => false,
        Condition::ServiceStarted => states.iter().copied().any(has_started),
        Condition::ServiceHealthy => states.iter().copied().any(InstanceState::is_ready),
        Condition::ServiceCompletedSuccessfully => {
            instances.iter().filter(|instance| has_succeeded(state, instance)).count()
                >= wanted.max(1) as usize
        }
    };
    let failed = |instance: &&Arc<Instance>| instance.status.state == InstanceState::Failed;
    let is_interrupted =
        !holds && state.replicas_of(&key).any(|replica| state.interruption(replica).is_some());
    let all_failed = (!instances.is_empty() || is_interrupted) && instances.iter().all(failed);
    // An optional dependency is awaited too, until all of its instances have failed or it is stopped.
    if holds || ((all_failed || is_stopped) && !dependency.required) {
        return Ok(());
    }
    if is_stopped {
        return Err(unmet(dependency, InstanceState::Stopped.as_str()));
    }
    let best = states.into_iter().min_by_key(|state| rank(*state));
    let best = if is_interrupted { Some(InstanceState::Failed) } else { best };
    Err(unmet(dependency, best.unwrap_or(InstanceState::Pending).as_str()))
}

/// Returns true if the instance has completed with the current spec, and is no job that is due to
/// run again.
fn has_succeeded(state: &State, instance: &Instance) -> bool {
    let target = target_hash(state, &instance.deployment, &instance.service);
    let is_due = |replica: &Arc<Replica>| {
        !is_up_to_date(state, replica, instance) && state.job_of(instance).is_some()
    };
    instance.status.state == InstanceState::Completed
        && target == Some(&instance.spec_hash)
        && !state.replicas.get(&instance.id.replica).is_some_and(is_due)
}

fn has_started(state: InstanceState) -> bool {
    matches!(state, InstanceState::Running | InstanceState::Degraded | InstanceState::Completed)
}

/// Ranks states by their distance from ready. The closest one is reported.
fn rank(state: InstanceState) -> u8 {
    match state {
        InstanceState::Running | InstanceState::Completed => 0,
        InstanceState::Degraded | InstanceState::Updating => 1,
        InstanceState::Starting => 2,
        InstanceState::Pulling => 3,
        InstanceState::Pending => 4,
        InstanceState::Draining | InstanceState::Lost => 5,
        InstanceState::Failed | InstanceState::Stopped => 6,
    }
}

fn unmet(dependency: &Dependency, state: &str) -> Fault {
    let service = &dependency.service;
    let (condition, goal) = match dependency.condition {
        Condition::ServiceStarted => ("service_started", "to start"),
        Condition::ServiceHealthy => ("service_healthy", "to be healthy"),
        Condition::ServiceCompletedSuccessfully => {
            ("service_completed_successfully", "to complete")
        }
    };
    Fault::new(ErrorCode::DependsOnUnmet, format!("waits for \"{service}\" {goal} ({state})"))
        .with_dependency(service)
        .with_condition(condition)
        .with_dependency_state(state)
}
