//! The frequent backups of `backup.every`: whether a node makes them, and when (ADR 0107).
//!
//! They are no operations of the state. The group's node makes them by itself while the group has no
//! operation, and ends them as soon as it has one. [`crate::next_work`] begins that operation only
//! afterwards, so a repository still has one writer, and nothing waits for a frequent backup.
//!
//! Tested by `tests/volumes/frequent.rs`.

use crate::pauses::Share;
use jaco_model::entity::{Coverage, FrequentBackups, GroupKey, LastingFault, Stretch};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};
use jaco_state::{DataGroup, State};
use jaco_wire::agent::MaintenanceLevel;

/// Listing all packs is the one step whose cost grows with the repository, so it is rare.
const MAINTENANCE_INTERVAL: Millis = Millis::secs(3_600);

/// Replaces that interval after a failure of the target, whose problem lasts until the next success.
const MAINTENANCE_RETRY: Millis = Millis::secs(5 * 60);

/// Only a prune merges the index files, of which each backup adds one or two.
const PRUNE_INTERVAL: Millis = Millis::secs(86_400);

/// An attempt begins a little after its time, which must not cost it the next one.
const LATENESS_MAX: Millis = Millis::secs(5);

/// Returns the groups that have `every`, and whose data is on `me`.
pub fn frequent_groups(state: &State, me: &NodeId) -> Vec<DataGroup> {
    state.data_groups.keys().filter_map(|key| frequent_group(state, me, key)).collect()
}

fn frequent_group(state: &State, me: &NodeId, key: &GroupKey) -> Option<DataGroup> {
    // This is asked for each new state, and the spec is much cheaper than the group.
    state.live_spec(&key.deployment)?.backup_of(key.owner())?.every?;
    state.group(key).filter(|group| group.node.as_ref() == Some(me))
}

/// Returns the group for as long as `me` shall make its frequent backups.
pub fn group_to_back_up(state: &State, me: &NodeId, key: &GroupKey) -> Option<DataGroup> {
    let group = frequent_group(state, me, key)?;
    let is_suspended = state.is_paused()
        || state.open_operation(key).is_some()
        || state.restore_locking_group(key).is_some()
        || state.check_target_writable(&group.backup.as_ref()?.to).is_err();
    // Before the first start there are no volumes to back up.
    let has_data = state.data_groups.get(key)?.newest_backup().is_some()
        || state.group_instances(&group).iter().any(|one| one.status.started_at.is_some());
    if has_data && !is_suspended { Some(group) } else { None }
}

/// The times at which one group wants frequent backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrequentTimes {
    pub every: Millis,
    /// The longest pause of one attempt.
    pub max_pause: Millis,
    /// The group's own time within each interval, if other replicas of its service have data too.
    /// They may be one database cluster, so their pauses are spread out.
    pub offset: Option<Millis>,
}

/// The end of one attempt.
#[derive(Debug)]
pub struct FrequentAttempt {
    pub began_at: WallMs,
    pub length: Millis,
    /// The time for which the services were paused.
    pub pause: Option<Millis>,
    /// The part of the group's budget that is left to its frequent backups.
    pub share: Share,
    pub maintenance: MaintenanceLevel,
    /// Set if the repository has the present files.
    pub coverage: Option<Coverage>,
    /// With `coverage`, this is an error of the maintenance, or of a full backup that was due.
    pub fault: Option<Fault>,
}

impl FrequentTimes {
    pub fn of(state: &State, group: &DataGroup) -> Option<FrequentTimes> {
        let every = group.backup.as_ref()?.every?;
        let max_pause = match group.capture {
            Capture::Pause { max_pause } => max_pause,
            _ => Capture::MAX_PAUSE,
        };
        let mut replicas = state.groups_of(&group.key.deployment);
        replicas.retain(|other| other.key.service == group.key.service);
        let position = replicas.iter().position(|other| other.key == group.key)?;
        let offset = if replicas.len() > 1 {
            Some(Millis(every.0 * position as u64 / replicas.len() as u64))
        } else {
            None
        };
        Some(FrequentTimes { every, max_pause, offset })
    }

