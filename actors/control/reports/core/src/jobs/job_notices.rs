//! Warnings about rollbacks and work that ends, for the output of `apply` and `rollback`.

use jaco_model::entity::{Desired, Instance, InstanceState, RevisionRecord, RevisionStatus};
use jaco_model::spec::{RestartCondition, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName};
use jaco_queries::{
    closed_routes, kept_access_warnings, maintenance_warnings, rollback_guard_warnings,
};
use jaco_state::State;
use jaco_views::{Exemption, Warning};

/// Returns the warnings of the current revision if it is a rollback: the routes that it opens
/// or closes, the jobs and the data that it does not undo, and the jobs that it ran without success.
/// They name another deployment only if it `is_visible`.
pub fn rollback_warnings(
    state: &State,
    name: &DeploymentName,
    is_visible: &dyn Fn(&DeploymentName) -> bool,
) -> Vec<Warning> {
    let current = state.current(name).filter(|record| record.restored_from.is_some());
    let Some(current) = current else { return Vec::new() };
    let mut warnings = rollback_route_warnings(state, name, is_visible);
    if current.is_undo() {
        return warnings;
    }
    let undone = undone_revision(state, name);
    for (record, job) in
        undone.iter().flat_map(|record| record.spec.services.values().map(move |job| (record, job)))
    {
        let service = &job.name;
        let number = record.number;
        let restored = current.hashes.get(service);
        let is_left_out = restored.is_none() || current.skipped_jobs.contains(service);
        if is_left_out
            && restored != record.hashes.get(service)
            && record.spec.job(job).is_some()
            && !job.is_scheduled()
            && !is_skipped_by_restore(state, record, service)
        {
            let message = format!(
                "the rollback does not undo job {service}: any effects from revision {number} stay"
            );
            warnings.push(Fault::new(ErrorCode::RunSkipped, message).with_service(service));
        }
    }
    warnings.extend(
        current.spec.services.keys().filter_map(|service| failed_job(state, name, service)),
    );
    // The error of an automatic rollback names the command.
    if undone.is_some_and(|record| record.status != RevisionStatus::RolledBack)
        && let Some(command) = state.undo_command_after_rollback(name)
    {
        warnings.push(data_stays(&command));
    }
    warnings
}

/// Returns those of [`rollback_warnings`] that are about routes.
pub fn rollback_route_warnings(
    state: &State,
    name: &DeploymentName,
    is_visible: &dyn Fn(&DeploymentName) -> bool,
) -> Vec<Warning> {
    let Some(current) = state.current(name) else { return Vec::new() };
    let mut warnings = kept_access_warnings(state, current);
    if let Some(undone) = undone_revision(state, name) {
        warnings.extend(rollback_guard_warnings(state, &undone.spec, &current.spec));
        warnings.extend(maintenance_warnings(&undone.spec, &current.spec));
        warnings.extend(closed_routes(state, &undone.spec, Some(&current.spec), is_visible));
    }
    warnings
}

fn undone_revision<'a>(state: &'a State, name: &DeploymentName) -> Option<&'a RevisionRecord> {
    state.revision(name, state.deployments.get(name)?.previous?).map(|record| &**record)
}

fn data_stays(undo_command: &str) -> Warning {
    let message = "the rollback leaves the data as it is, and later code may have changed that";
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("reason", "data_stays")
        .with("hint", format!("`{undo_command}` takes the data back too"))
}

/// Returns the reason for a job that counts as done only because it is waived.
pub fn waiver_of(state: &State, name: &DeploymentName, service: &ServiceName) -> Option<Exemption> {
    if state.failed_rollback_of(name, service).is_some() {
        return Some(Exemption::FailedInRollback);
    }
    if is_skipped_by_restore(state, state.current(name)?, service) {
        return Some(Exemption::SkippedByRestore);
    }
    state.is_waived(name, service).then_some(Exemption::SkippedByRollback)
}

/// Returns true for a skipped job of a deployment that was restored, unless a rollback up to
/// that revision has skipped it.
fn is_skipped_by_restore(state: &State, record: &RevisionRecord, service: &ServiceName) -> bool {
    let name = &record.spec.name;
    let earlier = (1..=record.number.0).rev().map_while(|at| state.revision(name, Revision(at)));
    let mut skipping = earlier.take_while(|other| other.skipped_jobs.contains(service));
    record.skipped_jobs.contains(service)
        && skipping.all(|other| other.restored_from.is_none())
        && state.data_groups.values().any(|group| group.key.deployment == *name && group.epoch > 0)
}

fn failed_job(state: &State, name: &DeploymentName, service: &ServiceName) -> Option<Warning> {
    state.failed_rollback_of(name, service)?;
    let slots = state.replicas_of(&(name.clone(), service.clone()));
    let mut instances = slots.filter_map(|replica| state.newest_instance(replica));
    let failed = instances.find(|instance| instance.status.state != InstanceState::Completed)?;
    let mut earlier =
        failed.status.history.iter().rev().filter_map(|attempt| attempt.fault.as_ref());
    let cause = failed.status.fault.as_ref().or_else(|| earlier.next());
    let (code, cause) = cause
        .map_or((ErrorCode::ContainerExited, "it exited"), |fault| (fault.code, &fault.message));
    let message =
        format!("job {service} failed in the rollback, which went on without it: {cause}");
    let hint = format!("`jaco job logs {name}/{service}` shows its output");
    Some(Fault::new(code, message).with_service(service).with("hint", hint))
}

/// Returns a notice for each service that looks like a job but is none: it is never restarted,
/// still runs, and listens nowhere.
pub fn unawaited_notices(state: &State, name: &DeploymentName) -> Vec<Warning> {
    let Some(current) = state.current(name) else { return Vec::new() };
    let is_at_work = |instance: &Instance| {
        instance.desired == Desired::Run
            && instance.status.state.has_process()
            && !state.is_server(instance)
    };
    let is_unawaited = |service: &&ServiceSpec| {
        let mut instances = state.instances_of_service(&(name.clone(), service.name.clone()));
        service.restart.condition == RestartCondition::None
            && current.spec.job(service).is_none()
            && instances.any(|instance| is_at_work(instance))
    };
    let notice = |ServiceSpec { name, .. }: &ServiceSpec| {
        let message = format!(
            "{name} is still running, and its end is not awaited; `deploy: {{mode: \
             replicated-job}}` makes it a job"
        );
        Fault::new(ErrorCode::ValidationFailed, message).with_service(name)
    };
    current.spec.services.values().filter(is_unawaited).map(notice).collect()
}
