//! Finds the backups and standbys that a revision ends or weakens.
//!
//! Protection belongs to the data, so it may pass to another service. A lower `keep` of the same
//! service is left to `backups::forecast`, which names the backups that it costs.

use crate::backups::forecast::is_lower;
use jaco_endpoints::view::Warning;
use jaco_model::data::{DataSource, MountedData, declared_parts, groups};
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{BackupSpec, Capture, DeploymentSpec, ServiceSpec, StandbySpec};
use jaco_model::timetable::Timetable;
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// The times of a schedule that are compared: a week of hourly ones.
const TIMES_COMPARED: usize = 7 * 24;

/// The settings that hold for the data of some linked services.
#[derive(Clone, Default)]
struct Protection<'a> {
    /// The service that names the group. A project's group has none.
    owner: Option<&'a ServiceName>,
    backup: Option<BackupSpec>,
    standby: Option<&'a StandbySpec>,
    is_live: bool,
    /// True if a capture is no pause.
    has_other_capture: bool,
}

impl<'a> Protection<'a> {
    fn of(spec: &'a DeploymentSpec, group: &[&'a ServiceSpec]) -> Protection<'a> {
        let mut own_backups = group.iter().filter_map(|service| service.backup.as_deref());
        if let Some(project) = &spec.project_data
            && group.iter().all(|service| !project.separate.contains(&service.name))
        {
            return Protection {
                backup: project.backup.clone().map(|backup| own_backups.fold(backup, with_member)),
                standby: project.standby.as_ref(),
                ..Protection::default()
            };
        }
        Protection {
            owner: group.first().map(|service| &service.name),
            backup: own_backups.next().cloned(),
            standby: group.iter().find_map(|service| service.standby.as_ref()),
            is_live: group.iter().any(|service| service.capture == Some(Capture::Live)),
            has_other_capture: group.iter().any(|service| {
                !matches!(service.capture, None | Some(Capture::Pause { .. } | Capture::Postgres))
            }),
        }
    }
}

/// Adds the keys of a member to the backup of its project.
fn with_member(mut backup: BackupSpec, own: &BackupSpec) -> BackupSpec {
    backup.dump = backup.dump.or_else(|| own.dump.clone());
    backup.before = backup.before.or_else(|| own.before.clone());
    backup.exclude.extend(own.exclude.iter().cloned());
    backup
}

pub(super) fn warnings(
    current: &RevisionRecord,
    spec: &DeploymentSpec,
    now: WallMs,
) -> Vec<Warning> {
    let n_members = current.project_members().len();
    let next = NextProtection::of(spec);
    let mut warnings = Vec::new();
    for group in current.groups() {
        let service = &group[0].name;
        let is_member = current.is_project_member(service);
        let has_keys = group.iter().any(|own| own.backup.is_some() || own.standby.is_some());
        if !is_member && !has_keys {
            continue;
        }
        let old = Protection::of(&current.spec, &group);
        let mut losses = BTreeSet::new();
        for new in next.successors(current, &group) {
            losses.extend(backup_losses(&old, new, now));
            losses.extend(standby_losses(&old, new));
            let leaves_others = is_member && new.owner.is_some() && n_members > group.len();
            if leaves_others && (new.backup.is_some() || new.standby.is_some()) {
                losses.insert("copies the project's other data at another instant than that");
            }
        }
        for loss in losses {
            let message = format!("this revision {loss} of {}/{service}", spec.name);
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with_service(service));
        }
    }
    warnings
}

/// The protection that the next revision gives to its data.
struct NextProtection<'a> {
    mounted: MountedData<'a>,
    /// In the order of the groups.
    of_groups: Vec<Protection<'a>>,
    /// The position of each service's group.
    positions: BTreeMap<&'a ServiceName, usize>,
    none: Protection<'a>,
}

