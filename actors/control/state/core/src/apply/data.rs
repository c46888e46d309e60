//! Backups, restores, moves and standbys of volumes. This file dispatches the changes, and stores and
//! ends operations.
//!
//! | file | decides |
//! |---|---|
//! | `targets` | which targets exist, and who may name one |
//! | `backups` | the start and the result of a backup |
//! | `local_backups` | the nodes' records of their local backups, and which of those can be restored |
//! | `restores` | the start of a restore, and its progress up to the switch |
//! | `promotions` | the start of a promotion, and the copies that it may take |
//! | `moves` | the start of a move, and its progress up to the switch |
//! | `upgrades` | the start of an upgrade and of the way back from it, and its progress up to the switch |
//! | `tied_revisions` | the revision that begins with a switch |
//! | `undo` | the restores and promotions that take code and data back together |
//! | `standbys` | the place of a standby, the reports of its node, and its clones |
//! | `standby_checks` | which groups cannot have a standby |
//! | `standby_changes` | the fate of a standby when its group or its nodes change |
//! | `standby_promotions` | the start of the promotion of a standby, and its end without a switch |
//! | `sync` | the record by which a group is in sync |
//! | `takeovers` | the fate of a lost primary after a promotion |
//! | `former_standbys` | which retired standbys are removed before they expire |
//! | `found_copies` | the role of a copy whose marker contradicts the state |
//! | `move_checks` | which groups cannot move |
//! | `destinations` | which copy each part of a backup fills |
//! | `switch_checks` | on which node a switch is allowed, and whose data it must not replace |
//! | `switch` | the change of the primaries, and of the places of the slots |
//! | `mounted_volumes` | which volumes move with the slots of a switch, and which forbid it |
//! | `copies` | the removal of copies, also with their volumes and nodes |
//! | `groups` | the records and operations of groups that another command has changed |
//! | `reports` | which reports of a node count |
//!
//! Tested by `tests/state/data/backups.rs`, and with the scheduler by its scripts `70_backups.txt` to
//! `87_drains_with_data.txt` and its `tests/scheduler/data.rs`.

pub(super) mod anonymous_volumes;
pub(super) mod arrivals;
mod backups;
pub(super) mod copies;
pub(super) mod data_constraints;
pub(super) mod data_placement;
mod destinations;
pub(super) mod directories;
pub(super) mod former_homes;
mod former_standbys;
mod found_copies;
pub(super) mod groups;
mod local_backups;
pub(super) mod lost_data;
mod mounted_volumes;
mod move_checks;
mod moved_paths;
pub(super) mod moves;
pub(super) mod observed_binds;
pub(super) mod pinned;
pub(super) mod project_members;
mod promotions;
mod reports;
mod restores;
pub(super) mod retired_services;
pub(super) mod standby_changes;
pub(super) mod standby_checks;
mod standby_parts;
mod standby_promotions;
mod standbys;
mod switch;
mod switch_checks;
mod sync;
mod takeovers;
mod targets;
pub(super) mod tied_revisions;
pub(super) mod undo;
pub(super) mod upgrades;
pub(super) mod volume;
pub(super) mod written_file;

pub(super) use backups::start_now as start_backup;
pub(super) use reports::report;
pub(super) use restores::start_first;

use super::deploy::schedule::stale;
use super::deploy::{new_code, retirement};
use super::{Tx, events};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::data_operation::kind_of;
use crate::{State, host_of};
use jaco_model::command::{DataChange, DataStep, Reply};
use jaco_model::entity::{AuditType, DataOperation, DataPhase, DataWork, GroupKey};
use jaco_model::new_code::NoBackup;
use jaco_model::{ErrorCode, Fault, Millis, NodeId};

/// The number of ended operations that stay for each group.
const ENDED_KEPT: usize = 3;

/// The age from which an ended operation is dropped, so that those of deleted groups go too.
const ENDED_AGE: Millis = Millis::secs(7 * 86_400);

