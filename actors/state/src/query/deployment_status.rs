//! Computes the status of a deployment.

use super::instances::{
    is_running_or_completed, is_up_to_date, shown_fault, shown_instance, shown_state,
};
use super::wanted_count;
use crate::State;
use jaco_model::entity::{Deployment, Instance, InstanceState, Replica, Rollout, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, Fault, ServiceName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Overall status of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentStatus {
    /// A replica cannot be placed or has not started yet.
    Pending,
    /// All desired replicas are running or have completed.
    Active,
    /// A new revision is replacing the old one.
    Updating,
    /// Serving with fewer replicas than desired.
    Degraded,
    /// A rollout failed and waits for an operator.
    Paused,
    Deleting,
}

impl DeploymentStatus {
    /// Returns the name used in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            DeploymentStatus::Pending => "pending",
            DeploymentStatus::Active => "active",
            DeploymentStatus::Updating => "updating",
            DeploymentStatus::Degraded => "degraded",
            DeploymentStatus::Paused => "paused",
            DeploymentStatus::Deleting => "deleting",
        }
    }
}

/// Status of a deployment with its replica counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentStatusSummary {
    pub status: DeploymentStatus,
    /// The cause of a status other than `active`: `reason` (a code), `message`, and `service` or
    /// `replica`.
    pub details: BTreeMap<String, String>,
    /// Desired replicas of all services.
    pub wanted: u32,
    /// Running or completed replicas of all services in the current revision.
    pub running: u32,
    /// The services of the current revision, by name.
    pub services: Vec<ServiceCount>,
}

/// Replica counts of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceCount {
    pub name: ServiceName,
    pub wanted: u32,
    /// Running or completed replicas.
    pub running: u32,
    /// The part of `running` that is up to date.
    pub updated: u32,
    /// Failed replicas that are not restarted automatically.
    pub failed: u32,
}

pub fn deployment_status(state: &State, deployment: &Deployment) -> DeploymentStatusSummary {
    let specs = state.current(&deployment.name).into_iter().flat_map(|r| r.spec.services.values());
    let services: Vec<ServiceCount> = specs.map(|spec| count(state, deployment, spec)).collect();
    let (status, details) = classify(state, deployment, &services);
    let sum =
        |number: fn(&ServiceCount) -> u32| services.iter().map(number).fold(0, u32::saturating_add);
    let (wanted, running) = (sum(|service| service.wanted), sum(|service| service.running));
    DeploymentStatusSummary { status, details, wanted, running, services }
}

/// Returns the failure details of the current revision or, after a rollback, of the previous one.
pub fn last_failure(state: &State, name: &DeploymentName) -> BTreeMap<String, String> {
    let current = state.current(name);
    let is_rollback = current.is_some_and(|record| record.restored_from.is_some());
    let undone = state
        .deployments
        .get(name)
        .and_then(|it| state.revision(name, it.previous?))
        .filter(|_| is_rollback);
    let failed = current.into_iter().chain(undone).find(|record| record.failure.is_some());
    failed.map(|record| record.failure_details()).unwrap_or_default()
}

fn count(state: &State, deployment: &Deployment, spec: &ServiceSpec) -> ServiceCount {
    let wanted = wanted_count(state, deployment, spec);
    let name = spec.name.clone();
    let mut count = ServiceCount { name, wanted, running: 0, updated: 0, failed: 0 };
    for replica in slots(state, deployment, &spec.name) {
        let Some(instance) = shown_instance(state, replica) else { continue };
        if serves(state, instance) {
            count.running += 1;
            count.updated += u32::from(is_up_to_date(state, replica, instance));
        }
        count.failed += u32::from(instance.status.state == InstanceState::Failed);
    }
    count
}

fn slots<'a>(
    state: &'a State,
    deployment: &Deployment,
    service: &ServiceName,
) -> impl Iterator<Item = &'a Arc<Replica>> + use<'a> {
    state.replicas_of(&(deployment.name.clone(), service.clone()))
}

/// Returns the status and its details. Rollouts to earlier revisions are ignored.
fn classify(
    state: &State,
    deployment: &Deployment,
    services: &[ServiceCount],
) -> (DeploymentStatus, BTreeMap<String, String>) {
    if deployment.deleting.is_some() {
        return (DeploymentStatus::Deleting, BTreeMap::new());
    }
    let key = |service: &ServiceCount| (deployment.name.clone(), service.name.clone());
    let rollouts = services.iter().filter_map(|service| state.rollouts.get(&key(service)));
    let rollouts: Vec<&Arc<Rollout>> = rollouts.filter(|r| r.to == deployment.revision).collect();
    if let Some(paused) = rollouts.iter().find(|r| r.state == RolloutState::Paused) {
        let details =
            paused.reason.as_ref().map(|fault| details(fault, "service", &paused.service));
        return (DeploymentStatus::Paused, details.unwrap_or_default());
    }
    let in_progress: Vec<_> =
        rollouts.iter().filter(|r| r.state == RolloutState::InProgress).collect();
    // Right after an apply there is no rollout yet, but replicas are already outdated.
    let outdated = services.iter().any(|service| service.updated < service.running);
    if outdated || in_progress.iter().any(|rollout| rollout.from.is_some()) {
        return (DeploymentStatus::Updating, BTreeMap::new());
    }
    let missing = || services.iter().filter(|service| service.running < service.wanted);
    if missing().next().is_none() {
        return (DeploymentStatus::Active, BTreeMap::new());
    }
    let reason = missing().find_map(|service| reason(state, deployment, &service.name));
    let serves_nothing = missing().any(|service| service.running == 0);
    // A deployment in its first rollout is pending, not degraded: it was never complete.
    let status = match in_progress.is_empty() && !serves_nothing {
        true => DeploymentStatus::Degraded,
        false => DeploymentStatus::Pending,
    };
    (status, reason.unwrap_or_default())
}

/// Returns true if the instance is running or completed, and is not lost.
fn serves(state: &State, instance: &Instance) -> bool {
    is_running_or_completed(instance) && shown_state(state, instance) != InstanceState::Lost
}

/// Returns the error of the first replica that is not serving and has one.
fn reason(
    state: &State,
    deployment: &Deployment,
    service: &ServiceName,
) -> Option<BTreeMap<String, String>> {
    slots(state, deployment, service).find_map(|replica| {
        let shown = shown_instance(state, replica);
        if shown.is_some_and(|instance| serves(state, instance)) {
            return None;
        }
        let fault = shown.and_then(|instance| shown_fault(state, instance));
        let fault = fault.or_else(|| replica.waiting.clone())?;
        Some(details(&fault, "replica", &replica.id))
    })
}

fn details(fault: &Fault, kind: &str, name: impl std::fmt::Display) -> BTreeMap<String, String> {
    let pairs = [
        ("reason", fault.code.to_string()),
        ("message", fault.message.clone()),
        (kind, name.to_string()),
    ];
    pairs.map(|(key, value)| (key.to_owned(), value)).into()
}
