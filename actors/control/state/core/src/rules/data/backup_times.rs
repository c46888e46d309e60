//! The times at which the backups of a data group are due, and overdue.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::command::DataStep;
use jaco_model::entity::GroupRecord;
use jaco_model::spec::Capture;
use jaco_model::timetable::Timetable;
use jaco_model::{Millis, WallMs};

/// The delays after consecutive failures. After the last one, the schedule starts the next attempt.
const RETRY_DELAYS: [Millis; 3] = [Millis::secs(300), Millis::secs(900), Millis::secs(3_600)];

impl State {
    /// Returns the time of the next backup or retry. It lies in the past if that has yet to start.
    pub fn next_backup(&self, group: &DataGroup) -> Option<WallMs> {
        self.next_backup_step(group).map(|(at, _)| at)
    }

    /// Like [`State::next_backup`], with the step that starts it.
    pub fn next_backup_step(&self, group: &DataGroup) -> Option<(WallMs, DataStep)> {
        let (record, timetable) = self.schedule_in_effect(group)?;
        let scheduled = timetable.next_after(record.done_until).map(|at| (at, Some(at)));
        let retry = if self.open_operation(&group.key).is_some() { None } else { retry_at(record) };
        let (at, time) = scheduled.into_iter().chain(retry.map(|at| (at, None))).min()?;
        Some((at, DataStep::BackUp { group: group.key.clone(), time }))
    }

    /// Returns the time from which the group has had no backup for one and a half intervals. A
    /// move defers backups, so it is `None` during one, and at least half an interval after its end.
    pub fn backup_overdue_at(&self, group: &DataGroup) -> Option<WallMs> {
        let (record, timetable) = self.schedule_in_effect(group)?;
        let last = record
            .last_backup
            .as_ref()
            .map_or(record.since, |backup| backup.time.max(record.since));
        let due = timetable.next_after(last)?;
        let interval = timetable.next_after(due)?.0.saturating_sub(due.0);
        // The first term covers an uneven schedule, such as one without weekends.
        let mut expected = due.0.max(last.0.saturating_add(interval));
        let grace = interval / 2;
        for operation in self.data_operations.values() {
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

    fn schedule_in_effect(&self, group: &DataGroup) -> Option<(&GroupRecord, Timetable)> {
        let backup = group.backup.as_ref()?;
        let record = self.data_groups.get(&group.key)?;
        if self.is_paused() || group.node.is_none() || self.awaits_start(group) {
            return None;
        }
        Some((record, Timetable::parse(&backup.schedule, &backup.timezone).ok()?))
    }

    /// Returns true if a backup takes its data from a command in a service that is stopped.
    pub(crate) fn awaits_start(&self, group: &DataGroup) -> bool {
        group.needs_container() && self.is_stopped(&group.key.deployment, &group.key.service)
    }
}

impl DataGroup {
    /// Returns true if a backup takes data from a command in the group's first service.
    pub fn needs_container(&self) -> bool {
        let has_dump = self.backup.as_ref().is_some_and(|backup| backup.dump.is_some());
        has_dump || matches!(self.capture, Capture::Tar { .. })
    }
}

/// Returns the time at which a failed backup is repeated.
pub(crate) fn retry_at(record: &GroupRecord) -> Option<WallMs> {
    let failures = record.failures.as_ref()?;
    let attempt = failures.count.checked_sub(1)? as usize % (RETRY_DELAYS.len() + 1);
    Some(WallMs(failures.at.0.saturating_add(RETRY_DELAYS.get(attempt)?.0)))
}
