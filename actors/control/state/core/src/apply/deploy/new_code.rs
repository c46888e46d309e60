//! Requests the backups before a revision's new code, and records their outcomes (ADR 0135).
//!
//! Each node's backup leaves `pending` once:
//!
//! | by | as |
//! |---|---|
//! | the node's report | what it says |
//! | the scheduler's timeout | too slow |
//! | the loss or removal of the node | node lost |
//! | a later revision | superseded |
//! | a deletion, a rescue, or a switch to other data | interrupted |
//!
//! Tested by `tests/state/data/new_code.rs`.

use super::schedule::stale;
use crate::apply::{Tx, events};
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::data::project_group::has_started;
use crate::rules::deploy::new_code::{Reach, has_same_image};
use crate::{DataGroup, State, is_up_to_date, wanted_count};
use jaco_model::entity::{Instance, Replica, RevisionRecord};
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, Fault, NodeId, Revision, ServiceName, level};
use std::collections::{BTreeMap, BTreeSet};

/// Gives the current revision its new code, if it has any. The caller has just made that revision, and
/// has requested its jobs.
pub(in crate::apply) fn request_backups(tx: &mut Tx<'_>, name: &DeploymentName, is_skipped: bool) {
    if tx.state.feature_level() < level::LOCAL_BACKUPS {
        return;
    }
    let state = tx.state.clone();
    let Some((record, previous)) = state.current(name).zip(last_code(&state, name)) else { return };
    let services = new_services(&state, record, previous);
    if services.is_empty() {
        return;
    }
    let Some(earlier) = state.at_revision(name, previous.number) else { return };
    let data = earlier.local_data(name);
    let mut ungrouped = earlier.ungrouped_data(name);
    ungrouped.retain(|own| !own.omission.reason.is_harmless());
    if data.is_empty() && ungrouped.is_empty() {
        return;
    }
    let reach = Reach::of(&previous.spec, &record.spec, &services);
    ungrouped.retain(|own| reach.has_ungrouped(&own.source));
    let last_request = state.deploys(name).first().map_or(0, |(_, code)| code.request);
    let mut code = NewCode {
        request: tx.unique_number().max(last_request.saturating_add(1)),
        previous: previous.number,
        services,
        reached: BTreeSet::new(),
        backups: BTreeMap::new(),
        omissions: ungrouped.into_iter().map(|own| own.omission).collect(),
        has_run: false,
        awaited_since: None,
    };
    let first_state =
        if is_skipped { DeployBackup::Missing(NoBackup::Skipped) } else { DeployBackup::Pending };
    for reached in data.iter().filter(|own| reach.has_group(&own.group)) {
        let Some(node) = node_with_files(&state, &reached.group) else { continue };
        code.reached.extend(reached.group.services.iter().cloned());
        match reached.to_omission() {
            None => _ = code.backups.insert(node.clone(), first_state.clone()),
            // Each replica with data of its own has a group.
            Some(omission) if code.omissions.contains(&omission) => {}
            Some(omission) => code.omissions.push(omission),
        }
    }
    tx.state.put(RevisionRecord { new_code: Some(code), ..RevisionRecord::clone(record) });
    settle(tx, name, |node| !state.is_alive(node), &DeployBackup::Missing(NoBackup::NodeLost));
    take_over_wait(tx, name);
}

/// Returns true if the revision has code which has yet to run, and which its apply has let go without a backup.
pub(super) fn was_skipped(record: &RevisionRecord) -> bool {
    record.unrun_code().is_some_and(|code| !code.backups.is_empty() && code.is_skipped())
}

/// Returns the last revision before the current one whose code has run.
fn last_code<'a>(state: &'a State, name: &DeploymentName) -> Option<&'a RevisionRecord> {
    let before = state.revision(name, state.deployments.get(name)?.previous?)?;
    let handed_on = before.unrun_code().and_then(|code| state.revision(name, code.previous));
    Some(&**handed_on.unwrap_or(before))
}

