//! Matches the tasks with a new state, and with a new observation of the engine.

use super::RuntimeCore;
use crate::restart::Tries;
use crate::task::{Phase, Task};
use crate::{ContainerFacts, Observation};
use jaco_kit_core::{Now, OpId};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

impl RuntimeCore {
    /// Takes over what the state wants of this node.
    pub(super) fn state_changed(&mut self, now: Now, state: Arc<State>) {
        if self.state.is_none() {
            self.addresses.rest(now.mono, reported_addresses(&state, &self.host.node));
        }
        for task in self.tasks.values_mut() {
            task.listed = false;
        }
        for instance in state.instances_on(&self.host.node) {
            if let Some(task) = self.tasks.get_mut(&instance.id) {
                task.listed = true;
                task.instance = instance.clone();
                continue;
            }
            let record = state.revision(&instance.deployment, instance.revision);
            let Some(record) = record.cloned() else { continue };
            let Some(service) = record.spec.services.get(&instance.service) else { continue };
            let tries = Tries::new(
                &instance.id,
                &service.restart,
                &instance.status,
                &self.settings,
                self.seed,
            );
            let known = self.engine.is_known();
            if let Some(mut task) = Task::new(instance.clone(), record.clone(), tries) {
                // The last observation found no container of it that could be adopted.
                if known {
                    task.begin();
                }
                task.touched = self.count;
                self.tasks.insert(instance.id.clone(), task);
            }
        }
        self.sweep |= self.state.as_ref().is_none_or(|before| {
            !state.deployments.ptr_eq(&before.deployments)
                || !state.volumes.ptr_eq(&before.volumes)
                || state.replicas.len() < before.replicas.len()
                || !state.has_same_neighbours(before, &self.host.node)
        });
        self.state = Some(state);
    }

    /// Compares everything the engine has with what should be there.
    pub(super) fn observed(&mut self, now: Now, op: OpId, seen: Option<Observation>) {
        self.orders.settle(op);
        let asked = self.engine.observed(now.mono, op, seen.is_some(), &self.settings);
        let (Some(asked), Some(seen)) = (asked, seen) else { return };
        let Some(state) = self.state.clone().filter(|_| self.is_member()) else { return };
        self.resources.observe(&seen.networks, &seen.volumes);
        let owner = |facts: &ContainerFacts| {
            let task = self.tasks.get(facts.instance.as_ref()?)?;
            task.owns(facts).then(|| task.id().clone())
        };
        let mut owned: BTreeMap<InstanceId, &ContainerFacts> = BTreeMap::new();
        let mut strays = Vec::new();
        for facts in seen.containers.iter().filter(|facts| facts.instance.is_some()) {
            match owner(facts) {
                Some(id) if !owned.contains_key(&id) => _ = owned.insert(id, facts),
                Some(_) | None => strays.push(facts),
            }
        }
        let strays_hold = strays.iter().flat_map(|facts| facts.all_addresses());
        self.addresses.observe(strays_hold.collect());
        // Only what nobody touched since the question was asked can be compared with the answer.
        // For one that is unseen nothing was ordered yet, and a container that is there need not
        // be made.
        let comparable = |task: &&Task| {
            let found = owned.get(task.id());
            let news = found.is_some_and(|facts| task.buried.as_ref() != Some(&facts.id));
            let still = task.touched <= asked && !self.orders.concerns(task.id());
            let unseen = matches!(task.phase, Phase::Unseen { .. });
            unseen || still || (task.is_bare() && news)
        };
        let fresh: Vec<InstanceId> =
            self.tasks.values().filter(comparable).map(|task| task.id().clone()).collect();
        for id in fresh {
            self.with_task(now, &id, |task, cx| task.observed(owned.get(&id).copied(), cx));
        }
        let listed = |facts: &&&ContainerFacts| {
            let id = facts.instance.as_ref();
            let instance = id.and_then(|id| state.instances.get(id));
            // An instance without a task has lost its revision; its container is not touched.
            instance.is_none_or(|of| of.node != self.host.node || self.tasks.contains_key(&of.id))
        };
        if self.is_doubted {
            return;
        }
        let strays = strays.iter().filter(listed).copied();
        self.orphans.found(strays, &self.settings, self.seed);
        self.sweep = true;
    }
}

/// The addresses that instances of a node were last said to have.
fn reported_addresses(state: &State, node: &NodeId) -> impl Iterator<Item = Ipv4Addr> {
    let all = state.instances_on(node).flat_map(|instance| instance.status.addresses.values());
    let all: Vec<Ipv4Addr> = all.filter_map(|address| address.parse().ok()).collect();
    all.into_iter()
}
