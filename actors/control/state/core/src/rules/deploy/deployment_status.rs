//! Computes the status of a deployment, and defines "active".
//!
//! A deployment is active if every service that is not stopped has what its spec asks for
//! ([`ServiceCount::is_complete`]), and no update is under way or paused. A replica that a user must
//! mend therefore rules it out. The result of a scheduled run or of a backup does not: it is a
//! problem of its own.

use super::assessment::{Assessment, Verdict, assess};
use super::converged::is_left_over;
use super::eligible::wanted_count;
use crate::State;
use jaco_model::entity::{
    Deployment, Desired, InstanceState, NodeStatus, RevisionRecord, RevisionStatus, Rollout,
    RolloutState,
};
use jaco_model::spec::{ServiceMode, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName, level};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Overall status of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentStatus {
    /// A replica cannot be placed or has not started yet.
    Pending,
    /// Every service that is not stopped is complete.
    Active,
    /// A new revision is replacing the old one.
    Updating,
    /// Has lost a replica, or serves with fewer replicas than desired.
    Degraded,
    /// A rollout failed and waits for an operator.
    Paused,
    /// `jaco stop` has yet to end some containers, or their node is down.
    Stopping,
    /// Runs nothing, because of `jaco stop`.
    Stopped,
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
            DeploymentStatus::Stopping => "stopping",
            DeploymentStatus::Stopped => "stopped",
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
    /// True if the desired replicas are available and up to date, and no other one that should run
    /// is off. A surplus replica does not make up for one that is.
    pub is_complete: bool,
}

pub fn deployment_status(state: &State, deployment: &Deployment) -> DeploymentStatusSummary {
    let specs = state.current(&deployment.name).into_iter().flat_map(|r| r.spec.services.values());
    let services: Vec<ServiceCount> = specs.map(|spec| count(state, deployment, spec)).collect();
    let (status, details) = match deployment.deleting {
        Some(_) => (DeploymentStatus::Deleting, BTreeMap::new()),
        None if state.is_stopped_entirely(deployment) => classify_stopped(state, deployment),
        None => classify(state, deployment, &services),
    };
    let sum =
        |number: fn(&ServiceCount) -> u32| services.iter().map(number).fold(0, u32::saturating_add);
    let wanted = sum(|service| service.wanted);
    let running = sum(|service| service.running);
    DeploymentStatusSummary { status, details, wanted, running, services }
}

impl State {
    /// Returns the revision that an automatic rollback has undone, until a user next applies or
    /// changes the deployment.
    pub fn unacknowledged_rollback(&self, deployment: &Deployment) -> Option<&RevisionRecord> {
        let current = self.current(&deployment.name)?;
        let undone = self.revision(&deployment.name, deployment.previous?)?;
        let is_untouched = deployment.updated_at <= current.applied_at;
        (undone.status == RevisionStatus::RolledBack && is_untouched).then_some(undone)
    }

    /// Returns the revision that a rollback without a target restores.
    pub(crate) fn revision_before(&self, name: &DeploymentName) -> Option<&RevisionRecord> {
        self.newest_other_revision(name, |_| true)
    }

    /// Returns the newest earlier revision that is wanted, was not rolled back and would change the
    /// current one.
    fn newest_other_revision(
        &self,
        name: &DeploymentName,
        is_wanted: impl Fn(&RevisionRecord) -> bool,
    ) -> Option<&RevisionRecord> {
        let current = self.current(name)?;
        let earlier = (name.clone(), Revision(0))..(name.clone(), current.number);
        // The revision that the current one has restored may differ by the access rules that were kept.
        let is_restored = |record: &RevisionRecord| {
            self.feature_level() >= level::STRICT_ROLLBACKS
                && current.restored_from == Some(record.number)
        };
        let is_other = |record: &&RevisionRecord| {
            is_wanted(record)
                && record.status != RevisionStatus::RolledBack
                && !is_restored(record)
                && (&self.with_rotated_secrets(record), &record.images, &record.documents)
                    != (&current.spec, &current.images, &current.documents)
        };
        let records = self.revisions.range(earlier).map(|(_, record)| record.as_ref());
        records.rev().find(is_other)
    }

