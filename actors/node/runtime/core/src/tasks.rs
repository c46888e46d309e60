//! [`Tasks`]: the tasks of a node, matched with the replicated state and the engine's containers.

use crate::context::Context;
use crate::operations::Operations;
use crate::task::{Assignment, Phase, Task};
use crate::{ContainerFacts, Settings};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// One task for each instance that this node has or had to run.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    entries: BTreeMap<InstanceId, Entry>,
    /// Number of inputs so far. A logical clock that orders observations against task changes.
    input_count: u64,
    seed: u64,
}

#[derive(Debug)]
struct Entry {
    task: Task,
    /// The input count at the last change. Observations requested earlier are stale.
    changed_at: u64,
}

/// The containers of an observation, by owner.
#[derive(Debug, Default)]
pub(crate) struct Ownership<'a> {
    pub(crate) owned: BTreeMap<InstanceId, &'a ContainerFacts>,
    pub(crate) orphans: Vec<&'a ContainerFacts>,
}

/// The outcome of one pass over all tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    None,
    Advanced,
    /// A task has advanced to [`Phase::Gone`], so its networks and volumes may be unused.
    Removed,
}

impl Tasks {
    pub(crate) fn new(seed: u64) -> Tasks {
        Tasks { seed, ..Tasks::default() }
    }

    pub(crate) fn count_input(&mut self) {
        self.input_count += 1;
    }

    pub(crate) fn input_count(&self) -> u64 {
        self.input_count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn ids(&self) -> Vec<InstanceId> {
        self.entries.keys().cloned().collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Task> {
        self.entries.values().map(|entry| &entry.task)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Task> {
        self.entries.values_mut().map(|entry| &mut entry.task)
    }

    pub(crate) fn get(&self, id: &InstanceId) -> Option<&Task> {
        Some(&self.entries.get(id)?.task)
    }

    /// Returns a task for an input, which outdates the observation in flight for it.
    pub(crate) fn change(&mut self, id: &InstanceId) -> Option<&mut Task> {
        let entry = self.entries.get_mut(id)?;
        entry.changed_at = self.input_count;
        Some(&mut entry.task)
    }

    /// Returns the instance that has the container with this id.
    pub(crate) fn owner_of(&self, container: &str) -> Option<InstanceId> {
        let owner = self.iter().find(|task| task.container().id() == Some(container))?;
        Some(owner.assignment().id().clone())
    }

    /// Creates or updates a task for each instance that the state assigns to this node.
    pub(crate) fn assign(
        &mut self,
        state: &State,
        node: &NodeId,
        settings: &Settings,
        is_engine_observed: bool,
    ) {
        for task in self.iter_mut() {
            task.assignment_mut().unlist();
        }
        for instance in state.instances_on(node) {
            if let Some(entry) = self.entries.get_mut(&instance.id) {
                entry.task.assignment_mut().update(instance, state);
                continue;
            }
            let Some(assignment) = Assignment::new(instance, state) else { continue };
            let phase = if is_engine_observed {
                // The last observation found no container of it that could be adopted. One with
                // its name is an orphan.
                Phase::without_container(instance.status.state)
            } else {
                Phase::unseen(instance)
            };
            let task = Task::new(assignment, phase, settings, self.seed);
            self.entries.insert(instance.id.clone(), Entry { task, changed_at: self.input_count });
        }
    }

    /// Gives each task at most one of the observed containers. The others are orphans.
    pub(crate) fn find_owners<'a>(&self, containers: &'a [ContainerFacts]) -> Ownership<'a> {
        let mut ownership = Ownership::default();
        for facts in containers {
            let Some(id) = &facts.instance else { continue };
            let is_owned = self.get(id).is_some_and(|task| task.assignment().owns(facts));
            if is_owned && !ownership.owned.contains_key(id) {
                ownership.owned.insert(id.clone(), facts);
            } else {
                ownership.orphans.push(facts);
            }
        }
        ownership
    }

    /// Returns the tasks for which an observation that was requested at this input count holds.
    ///
    /// It is stale for a task that has changed since. There are two exceptions: an unseen task has
    /// issued no operation yet, and a task without a container can adopt one that it has not seen.
    pub(crate) fn covered_by(
        &self,
        ownership: &Ownership<'_>,
        requested_at: u64,
        ops: &Operations,
    ) -> Vec<InstanceId> {
        let mut covered = Vec::new();
        for (id, Entry { task, changed_at }) in &self.entries {
            let is_unchanged = *changed_at <= requested_at && !ops.has_pending(id);
            let is_unseen = matches!(task.phase(), Phase::Unseen(_));
            let found = ownership.owned.get(id);
            let has_new_container = task.phase().is_before_create()
                && found.is_some_and(|facts| !task.container().was_removed(&facts.id));
            if is_unchanged || is_unseen || has_new_container {
                covered.push(id.clone());
            }
        }
        covered
    }

    /// Lets each task take at most one step.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> Progress {
        let mut progress = Progress::None;
        for entry in self.entries.values_mut() {
            if !entry.task.advance(cx) {
                continue;
            }
            entry.changed_at = self.input_count;
            let is_gone = matches!(entry.task.phase(), Phase::Gone);
            progress = progress.max(if is_gone { Progress::Removed } else { Progress::Advanced });
        }
        progress
    }

    /// Marks the stopped containers that refer to replaced networks.
    pub(crate) fn mark_stale_networks(&mut self, replaced: &BTreeSet<String>) {
        if replaced.is_empty() {
            return;
        }
        for task in self.iter_mut() {
            if task.assignment().resource_names().iter().any(|name| replaced.contains(name)) {
                task.mark_stale_network();
            }
        }
    }

    /// Drops the tasks that have neither an instance nor a container, and returns their ids.
    pub(crate) fn drop_finished(&mut self) -> Vec<InstanceId> {
        let finished = self.entries.extract_if(.., |_, entry| {
            !entry.task.assignment().is_listed() && matches!(entry.task.phase(), Phase::Gone)
        });
        finished.map(|(id, _)| id).collect()
    }

    pub(crate) fn reserved_addresses(&self) -> BTreeSet<Ipv4Addr> {
        self.iter().flat_map(|task| task.container().reserved_addresses()).copied().collect()
    }

    /// Engine names of the networks that may have running containers. The networks of orphans are
    /// not tracked, so with orphans any network may be in use.
    pub(crate) fn attached_networks(&self, has_orphans: bool) -> BTreeSet<String> {
        let attached = self.iter().filter(|task| has_orphans || task.is_attached());
        attached.flat_map(|task| task.assignment().resource_names()).collect()
    }

    /// The instances that run, or are meant to.
    pub(crate) fn active(&self) -> BTreeSet<InstanceId> {
        let active = self.iter().filter(|task| task.assignment().is_wanted() || task.is_attached());
        active.map(|task| task.assignment().id().clone()).collect()
    }

    pub(crate) fn check_invariants(&self, is_engine_observed: bool) {
        let mut owners: BTreeMap<&str, &InstanceId> = BTreeMap::new();
        for (id, Entry { task, .. }) in &self.entries {
            debug_assert_eq!(id, task.assignment().id(), "a task is stored under its own id");
            debug_assert!(
                is_engine_observed || matches!(task.phase(), Phase::Unseen(_) | Phase::Gone),
                "tasks are unseen until the engine is observed"
            );
            let Some(container) = task.container().id() else { continue };
            let other = owners.insert(container, id);
            debug_assert!(other.is_none(), "{container} belongs to {id} and {other:?}");
        }
    }
}
