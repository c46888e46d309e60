//! Retires a deployment that is deleted with its volumes, follows its nodes, and erases it (ADR 0136).
//!
//! The volumes are marked for removal as in any such deletion. Their nodes wait with that removal
//! while the record of the retirement has a task for them.
//!
//! Tested by `tests/previews/retired_deployments.rs` of the API's core.

use super::schedule::{not_found, stale};
use crate::apply::data::retired_services;
use crate::apply::{Tx, events};
use crate::{DeletedDeployment, State, host_of};
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, CopyKey, Deployment, Object, PartKind, Role, Volume};
use jaco_model::local_backup::{Incarnation, LOCAL_KEPT, LocalRepository, RepositoryKey};
use jaco_model::retired_deployment::{
    PendingTask, RETIRED_KEPT_MAX, RETIRED_KEPT_MIN, RetiredDeployment, RetiredKey, RetiredPhase,
    RetiredReport, RetiredTask, RetiredVolume,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, WallMs, level, name};
use std::collections::{BTreeMap, BTreeSet};

/// The time in which a node that is up reports the local repositories of an erased deployment. It is
/// short, because a pipeline that deletes a preview each minute leaves a record each time.
const ERASED_KEPT: Millis = Millis::secs(3_600);

/// Retires the data of a deployment, or the remains of one, before anything of it is removed.
pub(super) fn begin(tx: &mut Tx<'_>, name: &DeploymentName) -> Result<(), Fault> {
    let state = &*tx.state;
    if state.feature_level() < level::RETIRED_DEPLOYMENTS {
        return Ok(());
    }
    check_no_orphaned_standby(state, name)?;
    let incarnation = state.incarnation_of(name).unwrap_or(Incarnation(tx.unique_number()));
    let key = RetiredKey { deployment: name.clone(), incarnation };
    let volumes = named_volumes(state, name);
    let expires_at = tx.now.after(time_kept(tx, name, &volumes));
    let mut retired = RetiredDeployment::new(key, tx.now, expires_at);
    if let Some(remains) = remains(state, name, tx.now) {
        retired.services = remains.retired;
        retired.database_images = remains.database_images;
        retired.has_outside_data = remains.has_outside_data;
    }
    retired.volumes = volumes;
    retired.volumes.extend(restored_anonymous_volumes(state, name));
    let objects = state.objects.values().filter(|own| own.key.deployment.as_ref() == Some(name));
    retired.objects = objects.map(|object| Object::clone(object)).collect();
    assign_nodes(state, &mut retired);
    let has_data = !retired.pending.is_empty()
        || !retired.objects.is_empty()
        || retired.has_outside_data
        || state.local_repositories_of(name).next().is_some();
    if has_data {
        tx.state.put(retired);
    }
    Ok(())
}

/// A standby is erased with its deployment, which must not take the last copy of the data.
fn check_no_orphaned_standby(state: &State, name: &DeploymentName) -> Result<(), Fault> {
    for standby in state.standbys_of(name) {
        let group = &standby.group;
        if standby.whole().is_some_and(|place| !state.nodes.contains_key(&place.source)) {
            let message =
                format!("only its standby has the data of {group}, which cannot be retired");
            let promote = state.command_for_group("promote", group);
            let hint = format!("run `{promote}` first, or erase the data with --purge");
            return Err(Fault::new(ErrorCode::InUse, message).with("hint", hint));
        }
    }
    Ok(())
}

/// Returns the age of the data, within the limits. An incarnation has the time at which it began, and
/// outlasts both a deletion without volumes and a recovery. Data without one counts as old. A volume
/// can be older still, if an earlier release or a deployment of another name has left it.
fn time_kept(tx: &Tx<'_>, name: &DeploymentName, volumes: &[RetiredVolume]) -> Millis {
    let incarnation = tx.state.incarnation_of(name).unwrap_or_default();
    let records = volumes.iter().filter_map(|volume| volume.record.as_ref());
    let times = records.map(|record| record.created_at).chain(tx.state.first_applied_at(name));
    let began_at = times.fold(Tx::time_of_number(incarnation.0), WallMs::min);
    Millis(tx.now.0.saturating_sub(began_at.0).clamp(RETIRED_KEPT_MIN.0, RETIRED_KEPT_MAX.0))
}