impl<'a> NextProtection<'a> {
    fn of(spec: &'a DeploymentSpec) -> NextProtection<'a> {
        let mut of_groups = Vec::new();
        let mut positions = BTreeMap::new();
        for group in groups(spec) {
            positions.extend(group.iter().map(|&service| (&service.name, of_groups.len())));
            of_groups.push(Protection::of(spec, &group));
        }
        let mounted = MountedData::of(spec);
        NextProtection { mounted, of_groups, positions, none: Protection::default() }
    }

    /// Returns the protection of each piece of the data of a current group.
    fn successors(&self, current: &RevisionRecord, group: &[&ServiceSpec]) -> Vec<&Protection<'a>> {
        let mut by_source = BTreeMap::new();
        let mut successors = Vec::new();
        for member in group {
            let position = self.positions.get(&member.name);
            let own = position.map_or(&self.none, |position| &self.of_groups[*position]);
            let mut of_parts = Vec::new();
            for (_, source) in declared_parts(&current.spec, member) {
                of_parts.push(*by_source.entry(source).or_insert_with_key(|key| self.of_data(key)));
            }
            // A backup without parts has a dump.
            let has_unlisted_data = current.with_anonymous_volumes.contains(&member.name)
                || (of_parts.is_empty() && group.len() == 1);
            // A new name keeps the protection. The list has its own entry for the anonymous volumes.
            let is_renamed = position.is_none() && of_parts.iter().any(Option::is_some);
            if has_unlisted_data && !is_renamed {
                successors.push(own);
            }
            successors.extend(of_parts.into_iter().map(|found| found.unwrap_or(own)));
        }
        successors
    }

    /// Returns `None` if no service mounts the data by name. Data that is only read has no protection.
    fn of_data(&self, source: &DataSource) -> Option<&Protection<'a>> {
        let parts = self.mounted.reaching(source).filter(|used| used.is_part());
        match parts.filter_map(|used| self.positions.get(&used.service.name)).min() {
            Some(position) => Some(&self.of_groups[*position]),
            None => self.mounted.has(source).then_some(&self.none),
        }
    }
}

/// Each loss completes "this revision … of GROUP".
fn backup_losses(
    before: &Protection<'_>,
    after: &Protection<'_>,
    now: WallMs,
) -> Vec<&'static str> {
    let Some(old) = &before.backup else { return Vec::new() };
    let Some(new) = &after.backup else { return vec!["ends the backups"] };
    let excludes_more = new.exclude.iter().any(|pattern| !old.exclude.contains(pattern));
    those_that_apply([
        (new.to != old.to, "leaves behind the target that has the backups"),
        (is_rarer(new, old, now), "takes fewer backups"),
        (before.owner != after.owner && is_lower(&new.keep, &old.keep), "keeps fewer backups"),
        (old.files && !new.files, "drops the files from the backups"),
        (old.dump.is_some() && new.dump.is_none(), "drops the dump from the backups"),
        (old.before.is_some() && new.before.is_none(), "drops the command before the backups"),
        (excludes_more, "excludes more files from the backups"),
        (after.is_live && !before.is_live, "takes changing files into the backups"),
    ])
}

fn standby_losses(before: &Protection<'_>, after: &Protection<'_>) -> Vec<&'static str> {
    let Some(old) = before.standby else { return Vec::new() };
    let Some(new) = after.standby else { return vec!["gives up the standby"] };
    // The default also depends on the length of a capture, which no manifest shows.
    let least = if after.has_other_capture { StandbySpec::EVERY } else { StandbySpec::MIN_EVERY };
    let every = |standby: &StandbySpec| standby.every.unwrap_or(least);
    let lags_more = every(new) > every(old) || new.max_age > old.max_age || (old.log && !new.log);
    let excludes_more = new.exclude.iter().any(|pattern| !old.exclude.contains(pattern));
    those_that_apply([
        (old.fails_over() && !new.fails_over(), "ends the automatic failover"),
        (old.is_sync() && !new.is_sync(), "lets a failover lose commits"),
        (lags_more, "allows older data in the standby"),
        (excludes_more, "excludes more files from the standby"),
    ])
}

fn those_that_apply<const N: usize>(losses: [(bool, &'static str); N]) -> Vec<&'static str> {
    losses.into_iter().filter(|(applies, _)| *applies).map(|(_, loss)| loss).collect()
}

/// A tenth more does not count, because days and months differ in length.
fn is_rarer(new: &BackupSpec, old: &BackupSpec, now: WallMs) -> bool {
    if new.schedule == old.schedule {
        return false;
    }
    let old_gap = longest_gap_ms(old, now);
    longest_gap_ms(new, now) > old_gap.saturating_add(old_gap / 10)
}

fn longest_gap_ms(backup: &BackupSpec, now: WallMs) -> u64 {
    let Ok(timetable) = Timetable::parse(&backup.schedule, &backup.timezone) else {
        return u64::MAX;
    };
    let times =
        std::iter::successors(timetable.next_after(now), |time| timetable.next_after(*time));
    let times = Vec::from_iter(times.take(TIMES_COMPARED));
    times.array_windows().map(|[earlier, later]| later.0 - earlier.0).max().unwrap_or(u64::MAX)
}
