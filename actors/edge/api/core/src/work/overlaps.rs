//! Tells of the workers that run twice for a moment in an update, a rollback or a restart.
//!
//! A server needs that overlap. A worker has no visitors, and one that is a scheduler may then run
//! a task twice.
//!
//! Tested by `tests/previews/overlaps.rs`.

use crate::backups::state_after;
use crate::facts::Facts;
use jaco_endpoints::view::Warning;
use jaco_model::command::ApplyDeployment;
use jaco_model::database::Database;
use jaco_model::entity::{Desired, Instance, RevisionRecord};
use jaco_model::spec::{DeploymentSpec, ServiceSpec, UpdateOrder, UpdatePolicy};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, prose};
use jaco_queries::routed_ports;
use jaco_state::{State, is_up_to_date, shown_state};

/// Returns one notice for all workers that the apply replaces start-first by default.
pub(crate) fn notice(facts: &Facts, command: &ApplyDeployment) -> Option<Warning> {
    let workers = workers(&facts.state, &command.spec, |service| is_default(&service.update));
    if workers.is_empty() {
        return None;
    }
    notice_for(workers, &state_after(facts, command).ok()?, "version", "update")
}

/// Like [`notice`], for the rollback that restores `spec`.
pub(crate) fn rollback_notice(
    before: &State,
    after: &State,
    spec: &DeploymentSpec,
) -> Option<Warning> {
    // A user who accepts the overlap in an update accepts it in a rollback.
    let is_unasked = |service: &ServiceSpec| {
        is_default(&service.rollback)
            && (is_default(&service.update) || service.update.order == UpdateOrder::StopFirst)
    };
    notice_for(workers(before, spec, is_unasked), after, "version", "rollback")
}

/// Returns one notice for all workers that a restart replaces start-first by default.
pub fn restart_overlap_notice(
    before: &State,
    after: &State,
    deployment: &DeploymentName,
) -> Option<Warning> {
    let spec = &before.current(deployment)?.spec;
    let mut workers = workers(before, spec, |service| is_default(&service.update));
    workers.retain(|worker| {
        let nonce_in = |state: &State| Some(state.replicas.get(&worker.id.replica)?.restart_nonce);
        nonce_in(before) != nonce_in(after)
    });
    notice_for(workers, after, "container", "restart")
}

fn notice_for(
    mut workers: Vec<&Instance>,
    after: &State,
    replaced: &str,
    change: &str,
) -> Option<Warning> {
    workers.retain(|worker| is_replaced_start_first(after, worker));
    if workers.is_empty() {
        return None;
    }
    let message = format!(
        "the old and the new {replaced} of {} may run at the same time in this {change}, so a \
         scheduled task may run twice; `order: stop-first` in deploy.update_config and \
         deploy.rollback_config prevents that, with a pause between them, and `order: start-first` \
         accepts it",
        prose::list(workers.iter().map(|worker| &worker.service))
    );
    Some(Fault::new(ErrorCode::ValidationFailed, message).marked_as_notice())
}

fn is_default(policy: &UpdatePolicy) -> bool {
    policy.order == UpdateOrder::StartFirst && !policy.order_explicit
}

fn workers<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    is_wanted: impl Fn(&ServiceSpec) -> bool,
) -> Vec<&'a Instance> {
    let services = spec.services.values().filter(|service| is_wanted(service));
    services.filter_map(|service| running_worker(state, spec, service)).collect()
}

/// Returns the only instance of a service that has no sign of being a server.
fn running_worker<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<&'a Instance> {
    let deployment = state.deployments.get(&spec.name)?;
    let key = (spec.name.clone(), service.name.clone());
    let mut instances = state.instances_of_service(&key).filter(|own| own.desired == Desired::Run);
    let instance = instances.next()?;
    let is_worker = instances.next().is_none()
        && state.wanted_replicas(deployment, service) == Some(1)
        && shown_state(state, instance).has_process()
        && spec.job(service).is_none()
        && !is_server(spec, service, instance);
    is_worker.then_some(&**instance)
}

fn is_server(spec: &DeploymentSpec, service: &ServiceSpec, instance: &Instance) -> bool {
    let has_port = !service.ports.is_empty()
        || !instance.status.listening.is_empty()
        || !routed_ports(spec, &service.name).is_empty();
    // No node reports the ports of a container with a health check, so only its users tell.
    let has_check = service.container.healthcheck.is_some() || service.probe.is_some();
    let is_used = |other: &ServiceSpec| spec.services_used_by(&other.name).contains(&service.name);
    let is_database = Database::of_server(&service.container).is_some();
    has_port || is_database || (has_check && spec.services.values().any(is_used))
}

fn is_replaced_start_first(after: &State, worker: &Instance) -> bool {
    let Some(record) = after.current(&worker.deployment) else { return false };
    let replica = after.replicas.get(&worker.id.replica);
    record.spec.services.contains_key(&worker.service)
        && replica.is_some_and(|replica| !is_up_to_date(after, replica, worker))
        && !stops_first(after, record, &worker.service)
}

/// Returns true also where written files make the scheduler stop a service first by default.
pub(super) fn stops_first(state: &State, record: &RevisionRecord, name: &ServiceName) -> bool {
    let has_written_files =
        |service: &ServiceSpec| !state.written_files_of(&record.spec.name, service).is_empty();
    record.is_stop_first(name) || record.spec.services.get(name).is_some_and(has_written_files)
}
