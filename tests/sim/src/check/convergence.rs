//! Checks after all faults have ended: members agree, acknowledged writes exist, and no work is
//! pending.

use super::{cluster_network, explanations};
use crate::backups::{self, check_backups_ended};
use crate::data_moves::check_data_moved;
use crate::entry::check_entry_settled;
use crate::event::HostId;
use crate::follows::check_follows_settled;
use crate::hopeless::HOPELESS;
use crate::host::{Host, Membership, Process};
use crate::moves::check_moves_ended;
use crate::networks::check_networks_settled;
use crate::rekeys::check_rekeys_finished;
use crate::schedules::{RELEASE, check_schedules_recovered};
use crate::sites::check_site_settled;
use crate::standbys::check_standbys_current;
use crate::sync::check_in_sync;
use crate::undos::check_undos_ended;
use crate::work::check_work_deleted;
use crate::world::{World, check_certificates};
use jaco_model::entity::{AuditEvent, AuditType, Node, NodeStatus, Replica};
use jaco_model::{DeploymentName, ErrorCode};
use jaco_raft_core::Role;
use jaco_state::{DeploymentStatus, DeploymentStatusSummary, State, deployment_status};
use std::collections::BTreeSet;

/// Returns the expected number of voters in a cluster of this size.
pub(crate) fn voter_count(members: usize) -> usize {
    match members {
        0 => 0,
        1 | 2 => 1,
        3 | 4 => 3,
        5 | 6 => 5,
        _ => 7,
    }
}

/// Checks that the cluster has converged. The error describes the first unmet condition.
pub(crate) fn settled(world: &World) -> Result<(), String> {
    settled_but_for_paths(world)?;
    check_paths_cleared(&world.ledger.newest)
}

pub(crate) fn check_paths_cleared(state: &State) -> Result<(), String> {
    if let Some(node) = state.nodes.values().find(|node| !node.paths.broken.is_empty()) {
        return Err(format!("{} still has the broken paths {:?}", node.name, node.paths.broken));
    }
    Ok(())
}

/// Like [`settled`], but a path that works again may still be listed as broken.
pub(crate) fn settled_but_for_paths(world: &World) -> Result<(), String> {
    check_schedules_recovered(world)?;
    let members: Vec<&Host> =
        world.hosts.iter().filter(|host| host.membership == Membership::Member).collect();
    let running: Vec<(&Host, &Process)> =
        members.iter().filter_map(|host| Some((*host, host.running()?))).collect();
    if running.len() < members.len() {
        return Err("a daemon does not run".to_owned());
    }
    let state = &world.ledger.newest;
    check_agreement(&running, state)?;
    check_leader(&running)?;
    check_voters(world)?;
    let known: BTreeSet<_> = state.nodes.keys().collect();
    let there: BTreeSet<_> = members.iter().filter_map(|host| host.node.as_ref()).collect();
    if known != there {
        return Err(format!("the state has nodes {known:?}, the hosts are {there:?}"));
    }
    if let Some(node) = state.nodes.values().find(|node| !is_at_rest(state, node)) {
        let (name, status, leaving) = (&node.name, node.status, node.leaving);
        let left: Vec<_> =
            state.unfinished_on(&node.id).map(|instance| instance.id.to_string()).collect();
        return Err(format!("{name} is {status:?}, leaving {leaving:?}, with {left:?}"));
    }
    if let Some(node) = state.nodes.values().find(|node| !node.defects.is_empty()) {
        return Err(format!("invariant 283: {} still has {:?}", node.name, node.defects));
    }
    if !world.ledger.is_time_right {
        return Err(format!("cluster time is {}", state.cluster_time()));
    }
    check_backups_ended(world).map_err(|what| format!("invariant 247: {what}"))?;
    backups::check_cluster_backed_up(world).map_err(|what| format!("invariant 305: {what}"))?;
    backups::check_local_backups_reported(world)
        .and_then(|()| check_undos_ended(world))
        .map_err(|what| format!("invariant 378: {what}"))?;
    check_moves_ended(world).map_err(|what| format!("invariant 258: {what}"))?;
    // No standby is placed across a listed path.
    if check_paths_cleared(state).is_ok() {
        check_in_sync(world).map_err(|what| format!("invariant 334: {what}"))?;
        check_site_settled(world).map_err(|what| format!("invariant 258: {what}"))?;
        check_standbys_current(world).map_err(|what| format!("invariant 258: {what}"))?;
    }
    check_entry_settled(world)?;
    check_networks_settled(world).map_err(|what| format!("invariant 321: {what}"))?;
    check_deployments(state)?;
    check_data_moved(world)?;
    check_follows_settled(world)?;
    check_work_deleted(world)?;
    explanations::check_explanations(world)?;
    check_certificates(state)?;
    check_rekeys_finished(world)?;
    members.iter().try_for_each(|host| check_containers(host, state))?;
    running.iter().try_for_each(|(host, process)| cluster_network::check(host, process, state))
}

/// Invariant 8: the number of voters matches the cluster's size.
pub(crate) fn check_voters(world: &World) -> Result<(), String> {
    let voters = world.ledger.members().voters.len();
    let members = world.ledger.newest.nodes.len();
    if voters == voter_count(members) {
        return Ok(());
    }
    Err(format!("{voters} of {members} members vote"))
}

