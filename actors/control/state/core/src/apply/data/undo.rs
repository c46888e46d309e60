//! Performs an undo: one restore or promotion for each group, all tied to one revision (ADR 0135).
//!
//! | phase | entered |
//! |---|---|
//! | `filling` | by each restore, while the services run |
//! | `filled` | by each operation, with its node's `Filled` |
//! | `stopping` | by all, once the last one is filled |
//! | `switched` | by all, in the entry that makes the revision |
//! | `failed` | by all, if one ends before the switch |
//!
//! Tested by the scheduler's `tests/scheduler/undo.rs`.

use super::destinations::{self, Destination};
use super::{
    abandon, advance, begin, check_idle, copies, fail, failure, promotions, restores, switch,
    tied_revisions,
};
use crate::apply::deploy::schedule::stale;
use crate::apply::{Tx, jobs};
use crate::rules::data::retired_copies::RetiredSet;
use crate::rules::deploy::way_back::Origin;
use crate::{DataGroup, ReturningGroup, State, host_of};
use jaco_model::command::{NewRestore, Reply, Rollback};
use jaco_model::entity::{
    Backup, CopyKey, DataOperation, DataPhase, DataWork, GroupKey, PendingRevision, PromoteWork,
    RestoreOptions, RestoreWork, RevisionCommand, RevisionRecord, Role, TiedRevision, VolumeCopy,
};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::undo::{ReplacedPart, RetiredCopy, UndoChoice};
use jaco_model::{DeploymentName, ErrorCode, Fault};

/// Returns the reply to a repeated command, which joins the work or finds it done.
pub(in crate::apply) fn repetition(state: &State, rollback: &Rollback) -> Option<Reply> {
    let name = &rollback.deployment;
    rollback.undo.as_ref()?;
    if let Some(first) = state.unswitched_undo(name).first() {
        let pending = first.tied_revision()?.pending_rollback()?;
        return (pending.to == rollback.to).then_some(Reply::Operation { id: first.id });
    }
    let deployment = state.deployments.get(name).filter(|own| own.deleting.is_none())?;
    state.has_returned_to(name, rollback.to?).then(|| Reply::Revised {
        revision: deployment.revision,
        previous: deployment.previous,
        changed: false,
        restored: rollback.to,
    })
}

/// Starts the operations, and replies with the first. The caller must take all back if it fails.
pub(in crate::apply) fn start(
    tx: &mut Tx<'_>,
    rollback: &Rollback,
    shown: &UndoChoice,
) -> Result<Reply, Fault> {
    let name = &rollback.deployment;
    let accepted = tied_revisions::accept(tx, name, RevisionCommand::Rollback(rollback.clone()))?;
    let way = tx.state.way_back(name, rollback.to)?;
    if rollback.to != Some(way.to) || way.choice() != *shown {
        let message = format!("the data to which \"{name}\" would return has changed meanwhile");
        return Err(Fault::new(ErrorCode::RevisionConflict, message).with_deployment(name));
    }
    let revision = TiedRevision { locked_services: way.locked_services, ..accepted };
    let mut ids = Vec::new();
    for returning in &way.groups {
        ids.push(start_operation(tx, returning, revision.clone())?);
    }
    Ok(Reply::Operation { id: ids[0] })
}

fn start_operation(
    tx: &mut Tx<'_>,
    returning: &ReturningGroup,
    revision: TiedRevision,
) -> Result<u64, Fault> {
    let ReturningGroup { group, member, node, origin, .. } = returning;
    let stopped = tx.state.stopped_by_restore(group, member.as_ref(), node);
    promotions::check_right(tx, &stopped)?;
    give_up_backup(tx, &group.key);
    check_idle(tx.state, &group.key)?;
    promotions::check_not_locked(tx.state, &group.key)?;
    match origin {
        Origin::Backup(backup) => start_restore(tx, returning, backup, revision),
        Origin::Copies(keys) => {
            let work = PromoteWork {
                skips_jobs: true,
                member: member.clone(),
                revision: Some(revision),
                ..checked_promotion(tx.state, returning, &stopped, keys)?
            };
            Ok(promotions::begin_checked(tx, &group.key, node, work))
        }
    }
}

/// Ends the group's backup, which must not delay the way back from a bad revision.
pub(super) fn give_up_backup(tx: &mut Tx<'_>, key: &GroupKey) {
    if let Some(backup) = tx.state.open_operation(key).filter(|open| !open.replaces_data()).cloned()
    {
        abandon(tx, &backup, Fault::new(ErrorCode::RunCanceled, "a rollback has taken its place"));
    }
}