fn new_services(
    state: &State,
    record: &RevisionRecord,
    previous: &RevisionRecord,
) -> BTreeSet<ServiceName> {
    let is_new = |service: &&ServiceSpec| {
        !has_same_image(record, previous, &service.name)
            || is_due_job(state, record, service, previous.number)
    };
    record.spec.services.values().filter(is_new).map(|service| service.name.clone()).collect()
}

/// Returns true for a job that the revision runs, or takes over from one after `previous`.
fn is_due_job(
    state: &State,
    record: &RevisionRecord,
    service: &ServiceSpec,
    previous: Revision,
) -> bool {
    let name = &record.spec.name;
    let Some(deployment) = state.deployments.get(name) else { return false };
    if record.spec.job(service).is_none()
        || service.is_scheduled()
        || state.is_waived(name, &service.name)
        || wanted_count(state, deployment, service) == 0
    {
        return false;
    }
    let is_due = |slot: &Replica| {
        let Some(last) = state.newest_instance(slot) else { return true };
        let is_waiting = !has_started(last) && !last.status.state.has_ended();
        !is_up_to_date(state, slot, last) || (is_waiting && last.revision > previous)
    };
    let slots = Vec::from_iter(state.replicas_of(&(name.clone(), service.name.clone())));
    slots.is_empty() || slots.into_iter().any(|slot| is_due(slot))
}

/// Returns the node of a group, unless the group has never started.
fn node_with_files<'a>(state: &State, group: &'a DataGroup) -> Option<&'a NodeId> {
    let has_record = group.parts.iter().any(|(_, source)| !state.records_of(source).is_empty());
    let has_had_container = |service: &ServiceName| {
        state.replicas_of(&(group.key.deployment.clone(), service.clone())).any(|slot| {
            slot.past.iter().any(has_started)
                || state.instances_of(&slot.id).any(|instance| has_started(instance))
        })
    };
    if has_record || group.services.iter().any(has_had_container) {
        group.node.as_ref()
    } else {
        None
    }
}

/// Begins the wait for the replicas that have waited for the revision before, which report nothing new.
fn take_over_wait(tx: &mut Tx<'_>, name: &DeploymentName) {
    let state = tx.state.clone();
    for instance in state.instances_in(name) {
        note_instance(tx, instance);
    }
    for service in state.services_with_replicas(name) {
        for replica in state.replicas_of(&(name.clone(), service)) {
            note_replica(tx, replica);
        }
    }
}

/// Begins the wait if the scheduler holds a slot back for the backups.
pub(super) fn note_replica(tx: &mut Tx<'_>, replica: &Replica) {
    if replica.waiting.as_ref().is_some_and(Fault::awaits_deploy_backup) {
        begin_wait(tx, &replica.deployment);
    }
}

/// Takes from the status of an instance that new code waits, or has got a container.
pub(super) fn note_instance(tx: &mut Tx<'_>, instance: &Instance) {
    let name = &instance.deployment;
    let Some((record, _)) = tx.state.unrun_code_of(instance) else { return };
    let number = record.number;
    let is_current = tx.state.current(name).is_some_and(|current| current.number == number);
    if is_current && instance.status.fault.as_ref().is_some_and(Fault::awaits_deploy_backup) {
        begin_wait(tx, name);
    }
    // A container from before the request does not start until the backups have ended.
    let is_held = instance.status.started_at.is_none() && tx.state.awaits_deploy_backups(instance);
    if has_started(instance) && !is_held {
        update(tx, name, number, |code| code.has_run = true);
        settle(tx, name, |_| true, &DeployBackup::Missing(NoBackup::CodeHasRun));
    }
}

fn begin_wait(tx: &mut Tx<'_>, name: &DeploymentName) {
    let Some(number) = pending_revision(tx.state, name) else { return };
    let now = tx.now;
    update(tx, name, number, |code| code.awaited_since = code.awaited_since.or(Some(now)));
}