/// Checks that every acknowledged write took effect exactly once.
pub(crate) fn check_acknowledged_writes(world: &World) -> Result<(), String> {
    world.clients.history.check()?;
    let state = &world.ledger.newest;
    state.check().map_err(|violation| format!("{violation:?}"))?;
    for (name, revision, value) in world.clients.history.written() {
        let number = revision.to_string();
        let tells = |event: &&AuditEvent| {
            let says = |key, what: &str| event.payload.get(key).is_some_and(|v| v == what);
            event.kind == AuditType::Apply
                && says("deployment", name.as_str())
                && says("revision", &number)
        };
        let lines = state.audit().filter(tells).count();
        if lines != 1 {
            return Err(format!(
                "invariants 3, 11, 23: {name} {revision} was acknowledged, with {lines} audit lines"
            ));
        }
        let kept = state.revision(name, jaco_model::Revision(revision));
        if kept.is_some_and(|kept| crate::client::value_of(&kept.documents) != value) {
            return Err(format!("invariant 3: {name} {revision} is not what was acknowledged"));
        }
    }
    Ok(())
}

fn check_agreement(running: &[(&Host, &Process)], newest: &State) -> Result<(), String> {
    for (host, process) in running {
        let state = process.member.state();
        let shown = process.published.as_ref().map(|shown| shown.applied_index);
        if state.applied_index != newest.applied_index || shown != Some(newest.applied_index) {
            return Err(format!(
                "{} is at {}, shows {shown:?}, and the newest state is {}",
                host.id, state.applied_index, newest.applied_index
            ));
        }
        if state.hash() != newest.hash() {
            return Err(format!("{} has another state", host.id));
        }
    }
    Ok(())
}

fn check_leader(running: &[(&Host, &Process)]) -> Result<(), String> {
    let leads = |process: &&Process| process.cores.raft.core.status().role == Role::Leader;
    let leaders: Vec<u64> =
        running.iter().map(|(_, p)| *p).filter(leads).map(|p| p.raft_id).collect();
    let [leader] = leaders[..] else {
        return Err(format!("{} members lead", leaders.len()));
    };
    let follows = |process: &Process| process.cores.raft.core.status().leader == Some(leader);
    match running.iter().find(|(_, process)| !follows(process)) {
        Some((host, _)) => Err(format!("{} does not follow the leader", host.id)),
        None => Ok(()),
    }
}

/// Returns true if the node is ready and not leaving, or if its removal waits for an operator to
/// resolve a paused rollout or a volume.
fn is_at_rest(state: &State, node: &Node) -> bool {
    let is_paused = |name: &DeploymentName| {
        let deployment = state.deployments.get(name);
        deployment.is_some_and(|d| deployment_status(state, d).status == DeploymentStatus::Paused)
    };
    let is_held = || {
        state.instances_on(&node.id).any(|of| {
            let replica = state.replicas.get(&of.id.replica);
            is_paused(&of.deployment) || replica.is_some_and(|replica| waits_for_data(replica))
        })
    };
    node.status == NodeStatus::Ready && (node.leaving.is_none() || is_held())
}

fn waits_for_data(replica: &Replica) -> bool {
    replica.waiting.as_ref().is_some_and(|why| why.code == ErrorCode::VolumeWaiting)
}

/// Checks that every deployment is active or reports a reason for not being so.
fn check_deployments(state: &State) -> Result<(), String> {
    for deployment in state.deployments.values() {
        let DeploymentStatusSummary { status, details, .. } = deployment_status(state, deployment);
        let is_explained = match status {
            DeploymentStatus::Active | DeploymentStatus::Stopped => true,
            _ if [HOPELESS, RELEASE].contains(&deployment.name.as_str()) => !details.is_empty(),
            DeploymentStatus::Paused | DeploymentStatus::Stopping => !details.is_empty(),
            DeploymentStatus::Pending
            | DeploymentStatus::Degraded
            | DeploymentStatus::Updating
            | DeploymentStatus::Deleting => false,
        };
        // Data on a node that is or was being removed waits for an operator.
        let mut replicas = state.replicas.values().filter(|of| of.deployment == deployment.name);
        let leaves = |node| state.nodes.get(node).is_none_or(|node| node.leaving.is_some());
        let lacks_data = state.volumes.values().any(|of| leaves(&of.node))
            && replicas.any(|of| waits_for_data(of));
        if !is_explained && !lacks_data {
            return Err(format!("{} is {status:?}: {details:?}", deployment.name));
        }
    }
    Ok(())
}

/// Checks that a host has no orphans and runs all its ready instances.
fn check_containers(host: &Host, state: &State) -> Result<(), String> {
    let Some(node) = &host.node else { return Ok(()) };
    for facts in host.engine.containers() {
        let instance = facts.instance.as_ref().and_then(|id| state.instances.get(id));
        if instance.is_none_or(|instance| instance.node != *node) {
            return Err(format!("{} has an orphan: {:?}", host.id, facts.instance));
        }
    }
    let missing = state.instances_on(node).find(|instance| {
        instance.status.state.is_ready()
            && !host.engine.by_instance(&instance.id).is_some_and(|facts| facts.running)
    });
    match missing {
        Some(instance) => Err(format!("{} of {} does not run", instance.id, host.id)),
        None => Ok(()),
    }
}

/// Returns the hosts that act as members although they were removed from the state.
pub(crate) fn stale_members(world: &World) -> Vec<HostId> {
    let known = &world.ledger.newest.nodes;
    world
        .hosts
        .iter()
        .filter(|host| host.membership == Membership::Member)
        .filter(|host| host.node.as_ref().is_some_and(|node| !known.contains_key(node)))
        .map(|host| host.id)
        .collect()
}
