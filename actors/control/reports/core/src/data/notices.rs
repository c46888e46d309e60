//! The times at which backups and standbys are due or overdue, and the notices about renamed and
//! replaced data.

use jaco_model::data::{linked_services, mounts_any};
use jaco_model::entity::{DataOperation, DataPhase, GroupKey, Slot, Standby, StandbyPhase};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_queries::{next_backup_step, replaced_set, repositories_of, schedule_in_effect};
use jaco_state::{DataGroup, State, arguments_for, command_for, host_of};

/// Returns the time of the next backup or retry. It lies in the past if that has yet to start.
pub fn next_backup(state: &State, group: &DataGroup) -> Option<WallMs> {
    next_backup_step(state, group).map(|(at, _)| at)
}

/// Returns the time from which the group has had no backup for one and a half intervals. A
/// move defers backups, so it is `None` during one, and at least half an interval after its end.
pub fn backup_overdue_at(state: &State, group: &DataGroup) -> Option<WallMs> {
    let (record, timetable) = schedule_in_effect(state, group)?;
    let last =
        record.last_backup.as_ref().map_or(record.since, |backup| backup.time.max(record.since));
    let due = timetable.next_after(last)?;
    let interval = timetable.next_after(due)?.0.saturating_sub(due.0);
    // The first term covers an uneven schedule, such as one without weekends.
    let mut expected = due.0.max(last.0.saturating_add(interval));
    let grace = interval / 2;
    for operation in state.data_operations.values() {
        let is_own_move = operation.group == group.key && operation.as_move().is_some();
        // A move is no excuse for a backup that was overdue before it.
        if !is_own_move || operation.created_at.0 > expected.saturating_add(grace) {
            continue;
        }
        if !operation.phase.has_ended() {
            return None;
        }
        expected = expected.max(operation.changed_at.0);
    }
    Some(WallMs(expected.saturating_add(grace)))
}

/// Warns about data with backups that `spec` would back up under another name.
pub fn renamed_group_warnings(state: &State, spec: &DeploymentSpec) -> Vec<Fault> {
    let before = state.groups_of(&spec.name);
    let linked = linked_services(spec);
    let mut warnings = Vec::new();
    for services in &linked {
        let Some(backup) = &services[0].backup else { continue };
        // The backups of a project's group and those of its members are listed together.
        let project = spec.project_data.as_ref();
        if project.is_some_and(|project| !project.separate.contains(&services[0].name)) {
            continue;
        }
        let key = |slot: &Slot| GroupKey {
            deployment: spec.name.clone(),
            service: services[0].name.clone(),
            slot: slot.clone(),
        };
        for old in before.iter().filter(|old| old.key.service != services[0].name) {
            let Some(had) = &old.backup else { continue };
            let mounts = |service: &&ServiceSpec| {
                mounts_any(spec, Task::of_slot(spec, service, &old.key.slot), &old.parts)
            };
            if !old.key.is_project() && state.has_repository(old) && services.iter().any(mounts) {
                let target = Some(&*had.to).filter(|target| **target != backup.to);
                let new = key(&old.key.slot);
                let restore = command_for("restore", &new, state.has_sibling_groups(&old.key));
                warnings.push(renamed(&old.key.to_string(), &new, &restore, target));
            }
        }
        // Of a deleted deployment only the names are left.
        let mut seen = repositories_of(state, &backup.to, &spec.name);
        seen.retain(|(_, service)| *service != GroupKey::PROJECT);
        if before.is_empty()
            && seen.iter().all(|(_, service)| *service != services[0].name.as_str())
        {
            let is_gone = |name: &str| linked.iter().all(|group| group[0].name.as_str() != name);
            let new = key(&Slot::Index(0));
            for (old, service) in seen.iter().filter(|(_, service)| is_gone(service)) {
                let has_siblings = seen.iter().any(|(path, other)| other == service && path != old);
                let restore = command_for("restore", &new, has_siblings);
                warnings.push(renamed(old, &new, &restore, None));
            }
        }
    }
    warnings
}

fn renamed(old: &str, new: &GroupKey, restore: &str, other_target: Option<&str>) -> Fault {
    let target = other_target.map(|name| format!(" --target {name}")).unwrap_or_default();
    let message = format!(
        "{new} is a new name, and does not continue the backups of {old}; they stay, and \
         `{restore} --from {old}{target}` restores one"
    );
    Fault::new(ErrorCode::ValidationFailed, message)
}

/// Returns the command that promotes the data which an operation has replaced.
pub fn undo_command(state: &State, operation: &DataOperation) -> Option<String> {
    if operation.is_undo() {
        let number = operation.tied_revision()?.number;
        let has_succeeded = operation.phase == DataPhase::Succeeded;
        return has_succeeded.then(|| state.redo_command(&operation.group.deployment, number));
    }
    let replaced = replaced_set(state, operation)?;
    if let Some(tied) = operation.tied_revision() {
        let (name, before) = (&operation.group.deployment, tied.number.0.saturating_sub(1));
        return Some(format!("jaco rollback {name} --to {before} --restore-data"));
    }
    let group = state.group_affected_by(operation)?;
    let arguments = arguments_for(&operation.subject());
    let number = replaced.number();
    let mut command = format!("jaco promote {arguments} --copy {number}");
    let found = state.find_retired_set(&group, number, None);
    let is_unambiguous = found.is_ok_and(|set| set.node == replaced.node);
    if !is_unambiguous {
        command += &format!(" --node {}", host_of(state, replaced.node));
    }
    Some(command)
}

/// Returns the time from which a group that has no standby, and gets none filled, raises an alert.
pub fn standby_overdue_at(state: &State, standby: &Standby) -> Option<WallMs> {
    let is_filling = standby.fault.is_none()
        && standby.place.as_ref().is_some_and(|place| {
            place.phase == StandbyPhase::Filling
                && state.can_act(&place.node)
                && state.can_act(&place.source)
        });
    if is_filling {
        return None;
    }
    let since = standby.absent_since?;
    Some(since.after(state.group(&standby.group)?.standby?.max_age))
}
