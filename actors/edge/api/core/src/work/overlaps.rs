//! Tells of the workers whose old and new version run at the same time in an update.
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
use jaco_model::entity::{Desired, Instance};
use jaco_model::spec::{DeploymentSpec, ServiceSpec, UpdateOrder};
use jaco_model::{ErrorCode, Fault, prose};
use jaco_queries::routed_ports;
use jaco_state::{State, is_up_to_date, shown_state};

/// Returns one notice for all workers that the apply replaces start-first by default.
pub(crate) fn notice(facts: &Facts, command: &ApplyDeployment) -> Option<Warning> {
    let spec = &command.spec;
    let services = spec.services.values().filter(|service| overlaps_by_default(service));
    let mut workers =
        Vec::from_iter(services.filter_map(|service| running_worker(&facts.state, spec, service)));
    if workers.is_empty() {
        return None;
    }
    let after = state_after(facts, command).ok()?;
    workers.retain(|worker| is_replaced_start_first(&after, worker));
    if workers.is_empty() {
        return None;
    }
    let message = format!(
        "the old and the new version of {} may run at the same time in this update, so a scheduled \
         task may run twice; `order: stop-first` in deploy.update_config and deploy.rollback_config \
         prevents that, with a pause between them, and `order: start-first` accepts it",
        prose::list(workers.iter().map(|worker| &worker.service))
    );
    Some(Fault::new(ErrorCode::ValidationFailed, message).marked_as_notice())
}

fn overlaps_by_default(service: &ServiceSpec) -> bool {
    service.update.order == UpdateOrder::StartFirst && !service.update.order_explicit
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

/// Returns false also where data in the container makes the scheduler stop it first.
fn is_replaced_start_first(after: &State, worker: &Instance) -> bool {
    let Some(record) = after.current(&worker.deployment) else { return false };
    let Some(service) = record.spec.services.get(&worker.service) else { return false };
    let replica = after.replicas.get(&worker.id.replica);
    replica.is_some_and(|replica| !is_up_to_date(after, replica, worker))
        && !record.is_stop_first(&worker.service)
        && after.written_files_of(&worker.deployment, service).is_empty()
}
