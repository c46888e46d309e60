//! Reconciles the tasks with a new state or a new observation of the engine, and removes what is
//! left over.

use super::RuntimeCore;
use crate::task::restart_policy::RestartState;
use crate::task::{Phase, Task};
use crate::{ContainerFacts, Observation, Processes, garbage_collect};
use jaco_kit_core::{Now, OpId};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

impl RuntimeCore {
    /// Creates or updates a task for each instance that the state assigns to this node.
    pub(super) fn state_changed(&mut self, now: Now, state: Arc<State>) {
        if self.state.is_none() {
            // The quarantine does not survive a restart, so rebuild it from the last reports.
            self.addresses.quarantine(now.mono, reported_addresses(&state, &self.host.node));
        }
        for task in self.tasks.values_mut() {
            task.listed = false;
        }
        for instance in state.instances_on(&self.host.node) {
            let is_job = state.job_of(instance).is_some();
            if let Some(task) = self.tasks.get_mut(&instance.id) {
                (task.listed, task.is_job) = (true, is_job);
                task.instance = instance.clone();
                continue;
            }
            let record = state.revision(&instance.deployment, instance.revision);
            let Some(record) = record.cloned() else { continue };
            let Some(service) = instance.spec_in(&record.spec) else { continue };
            let retries = RestartState::new(
                &instance.id,
                &service.restart,
                &instance.status,
                is_job,
                &self.settings,
                self.seed,
            );
            let known = self.node.is_engine_observed();
            if let Some(mut task) = Task::new(instance.clone(), record.clone(), retries, is_job) {
                // The last observation found no container of it that could be adopted. One with
                // its name is an orphan.
                if known {
                    task.phase = Phase::without_container(instance.status.state);
                }
                task.changed_at = self.input_count;
                self.tasks.insert(instance.id.clone(), task);
            }
        }
        self.needs_gc |= self.state.as_ref().is_none_or(|before| {
            !state.deployments.ptr_eq(&before.deployments)
                || !state.volumes.ptr_eq(&before.volumes)
                || state.replicas.len() < before.replicas.len()
                || !state.has_same_neighbours(before, &self.host.node)
        });
        self.state = Some(state);
    }

    /// Matches the observed containers with the tasks, and marks the rest as orphans.
    pub(super) fn observed(&mut self, now: Now, op: OpId, seen: Option<Observation>) {
        self.ops.complete(op);
        let requested_at = self.node.observed(now.mono, op, seen.is_some(), &self.settings);
        let (Some(requested_at), Some(seen)) = (requested_at, seen) else { return };
        let Some(state) = self.state.clone().filter(|_| self.is_member()) else { return };
        self.outage.has_observed = true;
        self.resources.observe(&seen.networks, &seen.volumes);
        let owner = |facts: &ContainerFacts| {
            let task = self.tasks.get(facts.instance.as_ref()?)?;
            task.owns(facts).then(|| task.id().clone())
        };
        let mut owned: BTreeMap<InstanceId, &ContainerFacts> = BTreeMap::new();
        let mut orphans = Vec::new();
        for facts in seen.containers.iter().filter(|facts| facts.instance.is_some()) {
            match owner(facts) {
                Some(id) if !owned.contains_key(&id) => _ = owned.insert(id, facts),
                Some(_) | None => orphans.push(facts),
            }
        }
        let orphan_addresses = orphans.iter().flat_map(|facts| facts.all_addresses());
        self.addresses.observe(orphan_addresses.collect());
        // The observation is stale for a task that changed after it was requested. There are two
        // exceptions: an unseen task has issued no operation yet, and a task without a container
        // can adopt one that it has not seen before.
        let comparable = |task: &&Task| {
            let found = owned.get(task.id());
            let is_new =
                found.is_some_and(|facts| task.removed_container.as_ref() != Some(&facts.id));
            let is_unchanged = task.changed_at <= requested_at && !self.ops.has_pending(task.id());
            let unseen = matches!(task.phase, Phase::Unseen { .. });
            unseen || is_unchanged || (task.is_before_create() && is_new)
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
        if self.may_be_stale {
            return;
        }
        let orphans = orphans.iter().filter(listed).copied();
        self.orphans.add(orphans, &self.settings, self.seed);
        self.needs_gc = true;
    }

    /// Removes unused networks and volumes.
    pub(super) fn collect_garbage(&mut self, state: &State) {
        if self.may_be_stale || !std::mem::take(&mut self.needs_gc) || !self.orphans.is_empty() {
            return;
        }
        let needed = garbage_collect::needed_networks(
            &self.tasks,
            state,
            &self.host.node,
            &self.resources.planned_networks(),
        );
        self.resources.remove_unused_networks(&needed, &mut self.ops);
        self.resources.remove_unused_anonymous(state, &self.host.node, &mut self.ops);
        for name in garbage_collect::unwanted_volumes(&self.tasks, state, &self.host.node) {
            self.resources.remove_volume(&name, &mut self.ops);
        }
    }

    /// Updates the tasks from the kernel's process table while the engine is down.
    pub(super) fn processes_found(&mut self, now: Now, op: OpId, found: Option<Processes>) {
        self.ops.complete(op);
        let loss_at =
            self.node.down_since().map(|since| since.plus(self.settings.engine_loss_after));
        let is_long = loss_at.is_some_and(|at| now.mono >= at);
        let Some(search) = self.outage.found(op, found, is_long) else { return };
        for id in self.tasks.keys().cloned().collect::<Vec<_>>() {
            self.with_task(now, &id, |task, cx| task.searched(&search, cx));
        }
    }
}

/// The addresses that were last reported for the instances on `node`.
fn reported_addresses(state: &State, node: &NodeId) -> impl Iterator<Item = Ipv4Addr> {
    let all = state.instances_on(node).flat_map(|instance| instance.status.addresses.values());
    all.filter_map(|address| address.parse().ok())
}