/// Returns what a deletion without volumes would leave, or has left.
fn remains(state: &State, name: &DeploymentName, now: WallMs) -> Option<DeletedDeployment> {
    let Some(deployment) = state.deployments.get(name) else {
        return state
            .deleted_deployments
            .get(name)
            .map(|deleted| DeletedDeployment::clone(deleted));
    };
    let retired = retired_services::on_deletion(state, deployment, now);
    state.remains_of(&Deployment { retired, ..Deployment::clone(deployment) }, now)
}

fn named_volumes(state: &State, name: &DeploymentName) -> Vec<RetiredVolume> {
    let leaving: Vec<&Volume> = if state.deployments.contains_key(name) {
        let all = state.volumes.values().map(|volume| &**volume);
        all.filter(|own| own.deployment == *name && !own.removing && !state.is_adopted(own))
            .collect()
    } else {
        state.remaining_volumes(name).collect()
    };
    let mut volumes = Vec::new();
    for volume in leaving {
        let Volume { name, node, .. } = volume;
        let original = CopyKey { name: name.clone(), node: node.clone(), number: 0 };
        let source = match state.primary_copy(name, node) {
            _ if volume.is_written_file() || State::cannot_set_aside(volume) => continue,
            Some(primary) => primary.location(),
            // The node has only data that was replaced.
            None if state.volume_copies.contains_key(&original) => continue,
            None => name.clone(),
        };
        volumes.push(RetiredVolume {
            name: name.clone(),
            node: node.clone(),
            source,
            record: Some(volume.clone()),
            is_erasing: false,
        });
    }
    volumes
}

/// The other anonymous volumes have no record. Their nodes find them by their labels.
fn restored_anonymous_volumes(state: &State, name: &DeploymentName) -> Vec<RetiredVolume> {
    let primaries = state.volume_copies.values().filter(|copy| {
        copy.group.deployment == *name
            && copy.part.kind == PartKind::Anonymous
            && copy.role == Role::Primary
    });
    let volumes = primaries.map(|copy| RetiredVolume {
        name: copy.key.name.clone(),
        node: copy.key.node.clone(),
        source: copy.location(),
        record: None,
        is_erasing: false,
    });
    volumes.collect()
}

/// Gives each member that has data the task to set it aside.
fn assign_nodes(state: &State, retired: &mut RetiredDeployment) {
    let mut nodes = BTreeSet::from_iter(retired.nodes().into_iter().cloned());
    for home in retired.services.values_mut().flat_map(|service| service.homes.values_mut()) {
        if let Some(returned) = state.returned_node(home) {
            home.clone_from(&returned.id);
        }
        nodes.insert(home.clone());
    }
    // The files of a recovery may not have returned yet.
    if let Some(recovery) = state.retired_deployments.get(&retired.key) {
        nodes.extend(recovery.pending.keys().cloned());
    }
    for node in nodes {
        if state.nodes.contains_key(&node) {
            retired.pending.insert(node, RetiredTask::SetAside.into());
        } else {
            lose_node(retired, &node);
        }
    }
}

/// Returns true if the deletion of a deployment also removes the volumes that cannot be set aside.
pub(in crate::apply) fn erases_at_once(state: &State, deployment: &Deployment) -> bool {
    let key =
        RetiredKey { deployment: deployment.name.clone(), incarnation: deployment.incarnation };
    let record = state.retired_deployments.get(&key);
    state.feature_level() < level::RETIRED_DEPLOYMENTS
        || record.is_some_and(|retired| retired.phase == RetiredPhase::Erased)
}

