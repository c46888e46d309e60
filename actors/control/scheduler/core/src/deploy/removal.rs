//! Removal of deleted deployments and of services that the current revision no longer has.
//!
//! Services stop in reverse dependency order: each one after all services that depend on it.
//! A running job may end first, unless its deployment is deleted.

use crate::cluster::leftovers;
use crate::data::{data_handover, deploy_backups};
use crate::deploy::{dependencies, scale};
use crate::jobs::runs;
use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::slot_view::{DesiredSpec, SlotView};
use crate::pass::timers::VisitTimers;
use jaco_model::command::Step;
use jaco_model::entity::{Deployment, Replica, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ServiceName};
use jaco_state::State;

/// Stops all runs and services of a deployment, then purges it.
pub(crate) fn delete_deployment(
    state: &State,
    deployment: &Deployment,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    revisit.mark_unsettled();
    let name = &deployment.name;
    let services = state.services_with_replicas(name);
    let current = state.current(name).map(|record| &*record.spec);
    let mut is_empty = runs::remove_all(state, name, decisions);
    for service in &services {
        if has_dependent(state, name, service, &services, |_| current) {
            is_empty = false;
            continue;
        }
        remove_slots(state, deployment, service, decisions, timers, revisit);
        is_empty &= state.instances_of_service(&(name.clone(), service.clone())).next().is_none();
    }
    if is_empty {
        decisions.push(Step::Purge { deployment: name.clone() });
    }
}

/// Stops the services that the current revision does not have.
pub(crate) fn remove_services(
    state: &State,
    deployment: &Deployment,
    record: &RevisionRecord,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    let name = &deployment.name;
    let mut gone = state.services_with_replicas(name);
    gone.retain(|service| !record.spec.services.contains_key(service));
    if deploy_backups::delay_removal(state, record, &gone, decisions) {
        return;
    }
    for service in &gone {
        if has_dependent(state, name, service, &gone, |other| last_spec(state, name, other)) {
            revisit.mark_unsettled();
        } else {
            remove_slots(state, deployment, service, decisions, timers, revisit);
        }
    }
}

/// Returns true if another of the `leaving` services depends on `service` and still runs.
fn has_dependent<'a>(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    leaving: impl IntoIterator<Item = &'a ServiceName>,
    spec_of: impl Fn(&ServiceName) -> Option<&'a DeploymentSpec>,
) -> bool {
    leaving.into_iter().filter(|other| *other != service).any(|other| {
        let mut instances = state.instances_of_service(&(deployment.clone(), other.clone()));
        spec_of(other).is_some_and(|spec| dependencies::depends_on(spec, other, service))
            && instances.any(|instance| state.is_alive(&instance.node))
    })
}

/// Drains a service's slots and removes the empty ones.
fn remove_slots(
    state: &State,
    deployment: &Deployment,
    service: &ServiceName,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    for replica in state.replicas_of(&(deployment.name.clone(), service.clone())) {
        revisit.mark_unsettled();
        let slot = SlotView::from_state(state, replica, &DesiredSpec::default());
        let may_finish_job = slot.running_job.is_some() && deployment.deleting.is_none();
        if !may_finish_job && !is_kept_for_data(state, replica) {
            scale::remove_slot(state, &slot, decisions);
        }
        leftovers::remove_abandoned(state, &slot, decisions, timers, revisit);
    }
}

fn is_kept_for_data(state: &State, replica: &Replica) -> bool {
    let is_empty = state.instances_of(&replica.id).next().is_none();
    is_empty && data_handover::marks_awaited_directory(state, replica)
}

/// Returns the spec of the revision that the instances of a removed service run.
fn last_spec<'a>(
    state: &'a State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Option<&'a DeploymentSpec> {
    let instance = state.instances_of_service(&(deployment.clone(), service.clone())).last()?;
    state.revision(deployment, instance.revision).map(|record| &*record.spec)
}
