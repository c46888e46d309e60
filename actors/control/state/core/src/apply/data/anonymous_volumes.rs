//! Maintains the list of services that have anonymous volumes, which each revision holds.
//!
//! An image can declare such volumes, so only a node can tell. The list decides which services are
//! in a project's standby and backup, and which stay on their node. A service that is wrongly on
//! it is updated stop-first; one that is wrongly missing loses its data with its node. So a service
//! joins the list at the first report of such a volume, and leaves it only when all its containers
//! are reported to run without one.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups/observed.rs`.

use super::retired_services;
use crate::apply::{Tx, replay};
use crate::{ServiceKey, State};
use jaco_model::entity::{Instance, RevisionRecord};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{Revision, ServiceName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the list for the next revision, which has `spec`.
pub(in crate::apply) fn inherited(state: &State, spec: &DeploymentSpec) -> BTreeSet<ServiceName> {
    let Some(current) = state.current(&spec.name) else { return BTreeSet::new() };
    let has_volumes = |service: &&ServiceSpec| {
        let Some(old) = current.spec.services.get(&service.name) else { return false };
        !service.has_explicit_start_first()
            && is_listed(current, &service.name)
            && !replay::presumes_no_volumes(state, old, service)
    };
    spec.services.values().filter(has_volumes).map(|service| service.name.clone()).collect()
}

/// Adds the service of an instance that has anonymous volumes to the list of its revision, and to
/// that of the current one if it keeps the container.
pub(in crate::apply) fn record(tx: &mut Tx<'_>, instance: &Instance) {
    let mut records =
        Vec::from_iter(tx.state.revision(&instance.deployment, instance.revision).cloned());
    if !tx.state.predates(replay::RETIRED_SERVICES)
        && let Some(current) = tx.state.current(&instance.deployment)
        && current.hashes.get(&instance.service) == Some(&instance.spec_hash)
    {
        records.push(current.clone());
    }
    for record in records.iter().filter(|record| !is_listed(record, &instance.service)) {
        let mut record = RevisionRecord::clone(record);
        record.with_anonymous_volumes.insert(instance.service.clone());
        if has_run_apart(tx.state, instance)
            && let Some(project) = &mut Arc::make_mut(&mut record.spec).project_data
        {
            project.separate.insert(instance.service.clone());
        }
        tx.state.put(record);
        tx.mark_changed(&instance.deployment);
    }
}

/// Returns true if the service of an instance would bring data of another node into its project's
/// group. That happens if an earlier level has forgotten its volumes, and the group has moved since.
/// As a member, it would count as protected by a standby that lacks these volumes.
fn has_run_apart(state: &State, instance: &Instance) -> bool {
    if state.predates(replay::REPORTED_VOLUMES) || instance.status.container_id.is_none() {
        return false;
    }
    let Some(group) = state.project_group(&instance.deployment) else { return false };
    let Some(node) = &group.node else { return false };
    let service = (instance.deployment.clone(), instance.service.clone());
    !group.services.contains(&instance.service)
        && state.instances_of_service(&service).any(|own| {
            own.spec_hash == instance.spec_hash
                && own.status.state.has_process()
                && own.node != *node
        })
}

/// Takes a service off the list if its update to an image without volumes is complete.
pub(in crate::apply) fn forget_if_gone(tx: &mut Tx<'_>, key: &ServiceKey) {
    let (name, service) = key;
    let revisions = revisions_without_volumes(tx.state, key);
    if revisions.is_empty() {
        return;
    }
    // The volumes of a database stay on their node, and this list was their only trace.
    for replica in Vec::from_iter(tx.state.replicas_of(key).cloned()) {
        retired_services::record_database_home(tx, &replica);
    }
    for number in revisions {
        let Some(record) = tx.state.revision(name, number) else { continue };
        let mut record = RevisionRecord::clone(record);
        record.with_anonymous_volumes.remove(service);
        tx.state.put(record);
        tx.mark_changed(name);
    }
}

/// Returns the current revision and those of the instances, if the service is listed although each
/// replica runs the current spec without anonymous volumes.
fn revisions_without_volumes(state: &State, key: &ServiceKey) -> BTreeSet<Revision> {
    let (name, service) = key;
    let Some(current) = state.current(name) else { return BTreeSet::new() };
    if state.predates(replay::REPORTED_VOLUMES) || !is_listed(current, service) {
        return BTreeSet::new();
    }
    let runs_without_volumes = |instance: &Instance| {
        current.hashes.get(service) == Some(&instance.spec_hash)
            && instance.status.container_id.is_some()
            && instance.status.state.is_ready()
            && !instance.status.has_anonymous_volumes
    };
    let mut revisions = BTreeSet::new();
    for replica in state.replicas_of(key) {
        let instances = Vec::from_iter(state.instances_of(&replica.id));
        if instances.is_empty() || !instances.iter().all(|instance| runs_without_volumes(instance))
        {
            return BTreeSet::new();
        }
        revisions.extend(instances.iter().map(|instance| instance.revision));
        revisions.insert(current.number);
    }
    revisions
}

fn is_listed(record: &RevisionRecord, service: &ServiceName) -> bool {
    record.with_anonymous_volumes.contains(service)
}
