//! Data that passes from one service to another.
//!
//! The node delays the new writer until the old one is gone. The scheduler makes sure that the old
//! one does go, and that the new one is placed with the data.
//!
//! Tested by `tests/testdata/30_data_owner.txt`.

use crate::capacity::{ClusterCapacity, NodeIndex};
use crate::decisions::Decisions;
use crate::filter;
use crate::revisit::Revisit;
use crate::service::Service;
use jaco_model::ErrorCode;
use jaco_model::entity::{Desired, Instance, InstanceStatus, NodeStatus, Replica, RolloutState};
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode, ServiceSpec};
use jaco_state::ownership::{DataUser, is_nested};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// Retires the outdated instances whose data another instance waits for. Their own replacement may
/// depend on that instance, and would then never begin.
pub(crate) fn release_data(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let writes =
        |old: &&Instance| DataUser::of(state, old).is_some_and(|user| !user.mounts().is_empty());
    if !service.slots.iter().flat_map(|slot| &slot.outdated).any(writes)
        || decisions.rollouts().is_in(&service.key, RolloutState::Aborted)
    {
        return;
    }
    // The waiting instance may belong to another deployment.
    revisit.mark_contending();
    let active = state.instances.values().filter(|instance| instance.desired == Desired::Run);
    let awaited: BTreeSet<&str> =
        active.filter_map(|instance| awaited_writer(&instance.status)).collect();
    for slot in &mut service.slots {
        if slot.outdated.iter().any(|old| awaited.contains(old.id.to_string().as_str())) {
            slot.retire_outdated(state, decisions);
        }
    }
}

/// Returns true if the empty slot of a removed service is the only record of where a host directory
/// is, and a service that writes to that directory has no node yet.
pub(crate) fn marks_awaited_directory(state: &State, replica: &Replica) -> bool {
    let Some(last) = replica.past.last().and_then(|last| state.spec_of(last)) else { return false };
    let Some(deployment) = state.deployments.get(&replica.deployment) else { return false };
    let Some(record) = state.current(&replica.deployment) else { return false };
    let lacks_instances = |heir: &ServiceSpec| {
        let key = (deployment.name.clone(), heir.name.clone());
        let n_wanted = state.wanted_replicas(deployment, heir).unwrap_or(0);
        state.instances_of_service(&key).count() < n_wanted as usize
    };
    let mut heirs = record.spec.services.values().filter(|other| share_directory(last, other));
    deployment.deleting.is_none() && heirs.any(lacks_instances)
}

/// Returns the nodes for a service whose own data does not exist yet, so that it ends up with the
/// services that its data links it to, also through a third one.
pub(crate) fn linked_nodes(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    placed_on: &BTreeMap<ServiceKey, NodeIndex>,
    service: &Service<'_>,
) -> Option<BTreeSet<NodeIndex>> {
    let spec = &*service.record.spec;
    let group = linked_services(spec, service.spec);
    if group.len() < 2 {
        return None;
    }
    let mut used: BTreeSet<NodeIndex> = BTreeSet::new();
    for member in &group {
        let key = (spec.name.clone(), member.name.clone());
        used.extend(placed_on.get(&key));
        let instances = state.instances_of_service(&key);
        used.extend(instances.filter_map(|instance| cluster.index_of(state.data_node(instance))));
        let copies = linking_volumes(spec, member).filter_map(|name| cluster.copies_of(name));
        used.extend(copies.flat_map(|copies| copies.on.keys()));
    }
    if used.is_empty() {
        used.extend(0..cluster.nodes().len());
    }
    used.retain(|index| {
        let node = cluster.nodes()[*index].node;
        node.status != NodeStatus::Down
            && group.iter().all(|member| filter::check_constraints(node, member).is_none())
    });
    if used.is_empty() { None } else { Some(used) }
}

/// Returns the name of the container whose data the instance waits for.
pub(crate) fn awaited_writer(status: &InstanceStatus) -> Option<&str> {
    let fault = status.fault.as_ref().filter(|fault| fault.code == ErrorCode::InUse)?;
    Some(fault.detail("by").unwrap_or_default())
}

/// Returns `first` and the services that must run on its node.
fn linked_services<'s>(spec: &'s DeploymentSpec, first: &'s ServiceSpec) -> Vec<&'s ServiceSpec> {
    let mut group = vec![first];
    if first.data_folder().is_none() && linking_volumes(spec, first).next().is_none() {
        return group;
    }
    let mut rest: Vec<_> =
        spec.services.values().filter(|other| other.name != first.name).collect();
    let mut next = 0;
    while let Some(member) = group.get(next).copied() {
        let is_linked = |other: &mut &ServiceSpec| {
            is_single(member) && is_single(other) && share_directory(member, other)
                || linking_volumes(spec, member)
                    .any(|own| linking_volumes(spec, other).any(|name| name == own))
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
        .filter(|volume| volume.is_node_local() && !volume.per_replica)
        .filter(|volume| volume.shared || is_single(service))
        .map(|volume| volume.name.as_str())
}

fn is_single(service: &ServiceSpec) -> bool {
    service.mode == ServiceMode::Replicated { replicas: 1 } || service.is_scheduled()
}

/// Returns true if one of the services mounts a host directory that the other writes to.
fn share_directory(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    [(one, other), (other, one)].iter().any(|(writer, reader)| {
        let mut sources = reader.container.mounts.iter().filter_map(Mount::bind_source);
        sources.any(|source| writer.local_folders().any(|written| is_nested(written, source)))
    })
}
