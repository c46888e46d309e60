//! Data that passes from one service to another.
//!
//! The node delays the new writer until the old one is gone. The scheduler makes sure that the old
//! one does go, and that the new one is placed with the data.
//!
//! Tested by `tests/testdata/30_data_owner.txt`.

use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter;
use jaco_model::ErrorCode;
use jaco_model::data::{DataUse, Declaration, declared_data, linked_to};
use jaco_model::entity::{
    Deployment, Desired, Instance, InstanceStatus, NodeStatus, Replica, RolloutState, Slot,
};
use jaco_model::spec::{ServiceMode, ServiceSpec};
use jaco_state::ownership::DataUser;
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
    let last = replica.past.last().and_then(|last| state.specs_of(last));
    let Some((last_spec, last)) = last else { return false };
    let Some(deployment) = state.deployments.get(&replica.deployment) else { return false };
    let Some(record) = state.current(&replica.deployment) else { return false };
    let lacks_instances = |heir: &ServiceSpec| {
        let key = (deployment.name.clone(), heir.name.clone());
        let n_wanted = state.wanted_replicas(deployment, heir).unwrap_or(0);
        state.instances_of_service(&key).count() < n_wanted as usize
    };
    let mut binds = declared_data(last_spec, last);
    binds.retain(is_bind);
    let is_heir = |service: &&ServiceSpec| {
        let mut theirs = declared_data(&record.spec, service).into_iter().filter(is_bind);
        theirs.any(|theirs| binds.iter().any(|own| own.links(&theirs)))
    };
    let mut heirs = record.spec.services.values().filter(is_heir);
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
    let is_binding = |used: &DataUse<'_>| binds_all_replicas(state, service.deployment, used);
    if !declared_data(spec, service.spec).iter().any(is_binding) {
        return None;
    }
    let group = linked_to(spec, service.spec, |own, other| {
        (own.links(other) || is_same_volume(own, other)) && is_binding(own) && is_binding(other)
    });
    if group.len() < 2 {
        return None;
    }
    if let Some(node) = restored_node(state, cluster, &service.key) {
        return Some(BTreeSet::from([node]));
    }
    let mut used: BTreeSet<NodeIndex> = BTreeSet::new();
    for member in &group {
        let key = (spec.name.clone(), member.name.clone());
        used.extend(placed_on.get(&key));
        let instances = state.instances_of_service(&key);
        used.extend(instances.filter_map(|instance| cluster.index_of(state.data_node(instance))));
        let binding = declared_data(spec, member).into_iter().filter(is_binding);
        let copies = binding.filter_map(|used| cluster.copies_of(&local_volume(&used)?));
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

/// Returns the node to which a switch has moved a service. One that only reads the data has no other
/// tie to it while the writers are stopped.
fn restored_node(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    service: &ServiceKey,
) -> Option<NodeIndex> {
    state.replicas_of(service).find_map(|replica| cluster.index_of(replica.restored_on.as_ref()?))
}

/// Returns the name of the container whose data the instance waits for.
pub(crate) fn awaited_writer(status: &InstanceStatus) -> Option<&str> {
    let fault = status.fault.as_ref().filter(|fault| fault.code == ErrorCode::InUse)?;
    Some(fault.user().unwrap_or_default())
}

/// The policy of placement over the links of a group: a link counts only if all replicas of the
/// service need that data on their node. Replicas with data of their own may spread.
fn binds_all_replicas(state: &State, deployment: &Deployment, used: &DataUse<'_>) -> bool {
    let service = used.service;
    let is_single =
        service.mode == ServiceMode::Replicated { replicas: 1 } || service.is_scheduled();
    match used.declaration {
        Declaration::Volume(_, volume) if volume.per_replica => {
            let is_scaled_up = state.wanted_replicas(deployment, service) > Some(1);
            is_single && !is_scaled_up
        }
        Declaration::Volume(_, volume) => is_single || volume.shared,
        Declaration::Bind(_) => is_single,
        Declaration::Anonymous | Declaration::Upload(_) => false,
    }
}

/// Returns true for one local volume. It needs one node even if no backup has it, as with `tmpfs`.
fn is_same_volume(own: &DataUse<'_>, other: &DataUse<'_>) -> bool {
    local_volume(own).is_some_and(|name| local_volume(other) == Some(name))
}

/// Returns the engine's name of a node-local volume of the first slot.
fn local_volume(used: &DataUse<'_>) -> Option<String> {
    match used.declaration {
        Declaration::Volume(_, volume) if volume.is_node_local() => {
            Some(volume.name_for(&Slot::Index(0)))
        }
        _ => None,
    }
}

fn is_bind(used: &DataUse<'_>) -> bool {
    matches!(used.declaration, Declaration::Bind(_))
}