fn start_restore(
    tx: &mut Tx<'_>,
    returning: &ReturningGroup,
    backup: &Backup,
    revision: TiedRevision,
) -> Result<u64, Fault> {
    let ReturningGroup { group, member, node, parts, .. } = returning;
    let parts = parts.iter();
    let destinations = Vec::from_iter(
        parts.map(|own| Destination::new(&own.saved, (own.part.clone(), own.source.clone()))),
    );
    destinations::check(tx.state, group, member.as_ref(), &destinations, node)?;
    let new = NewRestore {
        group: group.key.clone(),
        target: LOCAL_TARGET.to_owned(),
        from: GroupKey::of_project(group.key.deployment.clone()),
        backup: backup.clone(),
        node: node.clone(),
        options: RestoreOptions { skips_jobs: true, overwrites: false },
        member: member.clone(),
        replay: None,
    };
    let work = RestoreWork {
        repository: new.from.to_string(),
        backup: backup.clone(),
        copies: copies::add_filling(tx, &group.key, node, destinations, backup.time),
        blocks_start: false,
        has_incomplete_files: false,
        skips_jobs: true,
        overwritten: Vec::new(),
        member: member.clone(),
        replay: None,
        revision: Some(revision),
    };
    let id = begin(tx, &group.key, LOCAL_TARGET, node, DataWork::Restore(work));
    restores::audit_start(tx, &new);
    Ok(id)
}

fn checked_promotion(
    state: &State,
    returning: &ReturningGroup,
    stopped: &DataGroup,
    keys: &[CopyKey],
) -> Result<PromoteWork, Fault> {
    let copies = keys.iter().filter_map(|key| state.volume_copies.get(key)).map(|copy| &**copy);
    let set =
        RetiredSet { node: &returning.node, retired_at: returning.time, copies: copies.collect() };
    promotions::checked_work(state, stopped, &set)
}

/// Returns the parts that the restore of an undo replaces, or `None` if one is no longer the group's. They
/// were not matched by their paths, which the undone revision may have changed.
pub(super) fn destinations_of(
    state: &State,
    group: &DataGroup,
    work: &RestoreWork,
) -> Option<Vec<Destination>> {
    let mut destinations = Vec::new();
    for (saved, key) in &work.copies {
        destinations.push(Destination::new(saved, group.part_of(state.volume_copies.get(key)?)?));
    }
    Some(destinations)
}

/// Records that the copies of an operation are whole. The last one lets the services stop.
pub(super) fn filled(tx: &mut Tx<'_>, operation: &DataOperation) {
    advance(tx, operation, DataPhase::Filled);
    let state = tx.state.clone();
    let all = state.unswitched_undo(&operation.group.deployment);
    if all.iter().any(|own| own.phase != DataPhase::Filled) {
        return;
    }
    for own in &all {
        if let Err(fault) = check_again(&state, own) {
            return fail(tx, own, fault);
        }
    }
    for own in all {
        advance(tx, own, DataPhase::Stopping);
    }
}

fn check_again(state: &State, operation: &DataOperation) -> Result<(), Fault> {
    if !state.is_alive(&operation.node) {
        let host = host_of(state, &operation.node);
        return Err(Fault::new(ErrorCode::NodeLost, format!("{host} is down")).with_host(host));
    }
    let pending = operation.tied_revision().and_then(TiedRevision::pending_rollback);
    let chosen_after =
        pending.and_then(|rollback| rollback.undo.as_ref()).map(|own| own.newest_change);
    let newest = state.newest_data_change(&operation.group.deployment).map(|record| record.number);
    if newest != chosen_after {
        let message = "further new code has started meanwhile, and may have changed other data";
        return Err(failure(operation, message));
    }
    let name = &operation.group.deployment;
    let target = pending.and_then(|rollback| state.revision(name, rollback.to?));
    state.check_other_code_can_stop(target.ok_or_else(|| restores::changed(operation))?)?;
    restores::check_again(state, operation)
}