pub(super) fn change(tx: &mut Tx<'_>, change: &DataChange) -> Result<Reply, Fault> {
    let started = |id| Reply::Operation { id };
    match change {
        DataChange::StoreTarget(target) => targets::store(tx, target),
        DataChange::RemoveTarget { name } => targets::remove(tx, name),
        DataChange::BackUp { group } => backups::start_now(tx, group).map(started),
        DataChange::BackUpLocally { group } => backups::request_local(tx, group).map(started),
        DataChange::Restore(new) => restores::start(tx, new, false).map(started),
        DataChange::Promote(new) => promotions::start(tx, new).map(started),
        DataChange::Move(new) => Ok(started(moves::CheckedMove::of(tx, new)?.start(tx))),
        DataChange::PromoteStandby { group, skips_jobs } => {
            standby_promotions::start_for_user(tx, group, *skips_jobs).map(started)
        }
        DataChange::Cancel { group } => cancel(tx, group).map(started),
        DataChange::Acknowledge { group } => backups::acknowledge(tx, group),
        DataChange::RemoveCopy(key) => copies::remove(tx, key),
        DataChange::RemoveRetiredVolume { key, name, node } => {
            retirement::remove_volume(tx, key, name, node)
        }
        DataChange::RemoveRetiredObjects => {
            retirement::remove_objects(tx.state, |_| true);
            Ok(Reply::Done)
        }
    }
}

pub(super) fn step(tx: &mut Tx<'_>, step: &DataStep) -> Result<(), Fault> {
    match step {
        DataStep::BackUp { group, time } => backups::start_due(tx, group, *time),
        DataStep::Fail { operation, fault } => {
            fail(tx, &unswitched(tx.state, *operation)?, fault.clone());
            Ok(())
        }
        DataStep::Switch { operation } => switch::switch(tx, &unswitched(tx.state, *operation)?),
        DataStep::Standby { group, step } => standbys::step(tx, group, step),
        DataStep::Expire(key) => copies::expire(tx, key),
        DataStep::ExpireService { deployment, service } => {
            retired_services::expire(tx, deployment, service)
        }
        DataStep::ExpireDeployment(key) => retirement::expire(tx, key),
        DataStep::EndBackupWait { deployment, request } => {
            new_code::end_wait(tx, deployment, *request)
        }
        DataStep::Stop { operation } => moves::stop(tx, &unswitched(tx.state, *operation)?),
        DataStep::Finish { operation } => moves::finish(tx, &unswitched(tx.state, *operation)?),
    }
}

/// Fails the operations that a rescue or a restore of the cluster has interrupted. Their nodes may
/// have got further in the entries that are lost, and a repeated overwrite would destroy newer data.
pub(super) fn interrupt(tx: &mut Tx<'_>) {
    let state = tx.state.clone();
    let is_interrupted =
        |open: &&DataOperation| open.phase != DataPhase::Switched || open.is_overwriting();
    for operation in state.open_operations().filter(is_interrupted) {
        let message = "the cluster was rescued or restored meanwhile";
        fail(tx, operation, failure(operation, message));
    }
    sync::on_recovery(tx);
    new_code::give_up_on_nodes(tx, |_| true, NoBackup::Interrupted);
}

/// Fails the operations of a node that is being removed, and drops the copies that go with it.
pub(super) fn remove_node(tx: &mut Tx<'_>, node: &NodeId) {
    let state = tx.state.clone();
    let needs_node = |open: &&DataOperation| {
        open.node == *node || (open.involves(node) && open.phase < DataPhase::Switched)
    };
    for operation in state.open_operations().filter(needs_node) {
        let host = host_of(&state, node);
        let fault = Fault::new(ErrorCode::NodeLost, format!("{host} was removed"));
        fail(tx, operation, fault.with_host(host));
    }
    lost_data::bind_databases(tx, node);
    copies::remove_node(tx, node);
    local_backups::remove_node(tx, node);
    retirement::remove_node(tx, node);
    new_code::give_up_on_nodes(tx, |other| other == node, NoBackup::NodeLost);
}

fn cancel(tx: &mut Tx<'_>, key: &GroupKey) -> Result<u64, Fault> {
    let found = tx.state.open_operation(key).or(tx.state.restore_locking_group(key));
    let Some(operation) = found.cloned() else {
        let message = format!("no backup or restore of {key} is in progress");
        return Err(Fault::new(ErrorCode::NotFound, message).with("kind", "operation"));
    };
    let kind = kind_of(&operation);
    if operation.phase == DataPhase::Switched {
        return Err(has_switched(tx.state, &operation));
    }
    let cause = Fault::new(ErrorCode::RunCanceled, format!("canceled by {}", tx.identity));
    if !operation.has_incomplete_files() {
        abandon(tx, &operation, cause);
    } else if operation.phase.has_ended() {
        return Err(incomplete_files(tx.state, &operation));
    } else {
        // Only this attempt ends. The services go on waiting for one that succeeds.
        fail(tx, &operation, cause);
    }
    audit(tx, AuditType::VolumeCancel, key, &[("operation", kind.to_owned())]);
    Ok(operation.id)
}

