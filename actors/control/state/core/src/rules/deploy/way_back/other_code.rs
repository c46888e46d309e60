//! The code that must not meet the data which an undo brings back.
//!
//! It may run in a service without mounts, and reach the data over the network. So, unlike a restore, an
//! undo does not switch past a node that cannot report the stop of such a container.

use super::changes::Change;
use super::refusals;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::deploy::new_code::has_same_image;
use jaco_model::entity::{Instance, InstanceState, RevisionRecord, RunState};
use jaco_model::undo::AbandonedContainer;
use jaco_model::{Fault, NodeId, Revision, ServiceName};
use std::collections::BTreeSet;

/// Returns the services that have had other code than `target` since, or still have it in a container.
pub(super) fn services(
    state: &State,
    target: &RevisionRecord,
    changes: &[Change<'_>],
) -> BTreeSet<ServiceName> {
    if is_injected(InjectedBug::UnlockedCode) {
        return BTreeSet::new();
    }
    let name = &target.spec.name;
    let deploys = changes.iter().filter_map(|change| change.record.new_code.as_ref());
    let mut services = BTreeSet::from_iter(deploys.flat_map(|code| &code.services).cloned());
    for record in state.revisions_of(name).filter(|record| record.number > target.number) {
        let both = record.spec.services.keys().chain(target.spec.services.keys());
        services.extend(both.filter(|own| !has_same_image(record, target, own)).cloned());
    }
    for instance in state.instances_in(name) {
        if differs(state, target, instance.revision, &instance.service) {
            services.insert(instance.service.clone());
        }
    }
    services
}

impl State {
    /// Fails while a member that cannot report may have a container with other code than `target`.
    pub(crate) fn check_other_code_can_stop(&self, target: &RevisionRecord) -> Result<(), Fault> {
        for Container { node, service, revision } in possible_containers(self, target) {
            if self.is_silent_member(node) && differs(self, target, revision, service) {
                return Err(refusals::other_code_may_run(self, service, revision, node));
            }
        }
        Ok(())
    }

    /// Returns true for an instance from before the last undo, with other code than that has restored.
    pub fn has_undone_code(&self, instance: &Instance) -> bool {
        let undo = self.revisions_of(&instance.deployment).rfind(|record| record.is_undo());
        undo.is_some_and(|undo| {
            instance.revision < undo.number
                && differs(self, undo, instance.revision, &instance.service)
        })
    }

    /// Returns true for a member that is down or lacks its engine.
    pub(crate) fn is_silent_member(&self, node: &NodeId) -> bool {
        self.nodes.contains_key(node) && !self.can_act(node)
    }

    pub(crate) fn may_have_process(&self, instance: &Instance) -> bool {
        instance.status.state != InstanceState::Completed && !self.is_finished(instance)
    }
}

/// A container that may have a process.
struct Container<'a> {
    node: &'a NodeId,
    service: &'a ServiceName,
    revision: Revision,
}

impl<'a> Container<'a> {
    fn of(instance: &'a Instance) -> Container<'a> {
        Container { node: &instance.node, service: &instance.service, revision: instance.revision }
    }
}

/// Returns those of the instances, and those of the undone revisions that the state has given up.
fn possible_containers<'a>(state: &'a State, target: &'a RevisionRecord) -> Vec<Container<'a>> {
    let name = &target.spec.name;
    let mut containers = Vec::new();
    for instance in state.instances_in(name) {
        if state.may_have_process(instance) {
            containers.push(Container::of(instance));
        }
    }
    let replicas = state.replicas.values().filter(|replica| replica.deployment == *name);
    for past in replicas.flat_map(|replica| &replica.past) {
        if past.status.state == InstanceState::Lost && past.revision > target.number {
            containers.push(Container::of(past));
        }
    }
    let abandoned = state.deployments.get(name).into_iter().flat_map(|own| &own.abandoned);
    for AbandonedContainer { node, service, revision } in abandoned {
        if *revision > target.number {
            containers.push(Container { node, service, revision: *revision });
        }
    }
    for run in state.runs.values().filter(|run| run.deployment == *name) {
        if run.state == RunState::Unknown
            && run.revision > target.number
            && let Some(node) = &run.node
        {
            containers.push(Container { node, service: &run.service, revision: run.revision });
        }
    }
    containers
}

/// Returns true unless a service is known to have the image of `target` in another revision.
fn differs(
    state: &State,
    target: &RevisionRecord,
    revision: Revision,
    service: &ServiceName,
) -> bool {
    let record = state.revision(&target.spec.name, revision);
    record.is_none_or(|record| !has_same_image(record, target, service))
}
