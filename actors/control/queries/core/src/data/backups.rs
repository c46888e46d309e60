//! The facts that decide when and how a data group is backed up, and whether it can be.

use jaco_model::command::DataStep;
use jaco_model::entity::{AuditType, BackupTarget, DataOperation, Desired, GroupKey, GroupRecord};
use jaco_model::spec::Capture;
use jaco_model::timetable::Timetable;
use jaco_model::{ServiceName, WallMs};
use jaco_state::{DataGroup, State, backup_retry_at};

/// Returns the commands with which the next epoch takes over the targets that this one owns.
pub fn take_over_commands(state: &State) -> Vec<String> {
    let owned = state.backup_targets.values().filter(|target| state.owns_target(target));
    owned.map(|target| take_over_command(target)).collect()
}

/// Returns true if the audit log shows that a user has asked for this backup.
pub fn is_requested(state: &State, operation: &DataOperation) -> bool {
    let group = operation.group.to_string();
    let since = state.audit().rev().take_while(|event| event.ts >= operation.created_at);
    let mut requests = since.filter(|event| event.kind == AuditType::VolumeBackup);
    requests.any(|event| event.payload.get("group") == Some(&group))
}

/// Returns the id of the group's last backup in a target, unless its size is in doubt.
pub fn accepted_backup<'a>(state: &'a State, key: &GroupKey, target: &str) -> Option<&'a str> {
    state.group(key)?.backup.filter(|backup| backup.to == target)?;
    let record = state.data_groups.get(key).filter(|record| record.shrank_from.is_none())?;
    Some(&record.last_backup.as_ref()?.id)
}

/// Returns true if the group's backup has files and runs commands in a service, and no container
/// runs in which it could. A requested backup then takes the files as they are.
pub fn lacks_backup_container(state: &State, group: &DataGroup, service: &ServiceName) -> bool {
    let mut commands = group.backup_commands().into_iter();
    let Some((_, backup)) = commands.find(|(name, _)| *name == service) else { return false };
    let has_commands = backup.dump.is_some()
        || backup.before.is_some()
        || backup.after.is_some()
        || matches!(group.capture, Capture::Tar { .. });
    let is_running = state.group_instances(group).iter().any(|instance| {
        instance.service == *service
            && instance.run.is_none()
            && instance.desired == Desired::Run
            && instance.status.state.has_process()
    });
    backup.files && has_commands && !is_running
}

fn take_over_command(BackupTarget { name, url, .. }: &BackupTarget) -> String {
    format!("jaco volume target add {name} '{}' --take-over", url.replace('\'', r"'\''"))
}

/// Like `next_backup`, with the step that starts it.
pub fn next_backup_step(state: &State, group: &DataGroup) -> Option<(WallMs, DataStep)> {
    let (record, timetable) = schedule_in_effect(state, group)?;
    let scheduled = timetable.next_after(record.done_until).map(|at| (at, Some(at)));
    let retry = if state.open_operation(&group.key).is_some() {
        None
    } else {
        backup_retry_at(state, record)
    };
    let (at, time) = scheduled.into_iter().chain(retry.map(|at| (at, None))).min()?;
    Some((at, DataStep::BackUp { group: group.key.clone(), time }))
}

pub fn schedule_in_effect<'a>(
    state: &'a State,
    group: &DataGroup,
) -> Option<(&'a GroupRecord, Timetable)> {
    let backup = group.backup.as_ref()?;
    let record = state.data_groups.get(&group.key)?;
    if state.is_paused() || group.node.is_none() || state.awaits_start(group) {
        return None;
    }
    Some((record, Timetable::parse(&backup.schedule, &backup.timezone).ok()?))
}