fn has_switched(state: &State, operation: &DataOperation) -> Fault {
    let kind = kind_of(operation);
    let (done, hint) = if operation.as_move().is_some() {
        let host = host_of(state, &operation.node);
        (format!("switched to {host}"), "another move takes the data back")
    } else if operation.tied_revision().is_some() {
        ("replaced the data".to_owned(), "`jaco rollback --restore-data` takes it back")
    } else {
        ("replaced the data".to_owned(), "another restore brings other data back")
    };
    let message = format!("the {kind} of {} has already {done}", operation.group);
    Fault::new(ErrorCode::InUse, message).with("operation", kind).with("hint", hint)
}

fn incomplete_files(state: &State, operation: &DataOperation) -> Fault {
    let key = &operation.group;
    let message = format!("the files of {key} are incomplete since an overwrite has failed");
    let hint = state.ways_after_failure(operation);
    Fault::new(ErrorCode::InUse, message).with("operation", "restore").with("hint", hint)
}

/// Returns the group with this key.
fn find(tx: &Tx<'_>, key: &GroupKey) -> Result<DataGroup, Fault> {
    tx.live_deployment(&key.deployment)?;
    tx.state.group(key).ok_or_else(|| {
        let fault = Fault::new(ErrorCode::NotFound, format!("{key} has no data"));
        fault.about_data().with_name(key)
    })
}

/// Returns an operation that may still fail.
fn unswitched(state: &State, id: u64) -> Result<DataOperation, Fault> {
    match state.data_operations.get(&id) {
        Some(operation) if operation.phase < DataPhase::Switched => {
            Ok(DataOperation::clone(operation))
        }
        _ => Err(stale(format!("operation {id} has switched or ended"))),
    }
}

/// Fails if the group has an operation.
fn check_idle(state: &State, key: &GroupKey) -> Result<(), Fault> {
    let Some(open) = state.open_operation(key) else { return Ok(()) };
    let kind = kind_of(open);
    let host = host_of(state, &open.node);
    let hint = match open.phase {
        DataPhase::Switched if !state.is_alive(&open.node) => {
            format!("bring {host} back, or run `jaco node remove --force {host}`")
        }
        _ => state.advice_to_wait(open),
    };
    let message = if open.as_move().is_some() {
        format!("a move of {key} to {host} is in progress")
    } else {
        let article = if open.as_upgrade().is_some() { "an" } else { "a" };
        format!("{article} {kind} of {key} is in progress on {host}")
    };
    Err(Fault::new(ErrorCode::InUse, message).with("operation", kind).with("hint", hint))
}

/// Returns the group's backup, move or upgrade that reads from a node which is down, and fails if it has any
/// other operation. A restore or promotion is the answer to a lost node, and must not wait for those.
fn lost_operation(state: &State, key: &GroupKey) -> Result<Option<DataOperation>, Fault> {
    let is_lost = |open: &DataOperation| match open.source() {
        Some(source) => open.phase < DataPhase::Switched && !state.is_alive(source),
        None => matches!(open.work, DataWork::Backup(_)) && !state.is_alive(&open.node),
    };
    match state.open_operation(key) {
        Some(open) if is_lost(open) => Ok(Some(open.clone())),
        _ => check_idle(state, key).map(|()| None),
    }
}

/// Like [`lost_operation`], for a promotion. That also answers the loss of a node on which a move, an
/// upgrade or a standby has just made a new primary, and on which nothing has started yet.
fn overtaken_operation(state: &State, key: &GroupKey) -> Result<Option<DataOperation>, Fault> {
    let stuck = state.open_operation(key).filter(|open| {
        (open.source().is_some() || open.takes_standby())
            && open.phase == DataPhase::Switched
            && !state.can_act(&open.node)
    });
    match stuck {
        Some(open) => Ok(Some(open.clone())),
        None => lost_operation(state, key),
    }
}