/// Erases all retired deployments and local backups of a name.
pub(super) fn purge(tx: &mut Tx<'_>, name: &DeploymentName) {
    let mut records = Vec::from_iter(tx.state.retired_deployments_of(name).cloned());
    let present = tx.state.incarnation_of(name);
    if let Some(incarnation) = present
        && records.iter().all(|retired| retired.key.incarnation != incarnation)
    {
        let key = RetiredKey { deployment: name.clone(), incarnation };
        records.push(RetiredDeployment::new(key, tx.now, tx.now));
    }
    for mut retired in records.into_iter().filter(|retired| retired.phase != RetiredPhase::Erased) {
        // A runtime removes only the anonymous volumes that it has observed, and keeps those of a service
        // that is declared again. Without a task, the next deployment of the name could mount them.
        if present == Some(retired.key.incarnation)
            && let Some(remains) = remains(tx.state, name, tx.now)
        {
            retired.services = remains.retired;
            assign_nodes(tx.state, &mut retired);
        }
        erase(tx, &retired);
    }
    erase_repositories(tx.state, |key| key.deployment == *name);
    tx.mark_changed(name);
    tx.audit(AuditType::Delete, &[("deployment", name.to_string()), ("purge", true.to_string())]);
}

pub(in crate::apply) fn expire(tx: &mut Tx<'_>, key: &RetiredKey) -> Result<(), Fault> {
    let record = tx.state.retired_deployments.get(key).cloned();
    let due = record.filter(|retired| retired.due_at().is_some_and(|due| due <= tx.now));
    let retired = due.ok_or_else(|| stale(format!("retired deployment {} stays", key.id())))?;
    // By then, a node that is away has expired its local backups by its own clock.
    let backups_end = retired.retired_at.after(LOCAL_KEPT);
    let is_node_away = tx.state.nodes.keys().any(|node| !tx.state.is_alive(node));
    if retired.is_kept() {
        erase(tx, &retired);
    } else if is_node_away && tx.now < backups_end {
        let expires_at = backups_end;
        tx.state.put(RetiredDeployment { expires_at, ..RetiredDeployment::clone(&retired) });
    } else {
        tx.state.take::<RetiredDeployment>(key);
    }
    Ok(())
}

fn erase(tx: &mut Tx<'_>, retired: &RetiredDeployment) {
    let key = &retired.key;
    let mut pending = BTreeMap::new();
    for node in retired.nodes() {
        let is_unmoved = retired.pending.contains_key(node);
        let task = if is_unmoved { RetiredTask::EraseUnmoved } else { RetiredTask::Erase };
        pending.insert(node.clone(), PendingTask::from(task));
    }
    let mut volumes = retired.volumes.clone();
    volumes.iter_mut().for_each(|volume| volume.is_erasing = true);
    let empty = RetiredDeployment::new(key.clone(), retired.retired_at, tx.now.after(ERASED_KEPT));
    tx.state.put(RetiredDeployment { phase: RetiredPhase::Erased, volumes, pending, ..empty });
    erase_repositories(tx.state, |own| {
        own.deployment == key.deployment && own.incarnation == key.incarnation
    });
}

fn erase_repositories(state: &mut State, is_meant: impl Fn(&RepositoryKey) -> bool) {
    for repository in state.local_repositories.clone().values().filter(|own| is_meant(&own.key)) {
        state.put(LocalRepository { is_erased: true, ..LocalRepository::clone(repository) });
    }
}

pub(in crate::apply) fn remove_volume(
    tx: &mut Tx<'_>,
    key: &RetiredKey,
    name: &str,
    node: &NodeId,
) -> Result<Reply, Fault> {
    let unknown = || not_found("volume", key.location_of(name));
    let record = tx.state.retired_deployments.get(key).ok_or_else(unknown)?;
    let mut retired = RetiredDeployment::clone(record);
    let meant = retired.volumes.iter_mut().find(|own| own.name == name && own.node == *node);
    meant.ok_or_else(unknown)?.is_erasing = true;
    retired.missing.insert(name.to_owned());
    tx.state.put(retired);
    // The audit log has readers who must not learn what is retired.
    let facts = [("retired", key.id()), ("host", host_of(tx.state, node))];
    tx.audit(AuditType::VolumeRemove, &facts);
    Ok(Reply::Done)
}

