//! The cluster's backup schedule: the rules for its settings, and the outcomes of its backups.
//!
//! The cron expression is not parsed here, so that versions with other time zones agree.

use super::node::invalid;
use crate::apply::Tx;
use crate::{BackupSettings, State};
use jaco_model::command::Reply;
use jaco_model::entity::{ClusterBackup, ClusterMeta, FailedBackup};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};

/// A failed backup is repeated after this time, unless the schedule is earlier.
const RETRY: Millis = Millis::secs(10 * 60);

/// Rejects a schedule in `next` that could store no backup. A target that stays is not checked
/// again, so that a restored cluster, which only reads it, can change other settings.
pub(in crate::apply) fn check_settings(state: &State, next: &ClusterMeta) -> Result<(), Fault> {
    let Some(BackupSettings { target, .. }) = BackupSettings::of(next) else { return Ok(()) };
    if state.backup_settings().is_none_or(|old| old.target != target) {
        check_target(state, target)?;
    }
    if !next.settings.contains_key(ClusterMeta::RECOVERY_KEY) {
        let message = "backup.schedule: needs a recovery key, which encrypts the backups";
        let fault = invalid(message, ClusterBackup::SCHEDULE, "conflict");
        return Err(fault.with("hint", "jaco cluster recovery-key create"));
    }
    Ok(())
}

fn check_target(state: &State, target: &str) -> Result<(), Fault> {
    if target.is_empty() {
        let message = "backup.to: is required with backup.schedule";
        let hint = "name a target from `jaco volume target ls`";
        return Err(invalid(message, ClusterBackup::TARGET, "conflict").with("hint", hint));
    }
    state.check_target_writable(target).map_err(|cause| {
        let message = format!("backup.to: {}", cause.message);
        let fault = invalid(message, ClusterBackup::TARGET, "conflict");
        fault.with("hint", cause.detail("hint").unwrap_or_default())
    })
}

/// Rejects the removal of the target of the schedule.
pub(in crate::apply) fn check_target_unused(state: &State, name: &str) -> Result<(), Fault> {
    if state.backup_settings().is_none_or(|settings| settings.target != name) {
        return Ok(());
    }
    let message = format!("backup target \"{name}\" is used by the cluster's backup schedule");
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "target").with_name(name);
    let hint = "set another `backup.to`, or run `jaco cluster set backup.schedule- backup.to-`";
    Err(fault.with_user(ClusterBackup::SUBJECT).with("hint", hint))
}

/// Lets a new schedule begin now, and repeats a failed backup at once with new settings.
pub(in crate::apply) fn on_settings_change(tx: &mut Tx<'_>, before: &ClusterMeta) {
    let old = BackupSettings::of(before);
    let new = tx.state.backup_settings();
    if old == new {
        return;
    }
    let Some(new) = new else {
        tx.state.take::<ClusterBackup>(&());
        return;
    };
    let first = ClusterBackup { done_until: tx.now, succeeded_at: None, failure: None };
    let mut record = tx.state.cluster_backup().cloned().unwrap_or(first);
    if old.is_some_and(|old| old.cron != new.cron) {
        record.done_until = tx.now;
    }
    if let Some(failure) = &mut record.failure {
        failure.retry_at = tx.now;
    }
    tx.state.put(record);
}

/// Records an outcome, unless it comes late from an earlier leader.
pub(in crate::apply) fn report(tx: &mut Tx<'_>, due: WallMs, failure: Option<&str>) -> Reply {
    let Some(mut record) = tx.state.cluster_backup().cloned() else { return Reply::Done };
    // The clock may have been set back during the backup.
    let due = due.min(tx.now);
    let is_awaited = match &record.failure {
        Some(failed) => due >= failed.due,
        None => due > record.done_until,
    };
    if !is_awaited {
        return Reply::Done;
    }
    let retry_at = WallMs(tx.now.0.saturating_add(RETRY.0));
    record.failure = failure.map(|cause| FailedBackup { due, cause: cause.to_owned(), retry_at });
    if failure.is_none() {
        record.done_until = record.done_until.max(due);
        record.succeeded_at = Some(tx.now);
    }
    tx.state.put(record);
    tx.events.push(Event::ClusterChanged);
    Reply::Done
}