/// Stores a new operation and returns its id.
fn begin(tx: &mut Tx<'_>, group: &GroupKey, target: &str, node: &NodeId, work: DataWork) -> u64 {
    // Operations are dropped only here, so the newest always stays and no id is used twice.
    let id = tx.state.data_operations.get_max().map_or(1, |(last, _)| last.saturating_add(1));
    let operation = DataOperation {
        id,
        group: group.clone(),
        target: target.to_owned(),
        work,
        node: node.clone(),
        phase: DataPhase::Waiting,
        created_at: tx.now,
        changed_at: tx.now,
        fault: None,
        target_wait: None,
    };
    store(tx, operation);
    drop_old_operations(tx, group);
    id
}

/// Drops the ended operations that are too old, or too many for `group`, unless they lock a group.
fn drop_old_operations(tx: &mut Tx<'_>, group: &GroupKey) {
    let operations = tx.state.data_operations.clone();
    let mut n_of_group = 0;
    for ended in operations.values().rev().filter(|operation| operation.phase.has_ended()) {
        let is_of_group = ended.group == *group;
        n_of_group += usize::from(is_of_group);
        let is_surplus = is_of_group && n_of_group > ENDED_KEPT;
        let is_too_old = ended.changed_at.0.saturating_add(ENDED_AGE.0) < tx.now.0;
        if !is_surplus && !is_too_old {
            continue;
        }
        let locking = tx.state.restore_locking_group(&ended.group);
        if locking.is_none_or(|restore| restore.id != ended.id) {
            tx.state.take::<DataOperation>(&ended.id);
        }
    }
}

fn advance(tx: &mut Tx<'_>, operation: &DataOperation, phase: DataPhase) {
    store(tx, DataOperation { phase, changed_at: tx.now, ..operation.clone() });
}

fn store(tx: &mut Tx<'_>, mut operation: DataOperation) {
    // The node reads the target in neither phase, and may have left without a last report.
    if operation.phase == DataPhase::Stopping || operation.phase.has_ended() {
        operation.target_wait = None;
    }
    tied_revisions::drop_settled(&mut operation);
    events::data_operation(tx, &operation);
    tx.mark_changed(&operation.group.deployment);
    tx.state.put(operation);
}

/// Ends an operation with an error. A backup counts as failed and is repeated.
fn fail(tx: &mut Tx<'_>, operation: &DataOperation, fault: Fault) {
    if !operation.replaces_data() {
        backups::record_failure(tx, &operation.group, fault.clone());
    }
    end_with(tx, operation, fault);
}

/// Ends an operation that is no longer wanted. It raises no alert and locks nothing.
fn abandon(tx: &mut Tx<'_>, operation: &DataOperation, cause: Fault) {
    let mut operation = operation.clone();
    if let DataWork::Restore(restore) = &mut operation.work {
        restore.blocks_start = false;
    }
    if operation.phase.has_ended() {
        store(tx, operation);
    } else {
        end_with(tx, &operation, cause);
    }
}

fn end_with(tx: &mut Tx<'_>, operation: &DataOperation, fault: Fault) {
    if undo::has_ended_with_other(tx.state, operation) {
        return;
    }
    let others = undo::ending_with(tx.state, operation, &fault);
    end_alone(tx, operation, fault);
    for (other, fault) in others {
        end_alone(tx, &other, fault);
    }
}

fn end_alone(tx: &mut Tx<'_>, operation: &DataOperation, fault: Fault) {
    let fault = moves::stay_on_source(tx, operation, fault);
    restores::undo(tx, operation);
    standby_promotions::record_failure(tx, operation, &fault);
    tied_revisions::on_failure(tx, operation, &fault);
    advance(tx, &DataOperation { fault: Some(fault), ..operation.clone() }, DataPhase::Failed);
}

/// Builds the general error of an operation's kind.
fn failure(operation: &DataOperation, message: impl Into<String>) -> Fault {
    let code = match operation.work {
        DataWork::Backup(_) => ErrorCode::BackupFailed,
        DataWork::Restore(_) | DataWork::Promote(_) => ErrorCode::RestoreFailed,
        DataWork::Move(_) => ErrorCode::MoveFailed,
        DataWork::Upgrade(_) => ErrorCode::DataUpgradeFailed,
    };
    Fault::new(code, message)
}

fn audit(tx: &mut Tx<'_>, kind: AuditType, group: &GroupKey, more: &[(&str, String)]) {
    let own = [("deployment", group.deployment.to_string()), ("group", group.to_string())];
    tx.audit(kind, &[&own, more].concat());
}