/// Drops the secrets and configs whose content the cluster has lost.
pub(in crate::apply) fn remove_objects(state: &mut State, is_lost: impl Fn(&Object) -> bool) {
    for record in state.retired_deployments.clone().values() {
        let mut retired = RetiredDeployment::clone(record);
        retired.objects.retain(|object| !is_lost(object));
        state.put(retired);
    }
}

/// Ignores the report of a task that another has replaced, and one about an earlier deletion.
pub(in crate::apply) fn on_report(
    tx: &mut Tx<'_>,
    node: &NodeId,
    key: &RetiredKey,
    retired_at: WallMs,
    report: &RetiredReport,
) {
    let record = tx.state.retired_deployments.get(key);
    let Some(record) = record.filter(|retired| retired.retired_at == retired_at) else { return };
    let mut retired = RetiredDeployment::clone(record);
    let current_task = retired.task_of(node);
    match report {
        RetiredReport::Done { task, volumes } if current_task == Some(*task) => {
            retired.pending.remove(node);
            drop_volumes(&mut retired, |own| own.node == *node && !volumes.contains(&own.name));
            add_anonymous(&mut retired, node, volumes);
        }
        RetiredReport::Hindered { task, fault } if current_task == Some(*task) => {
            let hindered = PendingTask { task: *task, fault: Some(fault.clone()) };
            let earlier = retired.pending.insert(node.clone(), hindered);
            if earlier.is_some_and(|earlier| earlier.fault.is_none()) {
                events::retirement_hindered(tx, key, node);
            }
        }
        RetiredReport::Gone { volumes, is_for_space } => {
            let n_missing = retired.missing.len();
            drop_volumes(&mut retired, |own| own.node == *node && volumes.contains(&own.name));
            if retired.missing.len() > n_missing {
                events::retired_volumes_lost(tx, key, node, *is_for_space);
            }
        }
        RetiredReport::Done { .. } | RetiredReport::Hindered { .. } => return,
    }
    tx.state.put_retired(retired);
    tx.mark_changed(&key.deployment);
}

fn add_anonymous(retired: &mut RetiredDeployment, node: &NodeId, names: &BTreeSet<String>) {
    for name in names {
        if !retired.volumes.iter().any(|own| own.name == *name && own.node == *node) {
            retired.volumes.push(RetiredVolume {
                name: name.clone(),
                node: node.clone(),
                source: name.clone(),
                record: None,
                is_erasing: false,
            });
        }
    }
}

fn drop_volumes(retired: &mut RetiredDeployment, is_gone: impl Fn(&RetiredVolume) -> bool) {
    let gone = Vec::from_iter(retired.volumes.extract_if(.., |volume| is_gone(volume)));
    if retired.is_kept() {
        retired.missing.extend(gone.into_iter().map(|volume| volume.name));
    }
}

/// The host of a removed node expires its volumes by their labels.
pub(in crate::apply) fn remove_node(tx: &mut Tx<'_>, node: &NodeId) {
    for record in tx.state.retired_deployments.clone().values() {
        let mut retired = RetiredDeployment::clone(record);
        lose_node(&mut retired, node);
        tx.state.put_retired(retired);
    }
}

fn lose_node(retired: &mut RetiredDeployment, node: &NodeId) {
    retired.pending.remove(node);
    drop_volumes(retired, |volume| volume.node == *node);
    for service in retired.services.values_mut() {
        let is_database = service.is_database;
        for (replica, _) in service.homes.extract_if(.., |_, home| *home == *node) {
            if is_database {
                retired.missing.insert(name::anonymous_volumes(&replica));
            }
        }
    }
}
