//! Ties a revision to the switch of an operation, for data that only that revision can read.
//!
//! The apply or rollback is tried when it arrives, undone, and kept in the operation. The entry of the
//! switch then replaces the data and runs the command, or does neither. So no state has the image of
//! one major version with the data of another, and a failure needs no rollback (ADR 0109).
//! `undo.rs` ties several operations to one revision in the same way.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/upgrades.rs`.

use super::{backups, fail, failure, switch};
use crate::State;
use crate::apply::deploy::{self, Admitted};
use crate::apply::{Tx, follow};
use crate::rules::data::data_operation::{RestoreLock, kind_of};
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, Deployment, PendingRevision, RevisionCommand, TiedRevision,
    VolumeCopy,
};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use std::collections::BTreeSet;

/// Checks a command by running it, and returns it as pending. It changes nothing.
pub(super) fn accept(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    command: RevisionCommand,
) -> Result<TiedRevision, Fault> {
    let deployment = tx.live_deployment(name)?;
    let number = Revision(deployment.revision.0.saturating_add(1));
    let pending = PendingRevision {
        command,
        identity: tx.identity.clone(),
        os_user: tx.os_user.map(str::to_owned),
        rights: tx.rights().clone(),
        stopped: deployment.stopped.clone(),
    };
    let mut trial = tx.state.clone();
    run(&mut tx.on_behalf_of(&pending, &mut trial), &pending)?;
    if trial.current(name).is_none_or(|record| record.number != number) {
        let message = format!("\"{name}\" has that revision already, so its data stays as it is");
        return Err(Fault::new(ErrorCode::RevisionConflict, message));
    }
    Ok(TiedRevision { number, pending: Some(Box::new(pending)), locked_services: BTreeSet::new() })
}

fn run(tx: &mut Tx<'_>, pending: &PendingRevision) -> Result<(), Fault> {
    let reply = match &pending.command {
        RevisionCommand::Apply(request) => deploy::apply_admitted(
            tx,
            request,
            Admitted { is_asked_for: true, starts: Some(&pending.stopped), is_tied: true },
        ),
        RevisionCommand::Rollback(rollback) => deploy::rollback::restore_revision(tx, rollback),
    };
    reply.map(drop)
}

/// Builds the refusal of a further apply or rollback. A follow repeats one with this code.
pub(in crate::apply) fn refusal(state: &State, open: &DataOperation) -> Fault {
    let message = format!(
        "the next revision of \"{}\" waits for the {} of {}",
        open.group.deployment,
        kind_of(open),
        open.subject()
    );
    let fault = Fault::new(ErrorCode::RevisionConflict, message);
    fault.with_deployment(&open.group.deployment).with("hint", state.advice_to_wait(open))
}

/// Returns false if another revision has taken the number, as one for a rotated secret does.
pub(super) fn is_next(state: &State, operation: &DataOperation) -> bool {
    let Some(tied) = operation.tied_revision() else { return true };
    state.current(&operation.group.deployment).is_some_and(|current| current.number < tied.number)
}

/// Fails the upgrades whose pending revision has a secret or config that is no longer to be used.
pub(in crate::apply) fn fail_users(
    tx: &mut Tx<'_>,
    is_user: impl Fn(&State, &DeploymentSpec) -> bool,
) {
    let state = tx.state.clone();
    for operation in state.open_operations() {
        let apply = operation.tied_revision().and_then(TiedRevision::pending_apply);
        if apply.is_some_and(|apply| is_user(&state, &apply.spec)) {
            let message = "a secret or config of its revision was revoked meanwhile";
            fail(tx, operation, failure(operation, message));
        }
    }
}

/// Makes the switch of a lock's operation, with its revision if it has one.
pub(super) fn switch(tx: &mut Tx<'_>, before: &State, lock: &RestoreLock<'_>) {
    let operation = lock.operation;
    let Some(pending) = operation.tied_revision().and_then(|tied| tied.pending.as_deref()) else {
        return switch::replace_data(tx, before, lock);
    };
    let switched = tx.atomically(|tx| {
        switch::replace_data(tx, before, lock);
        make_revision(tx, pending)?;
        bar_automatic_rollbacks(tx, &operation.group.deployment);
        update_parts(tx, operation);
        Ok(())
    });
    if let Err(fault) = switched {
        fail(tx, operation, fault);
    }
}

/// Runs the pending command. It may fail, because another deployment may have taken a port or a domain.
pub(super) fn make_revision(tx: &mut Tx<'_>, pending: &PendingRevision) -> Result<(), Fault> {
    let mut revised = tx.state.clone();
    let mut sender = tx.on_behalf_of(pending, &mut revised);
    run(&mut sender, pending)?;
    let Tx { events, changed, .. } = sender;
    tx.events.extend(events);
    tx.changed.extend(changed);
    *tx.state = revised;
    Ok(())
}

fn bar_automatic_rollbacks(tx: &mut Tx<'_>, name: &DeploymentName) {
    if let Some(deployment) = tx.state.deployments.get(name).cloned() {
        let data_changed_in = Some(deployment.revision);
        tx.state.put(Deployment { data_changed_in, ..Deployment::clone(&deployment) });
    }
}

/// Gives the new primaries the paths at which the new revision mounts them.
pub(super) fn update_parts(tx: &mut Tx<'_>, operation: &DataOperation) {
    let state = tx.state.clone();
    let groups = state.groups_of(&operation.group.deployment);
    for copy in super::restores::copies_of(&state, operation) {
        if let Some((part, _)) = groups.iter().find_map(|group| group.part_of(&copy)) {
            tx.state.put(VolumeCopy { part, ..copy });
        }
    }
}

/// Starts the backup that is due after the switch, because no earlier one fits the revision.
pub(super) fn on_success(tx: &mut Tx<'_>, operation: &DataOperation) {
    if operation.tied_revision().is_some() {
        backups::start_after_switch(tx, &operation.group);
    }
}

/// Tells a follow that its commit has failed with the upgrade.
pub(super) fn on_failure(tx: &mut Tx<'_>, operation: &DataOperation, fault: &Fault) {
    let apply = operation.tied_revision().and_then(TiedRevision::pending_apply);
    if let Some(followed) = apply.and_then(|apply| apply.followed.as_ref()) {
        follow::note_failed_upgrade(tx, &operation.group.deployment, followed, fault);
    }
}

/// Drops the pending command from an operation that has switched or ended.
pub(super) fn drop_settled(operation: &mut DataOperation) {
    let tied = match &mut operation.work {
        DataWork::Upgrade(work) => Some(&mut work.revision),
        DataWork::Promote(work) => work.revision.as_mut(),
        DataWork::Restore(work) => work.revision.as_mut(),
        DataWork::Backup(_) | DataWork::Move(_) => None,
    };
    if let Some(tied) = tied
        && operation.phase >= DataPhase::Switched
    {
        tied.pending = None;
    }
}