/// Makes the switches of all operations and their revision, or fails them all.
pub(super) fn switch_all(tx: &mut Tx<'_>, operation: &DataOperation) -> Result<(), Fault> {
    let before = tx.state.clone();
    let name = &operation.group.deployment;
    let all = before.unswitched_undo(name);
    let too_early = || stale(format!("the services of {name} have not stopped for a rollback"));
    if all.iter().any(|own| switch::lock_ready_to_switch(&before, own).is_none()) {
        return Err(too_early());
    }
    let pending = operation.tied_revision().and_then(|tied| tied.pending.as_deref());
    let pending = pending.ok_or_else(too_early)?;
    for own in &all {
        if let Err(fault) = check_again(&before, own) {
            fail(tx, own, fault);
            return Ok(());
        }
    }
    if let Err(fault) = tx.atomically(|tx| replace_code_and_data(tx, name, &all, pending)) {
        fail(tx, operation, fault);
    }
    Ok(())
}

fn replace_code_and_data(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    operations: &[&DataOperation],
    pending: &PendingRevision,
) -> Result<(), Fault> {
    // All have the same locked services.
    let first = operations[0];
    let mut replaced_data: Vec<ReplacedPart> = Vec::new();
    let mut retired = Vec::new();
    for operation in operations {
        // An earlier switch has ended the lost instances, which all locks have.
        let before = tx.state.clone();
        let lock = switch::lock_ready_to_switch(&before, operation)
            .ok_or_else(|| restores::changed(operation))?;
        switch::replace_data(tx, &before, &lock);
        replaced_data.extend(replaced_parts(&before, tx.state, operation, &lock.group));
        retired.extend(retired_standby_copies(&before, tx.state, &operation.group));
    }
    retired
        .extend(replaced_data.iter().filter_map(|part| Some(part.retired.as_ref()?.key.clone())));
    for key in &retired {
        let copy = VolumeCopy::clone(&tx.state.volume_copies[key]);
        tx.state.put(VolumeCopy { is_retired_by_undo: true, ..copy });
    }
    restores::request_start_of_locked(tx, first);
    tied_revisions::make_revision(tx, pending)?;
    if let Some(record) = tx.state.current(name).cloned() {
        tx.state.put(RevisionRecord { replaced_data, ..RevisionRecord::clone(&record) });
    }
    for operation in operations {
        tied_revisions::update_parts(tx, operation);
    }
    jobs::runs::cancel_undone(tx, first);
    Ok(())
}

/// Compares the copies from before and after the switch of an operation.
fn replaced_parts(
    before: &State,
    after: &State,
    operation: &DataOperation,
    group: &DataGroup,
) -> Vec<ReplacedPart> {
    let was_in_use = |key: &CopyKey| {
        Some(&key.node) == group.node.as_ref()
            && before.volume_copies.get(key).is_none_or(|old| old.role == Role::Primary)
    };
    let mut replaced = Vec::new();
    for incoming in restores::copies_of(after, operation) {
        let name = incoming.key.name;
        let old = after
            .copies_named(&name)
            .find(|copy| copy.role == Role::Retired && was_in_use(&copy.key));
        let retired = old.map(|copy| RetiredCopy { key: copy.key.clone(), epoch: copy.epoch });
        replaced.push(ReplacedPart { part: incoming.part, name, retired });
    }
    replaced
}

/// Returns the copies that a switch has taken from a group's standby, unless they may be the last ones.
fn retired_standby_copies(before: &State, after: &State, group: &GroupKey) -> Vec<CopyKey> {
    let standby = before.standbys.get(group).filter(|standby| before.source_has_data(standby));
    let Some(place) = standby.and_then(|standby| standby.place.as_ref()) else { return Vec::new() };
    let mut keys = place.copies.clone();
    keys.retain(|key| after.volume_copies.get(key).is_some_and(|copy| copy.role == Role::Retired));
    keys
}

/// Returns true for an operation that has ended with another one of its undo, since the caller has read it.
pub(super) fn has_ended_with_other(state: &State, operation: &DataOperation) -> bool {
    operation.is_undo()
        && state.data_operations.get(&operation.id).is_none_or(|stored| stored.phase.has_ended())
}

/// Returns the other operations of an undo that ends before its switch, each with its error.
pub(super) fn ending_with(
    state: &State,
    ended: &DataOperation,
    cause: &Fault,
) -> Vec<(DataOperation, Fault)> {
    if !ended.is_undo() || ended.phase >= DataPhase::Switched {
        return Vec::new();
    }
    let message = format!("{} cannot go back with it: {}", ended.subject(), cause.message);
    let fault = Fault { message, ..cause.clone() };
    let others = state.unswitched_undo(&ended.group.deployment).into_iter();
    others.filter(|own| own.id != ended.id).map(|own| (own.clone(), fault.clone())).collect()
}