    /// Returns the advice for a paused rollout. Its rollback names a revision that has not failed,
    /// because after two failures in a row, one without a target would restore the first of them.
    pub fn ways_after_paused_rollout(&self, name: &DeploymentName) -> String {
        let apply = "correct the cause and apply again";
        let Some(target) = self.newest_other_revision(name, |record| record.failure.is_none())
        else {
            return apply.to_owned();
        };
        let rollback = format!("jaco rollback {name} --to {}", target.number);
        let changed_in = self.deployments.get(name).and_then(|own| own.data_changed_in);
        if changed_in.is_some_and(|changed_in| target.number < changed_in) {
            return format!(
                "{apply}, which keeps the upgraded data; `{rollback} --restore-data` takes it back"
            );
        }
        self.with_undo_of_failure(name, &format!("{apply}, or run `{rollback}`"))
    }
}

pub fn count(state: &State, deployment: &Deployment, spec: &ServiceSpec) -> ServiceCount {
    let wanted = wanted_count(state, deployment, spec);
    let name = spec.name.clone();
    let mut count =
        ServiceCount { name, wanted, running: 0, updated: 0, failed: 0, is_complete: true };
    // A finished one-shot would make a stopped deployment look as if a part of it ran.
    let is_stopped = deployment.stopped.contains(&spec.name);
    // A global job is not wanted on a node that is down, so its earlier run there is no update due.
    let is_left_out = |assessed: &Assessment<'_>| {
        let node = assessed.instance.and_then(|instance| state.nodes.get(&instance.node));
        spec.mode == ServiceMode::Global
            && node.is_some_and(|node| node.status == NodeStatus::Down)
            && !assessed.is_up_to_date
    };
    let counts = |assessed: &Assessment<'_>| {
        assessed.verdict != Verdict::Finished || !(is_stopped || is_left_out(assessed))
    };
    for replica in assessed(state, deployment, &spec.name).filter(counts) {
        count.running += u32::from(replica.verdict.is_available());
        count.updated += u32::from(replica.is_done());
        count.failed += u32::from(matches!(replica.verdict, Verdict::Failed(_)));
        count.is_complete &= !is_off(state, &replica);
    }
    count.is_complete &= count.updated >= wanted;
    count
}

/// Returns true for a replica that should run, is known not to, and has not finished either.
fn is_off(state: &State, assessed: &Assessment<'_>) -> bool {
    assessed
        .instance
        .is_some_and(|instance| instance.desired == Desired::Run && !is_left_over(state, instance))
        && assessed.state != InstanceState::Lost
        && !assessed.verdict.is_available()
}

fn assessed<'a>(
    state: &'a State,
    deployment: &Deployment,
    service: &ServiceName,
) -> impl Iterator<Item = Assessment<'a>> + use<'a> {
    let slots = state.replicas_of(&(deployment.name.clone(), service.clone()));
    slots.map(move |replica| assess(state, replica))
}

/// Returns the status of a stopped deployment. The details name a replica or run that may still run.
fn classify_stopped(
    state: &State,
    deployment: &Deployment,
) -> (DeploymentStatus, BTreeMap<String, String>) {
    if state.has_stopped(deployment, None) {
        return (DeploymentStatus::Stopped, BTreeMap::new());
    }
    let name = &deployment.name;
    let stopped = || deployment.stopped.iter();
    if stopped().any(|service| state.is_stopping(name, service)) {
        return (DeploymentStatus::Stopping, BTreeMap::new());
    }
    let lost_replica = stopped()
        .flat_map(|service| assessed(state, deployment, service))
        .find_map(|assessed| Some(details(assessed.obstacle()?, "replica", &assessed.replica.id)));
    let lost_run = stopped().find_map(|service| {
        Some(details(&state.unconfirmed_stop(name, service)?, "service", service))
    });
    (DeploymentStatus::Stopping, lost_replica.or(lost_run).unwrap_or_default())
}

