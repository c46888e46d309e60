//! The errors with which a wait ends. Each leads with the service and the cause. The detail `now`
//! says what runs, and `next` what to do.

use jaco_endpoints::view::{RolloutFailure, ServiceProgress};
use jaco_model::entity::{Deployment, Rollout};
use jaco_model::exit::is_for_memory;
use jaco_model::{ErrorCode, Fault, Millis, Revision};
use jaco_state::{ServiceCount, State, deployment_status};

/// Builds the error for the revision `failed`, which the current one has undone.
pub(super) fn rolled_back(state: &State, deployment: &Deployment, failed: Revision) -> Fault {
    let name = &deployment.name;
    let mut rollouts = state.rollouts.values().filter(|rollout| rollout.deployment == *name);
    let kept = state.revision(name, failed).and_then(|record| record.failure.clone());
    let cause = kept.or_else(|| rollouts.find_map(|rollout| rollout.reason.clone()));
    let service = cause.as_ref().and_then(|cause| cause.service()).unwrap_or(name.as_str());
    let mut message = headline(service, failed, cause.as_ref());
    for warning in jaco_api_core::rollback::earlier_version_warnings(state, name) {
        message += &format!("; {}", warning.message);
    }
    let fault = Fault::new(ErrorCode::RolledBack, message)
        .with("failed_revision", failed)
        .with("revision", deployment.revision)
        .with("next", state.ways_after_automatic_rollback(name));
    match cause {
        Some(cause) => with_cause(fault, &cause),
        None => fault,
    }
}

/// Adds the details about the replica that caused a rollback.
fn with_cause(fault: Fault, cause: &Fault) -> Fault {
    let fault =
        fault.with("code", cause.code).with("reason", &cause.message).with_replica_of(cause);
    match cause.detail("hint") {
        Some(remedy) if is_for_memory(&cause.details) || cause.route_ports().is_some() => {
            fault.with("hint", remedy)
        }
        _ => fault,
    }
}

/// Builds the error for a rollout that has failed and waits for a user.
pub(super) fn paused(state: &State, rollout: &Rollout) -> Fault {
    let Rollout { service, to, reason, .. } = rollout;
    let message = headline(service.as_str(), *to, reason.as_ref());
    let mut fault = Fault::new(ErrorCode::RolloutFailed, message).with_service(service);
    if let Some(reason) = reason {
        fault.details.extend(reason.details.clone());
        fault = fault.with("code", reason.code);
    }
    fault.with("next", state.ways_after_paused_rollout(&rollout.deployment))
}

fn headline(service: &str, revision: Revision, cause: Option<&Fault>) -> String {
    let reason = cause.map(|cause| format!(": {}", cause.message)).unwrap_or_default();
    format!("{service} failed in revision {revision}{reason}")
}

/// Builds the error for a wait that has passed its `limit`.
pub(super) fn timed_out(limit: Millis, waiting_for: &str, obstacle: Option<Fault>) -> Fault {
    let fault = if let Some(cause) = obstacle {
        let message = format!("{}; timed out after {limit}", cause.message);
        Fault { code: ErrorCode::WaitTimeout, message, details: cause.details }
            .with("code", cause.code)
    } else {
        let message = format!(
            "timed out after {limit} waiting for {waiting_for}; the change continues in the \
             background"
        );
        Fault::new(ErrorCode::WaitTimeout, message)
    };
    fault.with("waiting_for", waiting_for)
}

/// Builds the error of a wait on a node that applies no entries. It must not read like a failure of
/// the change, which the other nodes carry out.
pub(super) fn lost_track(stall: &Fault) -> Fault {
    let message = format!(
        "this node cannot tell the result, and the change goes on without it; see `jaco status` on \
         another node: {}",
        stall.message
    );
    Fault { message, ..stall.clone() }.with_unknown_outcome()
}

/// Adds what runs now to an error, and a next step if it has none.
pub(super) fn with_outlook(state: &State, deployment: &Deployment, error: Fault) -> Fault {
    let is_about_replicas = error.service().is_some() || error.code == ErrorCode::WaitTimeout;
    if !is_about_replicas && error.code != ErrorCode::RolledBack {
        return error;
    }
    let services = deployment_status(state, deployment).services;
    let is_started = |service: &&ServiceCount| !deployment.stopped.contains(&service.name);
    let short = services.iter().filter(is_started).filter(|service| !service.is_complete);
    let mut facts = Vec::from_iter(short.map(running_replicas));
    if error.code == ErrorCode::RolledBack {
        let current = deployment.revision;
        let restored = state.current(&deployment.name).and_then(|record| record.restored_from);
        let restored = restored.unwrap_or(current);
        let verb = if facts.is_empty() { "runs again" } else { "was restored" };
        facts.insert(0, format!("revision {restored} {verb}, as revision {current}"));
    }
    let mut error = if facts.is_empty() { error } else { error.with("now", facts.join("; ")) };
    if error.detail("hint").is_none() && error.detail("next").is_none() {
        error = error.with("next", format!("`jaco why {}` shows what is missing", deployment.name));
    }
    error
}

fn running_replicas(ServiceCount { name, wanted, running, updated, .. }: &ServiceCount) -> String {
    let counts = format!("{name} has {running}/{wanted} running");
    match running.saturating_sub(*updated) {
        0 => counts,
        earlier => format!("{counts}, {earlier} from before the change"),
    }
}

/// Marks the service that `error` blames, whose counts alone would look like a success. The
/// restored revision may lack that service.
pub(super) fn mark_service(
    services: &mut Vec<ServiceProgress>,
    error: &Fault,
    failure: RolloutFailure,
) {
    let Some(name) = error.service() else { return };
    let failure = Some(failure);
    match services.iter_mut().find(|service| service.name == name) {
        Some(service) => service.failure = failure,
        None => services.push(ServiceProgress {
            name: name.to_owned(),
            failure,
            ..ServiceProgress::default()
        }),
    }
}
