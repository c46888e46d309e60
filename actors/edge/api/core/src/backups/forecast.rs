//! Says beforehand which backups the next scheduled one forgets.

use super::listing::Listing;
use crate::facts::{BackupQuery, Facts, ListPurpose, Need, Undecided};
use jaco_endpoints::view::Warning;
use jaco_model::catalog::{Policy, Verdict, enumerate};
use jaco_model::spec::{BackupSpec, DeploymentSpec, Retention};
use jaco_model::timetable::Timetable;
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_state::{DataGroup, State};

/// Returns for each backup of a list the reasons for which it stays, or `None` unless this cluster
/// backs the group up there.
pub fn reasons(state: &State, listing: &Listing) -> Option<Vec<Vec<String>>> {
    let spec = state.group(&listing.group)?.backup.filter(|spec| spec.to == listing.target)?;
    let target = state.find_target(&spec.to).ok().filter(|target| state.owns_target(target))?;
    let catalog = &listing.catalog;
    let is_recorded =
        state.data_groups.get(&listing.group).is_some_and(|record| record.shrank_from.is_some());
    let is_inherited = listing
        .latest_scheduled()
        .is_some_and(|latest| catalog.shrank_from(latest, listing.accepted.as_deref()).is_some());
    let protection = if !target.prune {
        Some("no-prune")
    } else if is_recorded || is_inherited {
        Some("shrunk")
    } else {
        None
    };
    let reasons = |verdict: Verdict<'_>| {
        let mut reasons = verdict.reasons;
        if reasons.is_empty() {
            reasons.extend(protection);
        }
        reasons.into_iter().map(str::to_owned).collect()
    };
    Some(verdicts(state, listing, &spec, listing.now).into_iter().map(reasons).collect())
}

/// Warns about the backups that a new revision's `keep` gives up.
pub(crate) fn of_revision(facts: &Facts, spec: &DeploymentSpec) -> Result<Vec<Warning>, Undecided> {
    let state = &*facts.state;
    let members = state.project_members_of(spec);
    let mut lowered = Vec::new();
    let mut queries = Vec::new();
    for group in state.groups_of(&spec.name) {
        let new = spec.backup_of(group.key.owner());
        // The backups from before the project's group are in another repository, and stay.
        if members.iter().any(|member| member.name == group.key.service) {
            continue;
        }
        let (Some(old), Some(new)) = (&group.backup, new) else { continue };
        if old.to == new.to && is_lower(&new.keep, &old.keep) && may_forget(state, new) {
            queries.push(query(&group, new));
            let changes = lowered_rules(&new.keep, &old.keep).join(", ");
            lowered.push((group.key, new, changes));
        }
    }
    let answers = facts.backups.get_all(&queries, Need::Backups)?;
    let mut warnings = Vec::new();
    for ((key, backup, changes), answer) in lowered.into_iter().zip(answers) {
        let consequence = match answer {
            Ok(listing) => forgetting(state, listing, backup, facts.cluster_time)
                .unwrap_or_else(|| "older backups are forgotten sooner".to_owned()),
            Err(_) => "its next scheduled backup may forget older ones".to_owned(),
        };
        let message =
            format!("this revision keeps fewer backups of {key} ({changes}), so {consequence}");
        warnings
            .push(Fault::new(ErrorCode::ValidationFailed, message).with("reason", "lower_keep"));
    }
    Ok(warnings)
}

/// Warns about the backups of a group that its next one forgets, unless a shrinking prevents that.
pub fn of_group(facts: &Facts, group: &DataGroup) -> Result<Option<Warning>, Undecided> {
    let Some(spec) = &group.backup else { return Ok(None) };
    if !may_forget(&facts.state, spec) {
        return Ok(None);
    }
    let answers = facts.backups.get_all(&[query(group, spec)], Need::Backups)?;
    let Ok(listing) = answers[0] else { return Ok(None) };
    let warning = |consequence| {
        let message = format!("by the `backup.keep` of {}, {consequence}", group.key);
        Fault::new(ErrorCode::ValidationFailed, message)
    };
    Ok(forgetting(&facts.state, listing, spec, facts.cluster_time).map(warning))
}

/// A backup forgets only in the repository that it writes to.
fn query(group: &DataGroup, spec: &BackupSpec) -> BackupQuery {
    BackupQuery { services: Vec::new(), ..super::query(group, &spec.to, ListPurpose::Forecast) }
}

pub(crate) fn is_lower(new: &Retention, old: &Retention) -> bool {
    !lowered_rules(new, old).is_empty()
}

fn lowered_rules(new: &Retention, old: &Retention) -> Vec<String> {
    let rules = [
        ("last", old.last, new.last),
        ("hourly", old.hourly, new.hourly),
        ("daily", old.daily, new.daily),
        ("weekly", old.weekly, new.weekly),
        ("monthly", old.monthly, new.monthly),
        ("yearly", old.yearly, new.yearly),
    ];
    let lowered = rules.into_iter().filter(|(_, old, new)| new < old);
    lowered.map(|(rule, old, new)| format!("`keep.{rule}` from {old} to {new}")).collect()
}

fn may_forget(state: &State, spec: &BackupSpec) -> bool {
    state.find_target(&spec.to).is_ok_and(|target| target.prune && state.owns_target(target))
}

fn verdicts<'a>(
    state: &State,
    listing: &'a Listing,
    spec: &BackupSpec,
    now: WallMs,
) -> Vec<Verdict<'a>> {
    let timetable = Timetable::parse(&spec.schedule, &spec.timezone).ok();
    let next = timetable.and_then(|timetable| timetable.next_after(now)).unwrap_or(now);
    let Ok(policy) = Policy::new(spec.keep, &spec.timezone) else { return Vec::new() };
    policy.keeping_dumps_of(unsaved_members(state, listing, spec)).forecast(&listing.catalog, next)
}

/// Returns the members of a project of which its next backup will have neither files nor a dump.
fn unsaved_members(state: &State, listing: &Listing, spec: &BackupSpec) -> Vec<ServiceName> {
    let Some(group) = state.group(&listing.group) else { return Vec::new() };
    let latest = listing.latest();
    let is_unsaved = |member: &&ServiceName| {
        // Only a backup lists the volumes that an image declares.
        let has_files = latest.is_some_and(|backup| backup.contents.has_files_of(member))
            || !state.subgroup(&group, member).parts.is_empty();
        let saves_files = spec.files && has_files;
        let saves_dump = group.member_backups.get(*member).is_some_and(|own| own.dump.is_some())
            && !state.is_stopped(&group.key.deployment, member);
        !saves_files && !saves_dump
    };
    group.services.iter().filter(is_unsaved).cloned().collect()
}

/// Names the backups that the next one forgets, if there are any.
fn forgetting(state: &State, listing: &Listing, spec: &BackupSpec, now: WallMs) -> Option<String> {
    let mut expiring = verdicts(state, listing, spec, now);
    expiring.retain(|verdict| verdict.reasons.is_empty());
    if expiring.is_empty() {
        return None;
    }
    let backups = expiring.iter().map(|verdict| (verdict.backup.id.as_str(), verdict.backup.time));
    Some(format!("its next scheduled backup forgets {}", enumerate(backups)))
}