/// Returns the status and its details. Stopped services and rollouts to earlier revisions are
/// ignored.
fn classify(
    state: &State,
    deployment: &Deployment,
    services: &[ServiceCount],
) -> (DeploymentStatus, BTreeMap<String, String>) {
    let services: Vec<_> =
        services.iter().filter(|service| !deployment.stopped.contains(&service.name)).collect();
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
    let is_updating = outdated || in_progress.iter().any(|rollout| rollout.from.is_some());
    let missing = || services.iter().filter(|service| !service.is_complete);
    if !is_updating && missing().next().is_none() {
        return match upgrade_details(state, deployment) {
            Some(details) => (DeploymentStatus::Updating, details),
            None => (DeploymentStatus::Active, BTreeMap::new()),
        };
    }
    let concerned = services.iter().filter(|service| is_updating || !service.is_complete);
    let replicas: Vec<_> =
        concerned.flat_map(|service| assessed(state, deployment, &service.name)).collect();
    // A deployment in its first rollout is pending until it loses a replica: it was never complete.
    let is_starting = !in_progress.is_empty() || missing().any(|service| service.running == 0);
    let has_lost_replica = replicas.iter().any(|replica| has_dropped_out(state, replica));
    let status = if is_updating {
        DeploymentStatus::Updating
    } else if is_starting && !has_lost_replica {
        DeploymentStatus::Pending
    } else {
        DeploymentStatus::Degraded
    };
    (status, reason(&replicas).unwrap_or_default())
}

/// Tells of an upgrade of data that is being prepared, while all services still run.
fn upgrade_details(state: &State, deployment: &Deployment) -> Option<BTreeMap<String, String>> {
    let upgrade = &state.operation_before_revision(&deployment.name)?.as_upgrade()?.upgrade;
    let message = format!("it will stop for the upgrade of its data to PostgreSQL {}", upgrade.to);
    let pairs = [
        ("reason", "upgrading".to_owned()),
        ("message", message),
        ("service", upgrade.service.to_string()),
    ];
    Some(pairs.map(|(key, value)| (key.to_owned(), value)).into())
}

/// Returns true if the replica is unavailable although it has served, or was lost with its node.
fn has_dropped_out(state: &State, assessed: &Assessment<'_>) -> bool {
    let replica = assessed.replica;
    let mut instances = state.instances_of(&replica.id).map(AsRef::as_ref).chain(&replica.past);
    let has_served = instances
        .any(|instance| instance.status.was_ready() || instance.status.last_health_at.is_some());
    let is_down = match state.job(&replica.deployment, &replica.service) {
        Some(_) => assessed.verdict.obstacle().is_some(),
        None => !assessed.verdict.is_available(),
    };
    is_down && (has_served || assessed.state == InstanceState::Lost)
}

/// Returns the most telling reason: an obstacle before a wait, and a cause before its dependents.
fn reason(replicas: &[Assessment<'_>]) -> Option<BTreeMap<String, String>> {
    let obstacles =
        replicas.iter().filter_map(|assessed| Some((assessed.obstacle()?, assessed.replica)));
    let waits = || {
        replicas.iter().find_map(|assessed| Some((assessed.verdict.reason()?, assessed.replica)))
    };
    let cause = obstacles.min_by_key(|(fault, _)| fault.code == ErrorCode::DependsOnUnmet);
    cause.or_else(waits).map(|(fault, replica)| details(fault, "replica", &replica.id))
}

fn details(fault: &Fault, kind: &str, name: impl std::fmt::Display) -> BTreeMap<String, String> {
    let pairs = [
        ("reason", fault.code.to_string()),
        ("message", fault.message.clone()),
        (kind, name.to_string()),
    ];
    pairs.map(|(key, value)| (key.to_owned(), value)).into()
}