    /// Returns the time of the next attempt. Times that were missed are not made up for.
    pub fn next_at(self, last: Option<&FrequentBackups>, now: WallMs) -> WallMs {
        // A last attempt in the future comes from a clock that has been set back.
        let due = match last.filter(|last| last.attempted_at <= now) {
            Some(last) => {
                let stretched = last.stretch.map_or(Millis(0), |stretch| stretch.interval);
                last.attempted_at.after(self.every.max(stretched)).max(now)
            }
            None => now,
        };
        let Some(offset) = self.offset else { return due };
        let earliest = due.0.saturating_sub(LATENESS_MAX.0 + offset.0);
        WallMs(earliest.next_multiple_of(self.every.0) + offset.0)
    }

    /// Returns the record that replaces `last`.
    pub fn after(
        self,
        last: Option<&FrequentBackups>,
        attempt: FrequentAttempt,
    ) -> FrequentBackups {
        let mut next = FrequentBackups {
            attempted_at: attempt.began_at,
            stretch: self.stretch(last, &attempt),
            ..last.cloned().unwrap_or_else(|| before_first(attempt.began_at))
        };
        let FrequentAttempt { began_at, maintenance, coverage, fault, .. } = attempt;
        if coverage.is_none() {
            let since = next.failure.as_ref().map_or(began_at, |failure| failure.since);
            next.failure = fault.map(|fault| LastingFault { since, fault });
            return next;
        }
        next.coverage = coverage;
        next.failure = None;
        if maintenance == MaintenanceLevel::None {
            next.maintenance_fault = fault.or(next.maintenance_fault);
            return next;
        }
        // A damaged backup that waits for its user must not cause a prune each hour.
        let needs_repeat =
            fault.as_ref().is_some_and(|fault| fault.code != ErrorCode::BackupInvalid);
        if maintenance == MaintenanceLevel::Prune && !needs_repeat {
            next.pruned_at = began_at;
        }
        next.maintained_at = Some(began_at);
        next.maintenance_fault = fault;
        next
    }

    fn stretch(self, last: Option<&FrequentBackups>, attempt: &FrequentAttempt) -> Option<Stretch> {
        let is_full = |coverage: &Coverage| coverage.full_backup_cause.is_some();
        // The backups that continue a full one of PostgreSQL do not repeat its pause.
        let is_exception = attempt.coverage.as_ref().is_some_and(is_full)
            && !last.and_then(|last| last.coverage.as_ref()).is_some_and(is_full);
        let has_overrun =
            attempt.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::PauseTooLong);
        let (pause, share) = if has_overrun {
            (Some(self.max_pause), Share::COSTLY)
        } else {
            (attempt.pause, attempt.share)
        };
        let by_pause = Millis::from(share.interval_for(pause.unwrap_or_default().std()));
        if !is_exception && by_pause > self.every.max(attempt.length) {
            return Some(Stretch { interval: by_pause, pause });
        }
        if attempt.length > self.every {
            return Some(Stretch { interval: attempt.length, pause: None });
        }
        None
    }
}

fn before_first(began_at: WallMs) -> FrequentBackups {
    FrequentBackups {
        attempted_at: began_at,
        stretch: None,
        coverage: None,
        failure: None,
        maintained_at: None,
        pruned_at: began_at,
        maintenance_fault: None,
    }
}

/// Returns the maintenance that an attempt at `now` includes.
pub fn due_maintenance(last: Option<&FrequentBackups>, now: WallMs) -> MaintenanceLevel {
    let Some(last) = last else { return MaintenanceLevel::Thin };
    let is_over = |since: WallMs, interval| since > now || since.after(interval) <= now;
    let is_failing = last.maintenance_fault.as_ref().is_some_and(Fault::is_about_backup_target);
    let interval = if is_failing { MAINTENANCE_RETRY } else { MAINTENANCE_INTERVAL };
    // A failed attempt may have left packs that no index names, which the next one need not upload.
    let is_due =
        last.failure.is_some() || last.maintained_at.is_none_or(|since| is_over(since, interval));
    if !is_due {
        return MaintenanceLevel::None;
    }
    if is_over(last.pruned_at, PRUNE_INTERVAL) {
        return MaintenanceLevel::Prune;
    }
    MaintenanceLevel::Thin
}
