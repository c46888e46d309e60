//! Dependencies between the services of a deployment: `depends_on` and shared namespaces.

use crate::pass::decisions::Rollouts;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::entity::{
    Deployment, Desired, Instance, Replica, RevisionRecord, RolloutState, Slot,
};
use jaco_model::spec::{Dependency, DeploymentSpec, ServiceSpec};
use jaco_model::{Fault, ServiceName, WallMs};
use jaco_queries::rolled_out_before;
use jaco_state::{State, Verdict, assess, dependency_met};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Sorts the services by the length of their longest chain of prerequisites, and then by name.
/// Validation rejects cycles; services in a cycle would come last.
pub(crate) fn topological_order(deployment: &DeploymentSpec) -> Vec<&ServiceSpec> {
    let services = &deployment.services;
    let mut dependents: BTreeMap<&ServiceName, Vec<&ServiceSpec>> = BTreeMap::new();
    let mut n_awaited: BTreeMap<&ServiceName, usize> = BTreeMap::new();
    for spec in services.values() {
        for name in spec.prerequisites().filter(|name| services.contains_key(*name)) {
            dependents.entry(name).or_default().push(spec);
            *n_awaited.entry(&spec.name).or_default() += 1;
        }
    }
    let mut ordered = Vec::new();
    let mut ready =
        Vec::from_iter(services.values().filter(|spec| !n_awaited.contains_key(&spec.name)));
    while !ready.is_empty() {
        let mut next = Vec::new();
        for dependent in ready.iter().filter_map(|spec| dependents.get(&spec.name)).flatten() {
            let n_left = n_awaited.entry(&dependent.name).or_default();
            *n_left -= 1;
            if *n_left == 0 {
                next.push(*dependent);
            }
        }
        next.sort_by_key(|spec| &spec.name);
        ordered.append(&mut ready);
        ready = next;
    }
    ordered.extend(services.values().filter(|spec| n_awaited.get(&spec.name) > Some(&0)));
    ordered
}

/// Returns true if `service` depends directly on `other`, and so must stop first.
pub(crate) fn depends_on(
    deployment: &DeploymentSpec,
    service: &ServiceName,
    other: &ServiceName,
) -> bool {
    let spec = deployment.services.get(service);
    spec.is_some_and(|spec| spec.prerequisites().any(|name| name == other))
}

/// Returns true if all required dependencies have completed their rollout to the current revision.
pub(crate) fn are_rolled_out(
    rollouts: &Rollouts<'_>,
    deployment: &Deployment,
    record: &RevisionRecord,
    spec: &ServiceSpec,
) -> bool {
    rolled_out_before(deployment, &record.spec, spec)
        .all(|name| rollouts.has_completed(&deployment.name, name, record.number))
}

/// Returns true if the slot's next instance must wait for `depends_on`, which is the case when a
/// user requested it, or it is a job. Automatic replacements do not wait, so that a crash cannot
/// cascade.
pub(crate) fn apply_to(service: &Service<'_>, slot: &SlotView<'_>) -> bool {
    let last = slot.last_lost().or(slot.last_ended());
    service.job.is_some()
        || slot.is_restarted()
        || last.is_none_or(|last| last.spec_hash != service.wanted.hash)
}

/// Returns the waiting reason for the first unmet `depends_on` condition.
pub(crate) fn first_unmet(
    state: &State,
    deployment: &Deployment,
    spec: &ServiceSpec,
) -> Option<Fault> {
    let mut dependencies = spec.depends_on.iter();
    dependencies.find_map(|dependency| dependency_met(state, &deployment.name, dependency).err())
}

/// Returns the waiting reason for the first unmet condition on a service that is starting. The
/// conditions of indirect dependencies count too, because a finished one-shot passes on no wait.
pub(crate) fn first_starting(
    state: &State,
    deployment: &DeploymentSpec,
    spec: &ServiceSpec,
) -> Option<Fault> {
    let is_starting = |dependency: &&Dependency| {
        let mut replicas =
            state.replicas_of(&(deployment.name.clone(), dependency.service.clone()));
        replicas.any(|replica| matches!(assess(state, replica).verdict, Verdict::Progressing(_)))
    };
    let earlier = deployment.prerequisites_of(&spec.name).into_iter();
    let earlier = earlier.filter_map(|name| deployment.services.get(name));
    let dependencies = std::iter::once(spec).chain(earlier).flat_map(|service| &service.depends_on);
    dependencies
        .filter(is_starting)
        .find_map(|dependency| dependency_met(state, &deployment.name, dependency).err())
}

/// The start of the latest completed rollout that replaced a dependency with `restart: true`.
/// Instances placed earlier must be replaced too.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replacement {
    pub(crate) at: Option<WallMs>,
    /// Counts only rollouts to a new revision.
    revised_at: Option<WallMs>,
}

impl Replacement {
    /// Returns the time that counts for a slot. A finished one-shot runs again only if a new
    /// revision replaced the dependency, not if the dependency moved.
    pub(crate) fn for_slot(self, state: &State, replica: &Replica) -> Option<WallMs> {
        if self.at != self.revised_at
            && state.instances_of(&replica.id).any(|instance| state.is_finished(instance))
        {
            return self.revised_at;
        }
        self.at
    }
}

pub(crate) fn last_replacement(
    rollouts: &Rollouts<'_>,
    deployment: &Deployment,
    record: &RevisionRecord,
    spec: &ServiceSpec,
) -> Replacement {
    let mut last = Replacement::default();
    for dependency in spec.depends_on.iter().filter(|dependency| dependency.restart) {
        let Some(rollout) = rollouts.of(&deployment.name, &dependency.service) else { continue };
        let Some(from) = rollout.from else { continue };
        let has_completed = rollout.to == record.number && rollout.state == RolloutState::Completed;
        if !has_completed || rollout.total == 0 {
            continue;
        }
        last.at = last.at.max(Some(rollout.started_at));
        if from != rollout.to {
            last.revised_at = last.revised_at.max(Some(rollout.started_at));
        }
    }
    last
}

/// Returns the time at which the owner of a namespace that this slot joins was last replaced.
/// Instances placed earlier are attached to a namespace that no longer exists.
pub(crate) fn namespace_replaced_at(
    state: &State,
    deployment: &Deployment,
    spec: &ServiceSpec,
    slot: &Slot,
) -> Option<WallMs> {
    let hosts = spec.namespace_owners().into_iter().filter_map(|host| {
        let instance = instance_in_slot(state, deployment, host, slot)?;
        // Subtract 1 ms: an instance placed in the same command as the owner is up to date.
        Some(WallMs(instance.created_at.0.saturating_sub(1)))
    });
    hosts.max()
}

/// Returns the newest active instance of `service` in the given slot.
pub(crate) fn instance_in_slot<'a>(
    state: &'a State,
    deployment: &Deployment,
    service: &ServiceName,
    slot: &Slot,
) -> Option<&'a Instance> {
    let replica = match slot {
        Slot::Index(index) => jaco_model::name::replica_id(&deployment.name, service, *index),
        Slot::Node(host) => jaco_model::name::global_replica_id(&deployment.name, service, host),
    };
    let instances = state.instances_of(&replica).map(Arc::as_ref);
    instances.filter(|instance| instance.desired == Desired::Run).last()
}