/// Records a node's outcome. A late one is dropped, because it may have writes of the new code.
pub(in crate::apply) fn on_report(
    tx: &mut Tx<'_>,
    sender: &NodeId,
    name: &DeploymentName,
    request: u64,
    outcome: &DeployBackup,
) {
    if is_pending(tx.state, name, request) {
        settle(tx, name, |node| node == sender, outcome);
    } else if is_injected(InjectedBug::LateBackupReport) {
        let deploy = tx.state.deploys(name).into_iter().find(|(_, code)| code.request == request);
        let Some(number) = deploy.map(|(record, _)| record.number) else { return };
        update(tx, name, number, |code| _ = code.backups.insert(sender.clone(), outcome.clone()));
    }
}

pub(in crate::apply) fn end_wait(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    request: u64,
) -> Result<(), Fault> {
    if !is_pending(tx.state, name, request) {
        return Err(stale(format!("the backups of \"{name}\" have ended")));
    }
    give_up(tx, name, NoBackup::TooSlow);
    Ok(())
}

/// Ends the pending backups of a deployment.
pub(in crate::apply) fn give_up(tx: &mut Tx<'_>, name: &DeploymentName, reason: NoBackup) {
    settle(tx, name, |_| true, &DeployBackup::Missing(reason));
}

/// Ends the pending backups of the current revision, which a later one is about to replace. That one
/// may hold the containers back in turn, so none is released here.
pub(super) fn supersede(tx: &mut Tx<'_>, name: &DeploymentName) {
    store_outcome(tx, name, |_| true, &DeployBackup::Missing(NoBackup::Superseded));
}

/// Ends the pending backups of all deployments on the nodes for which `is_affected` holds.
pub(in crate::apply) fn give_up_on_nodes(
    tx: &mut Tx<'_>,
    is_affected: impl Fn(&NodeId) -> bool,
    reason: NoBackup,
) {
    let outcome = DeployBackup::Missing(reason);
    for name in tx.state.deployments.clone().keys() {
        settle(tx, name, &is_affected, &outcome);
    }
}

/// Stores an outcome, and counts the containers that may start now as having run.
fn settle(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_affected: impl Fn(&NodeId) -> bool,
    outcome: &DeployBackup,
) {
    if !store_outcome(tx, name, is_affected, outcome) || tx.state.pending_code(name).is_some() {
        return;
    }
    let instances = Vec::from_iter(tx.state.instances_in(name).cloned());
    for instance in instances {
        note_instance(tx, &instance);
    }
}

/// Returns true if one of the nodes had a pending backup.
fn store_outcome(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_affected: impl Fn(&NodeId) -> bool,
    outcome: &DeployBackup,
) -> bool {
    let Some(number) = pending_revision(tx.state, name) else { return false };
    let mut nodes = Vec::new();
    update(tx, name, number, |code| {
        for (node, backup) in &mut code.backups {
            if *backup == DeployBackup::Pending && is_affected(node) {
                backup.clone_from(outcome);
                nodes.push(node.clone());
            }
        }
    });
    for node in &nodes {
        events::deploy_backup_ended(tx, name, node);
    }
    !nodes.is_empty()
}

fn is_pending(state: &State, name: &DeploymentName, request: u64) -> bool {
    state.pending_code(name).is_some_and(|code| code.request == request)
}

fn pending_revision(state: &State, name: &DeploymentName) -> Option<Revision> {
    state.pending_code(name)?;
    state.current(name).map(|record| record.number)
}

fn update(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    number: Revision,
    change: impl FnOnce(&mut NewCode),
) {
    let Some(record) = tx.state.revision(name, number) else { return };
    let mut record = RevisionRecord::clone(record);
    let Some(code) = &mut record.new_code else { return };
    change(code);
    if tx.state.put(record) {
        tx.mark_changed(name);
    }
}
