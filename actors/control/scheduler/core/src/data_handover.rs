//! Data that passes from one service to another.
//!
//! The node delays the new writer until the old one is gone. The scheduler makes sure that the old
//! one does go, and that the new one is placed with the data.
//!
//! Tested by `tests/testdata/30_data_owner.txt`.

use crate::capacity::NodeIndex;
use crate::filter;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use jaco_model::ErrorCode;
use jaco_model::entity::{Desired, Instance, InstanceStatus, NodeStatus, Replica, RolloutState};
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode, ServiceSpec};
use jaco_state::ownership::{DataUser, is_nested};
use std::collections::BTreeSet;

impl<'a> Pass<'a> {
    /// Retires the outdated instances whose data another instance waits for. Their own replacement
    /// may depend on that instance, and would then never begin.
    pub(crate) fn release_data(&mut self, service: &mut Service<'a>) {
        let state = self.state;
        let writes =
            |old: &&Instance| DataUser::of(state, old).is_some_and(|it| !it.mounts().is_empty());
        if !service.slots.iter().flat_map(|slot| &slot.outdated).any(writes)
            || self.rollout(&service.key).is_some_and(|it| it.state == RolloutState::Aborted)
        {
            return;
        }
        // The waiting instance may belong to another deployment.
        self.contends = true;
        let wanted = state.instances.values().filter(|it| it.desired == Desired::Run);
        let awaited: BTreeSet<&str> = wanted.filter_map(|it| awaited_writer(&it.status)).collect();
        for slot in &mut service.slots {
            if slot.outdated.iter().any(|old| awaited.contains(old.id.to_string().as_str())) {
                self.retire_outdated(slot);
            }
        }
    }

    /// Returns true if the empty slot of a removed service is the only record of where a host
    /// directory is, and a service that writes to that directory has no node yet.
    pub(crate) fn marks_awaited_folder(&self, replica: &Replica) -> bool {
        let state = self.state;
        let last = replica.past.last().and_then(|last| state.spec_of(last));
        let Some((last, (deployment, record))) = last.zip(
            state.deployments.get(&replica.deployment).zip(state.current(&replica.deployment)),
        ) else {
            return false;
        };
        deployment.deleting.is_none()
            && record.spec.services.values().filter(|it| share_folder(last, it)).any(|heir| {
                let key = (deployment.name.clone(), heir.name.clone());
                let wanted = state.wanted_replicas(deployment, heir).unwrap_or(0);
                state.instances_of_service(&key).count() < wanted as usize
            })
    }

    /// Returns the nodes for a service whose own data does not exist yet, so that it ends up with
    /// the services that its data links it to, also through a third one.
    pub(crate) fn linked_nodes(&mut self, service: &Service<'a>) -> Option<BTreeSet<NodeIndex>> {
        let (state, spec) = (self.state, &*service.record.spec);
        let group = linked_services(spec, service.spec);
        if group.len() < 2 {
            return None;
        }
        let keys = || group.iter().map(|it| (spec.name.clone(), it.name.clone()));
        let mut used: BTreeSet<NodeIndex> =
            keys().filter_map(|key| self.placed_on.get(&key)).copied().collect();
        let cluster = self.cluster();
        for key in keys() {
            used.extend(
                state
                    .instances_of_service(&key)
                    .filter_map(|it| cluster.index_of(state.data_node(it))),
            );
        }
        let volumes = group.iter().flat_map(|it| linking_volumes(spec, it));
        used.extend(volumes.filter_map(|it| cluster.copies_of(it)).flat_map(|it| it.on.keys()));
        let suits_all = |index: &NodeIndex| {
            let node = cluster.nodes()[*index].node;
            node.status != NodeStatus::Down
                && group.iter().all(|it| filter::check_constraints(node, it).is_none())
        };
        if used.is_empty() {
            used.extend(0..cluster.nodes().len());
        }
        used.retain(suits_all);
        (!used.is_empty()).then_some(used)
    }
}

/// Returns the name of the container whose data the instance waits for.
pub(crate) fn awaited_writer(status: &InstanceStatus) -> Option<&str> {
    status
        .fault
        .as_ref()
        .filter(|it| it.code == ErrorCode::InUse)
        .map(|it| it.detail("by").unwrap_or_default())
}

/// Returns `first` and the services that must run on its node.
fn linked_services<'s>(spec: &'s DeploymentSpec, first: &'s ServiceSpec) -> Vec<&'s ServiceSpec> {
    let mut group = vec![first];
    if first.data_folder().is_none() && linking_volumes(spec, first).next().is_none() {
        return group;
    }
    let mut rest: Vec<_> = spec.services.values().filter(|it| it.name != first.name).collect();
    let mut next = 0;
    while let Some(member) = group.get(next).copied() {
        let is_linked = |other: &mut &ServiceSpec| {
            is_single(member) && is_single(other) && share_folder(member, other)
                || linking_volumes(spec, member)
                    .any(|name| linking_volumes(spec, other).any(|it| it == name))
        };
        group.extend(rest.extract_if(.., is_linked));
        next += 1;
    }
    group
}

/// Returns the names of the local volumes that all replicas of the service need on their node.
fn linking_volumes<'s>(
    spec: &'s DeploymentSpec,
    service: &'s ServiceSpec,
) -> impl Iterator<Item = &'s str> {
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    volumes
        .filter(|it| it.is_node_local() && !it.per_replica && (it.shared || is_single(service)))
        .map(|it| it.name.as_str())
}

fn is_single(service: &ServiceSpec) -> bool {
    service.mode == ServiceMode::Replicated { replicas: 1 } || service.is_scheduled()
}

/// Returns true if one of the services mounts a host directory that the other writes to.
fn share_folder(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    [(a, b), (b, a)].iter().any(|(writer, other)| {
        let mut sources = other.container.mounts.iter().filter_map(Mount::bind_source);
        sources.any(|source| writer.local_folders().any(|folder| is_nested(folder, source)))
    })
}
