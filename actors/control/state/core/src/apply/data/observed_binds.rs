//! Tells the earlier revisions of a deployment that a host path is data.
//!
//! A bind whose target has an extension counts as no data until an apply has asked the nodes
//! about it. That changes no container, so the running instances keep their revisions, by which
//! the state judges where they have data. Without this step it would take them for stateless, and
//! could start them on an empty directory elsewhere. So could a rollback.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups/observed.rs`.

use super::directories;
use crate::apply::Tx;
use crate::apply::deploy::revisions::kept_revisions;
use crate::rules::data::project_group::has_started;
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{BindContent, DeploymentSpec};
use jaco_model::{DeploymentName, ServiceName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Marks the data of `spec` in the stored revisions, and records where it is written.
pub(in crate::apply) fn adopt(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    let mut sources = spec.observed_binds();
    sources.retain(|_, content| *content == BindContent::Data);
    if sources.is_empty() {
        return;
    }
    let name = &spec.name;
    let mut services = BTreeSet::new();
    for number in Vec::from_iter(kept_revisions(tx.state, name)) {
        let Some(record) = tx.state.revision(name, number) else { continue };
        let mut marked = DeploymentSpec::clone(&record.spec);
        let mut changed = Vec::new();
        for service in marked.services.values_mut() {
            for mount in &mut service.container.mounts {
                if mount.observe(&sources) {
                    changed.push(service.name.clone());
                }
            }
        }
        if !changed.is_empty() {
            let record = RevisionRecord { spec: Arc::new(marked), ..RevisionRecord::clone(record) };
            tx.state.put(record);
            services.extend(changed);
        }
    }
    for service in services {
        record_writers(tx, name, service);
    }
}

fn record_writers(tx: &mut Tx<'_>, name: &DeploymentName, service: ServiceName) {
    let state = tx.state.clone();
    for replica in state.replicas_of(&(name.clone(), service)) {
        let instances = state.instances_of(&replica.id).map(AsRef::as_ref).chain(&replica.past);
        let started = instances.filter(|instance| has_started(instance));
        let newest = started.max_by_key(|instance| instance.id.generation);
        if let Some(instance) = newest.filter(|instance| state.nodes.contains_key(&instance.node)) {
            directories::record(tx, instance);
        }
    }
}
