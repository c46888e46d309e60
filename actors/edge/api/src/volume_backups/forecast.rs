//! Says beforehand which backups the next scheduled one forgets.

use super::listing::Listing;
use crate::cluster_handle::Cluster;
use jaco_endpoints::view::Warning;
use jaco_model::catalog::{Catalog, Policy, Verdict, enumerate};
use jaco_model::entity::Backup;
use jaco_model::spec::{BackupSpec, DeploymentSpec, Retention};
use jaco_model::timetable::Timetable;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::{DataGroup, State};
use std::time::Duration;

/// A target that is away must not hold up an apply.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns for each backup of a list the reasons for which it stays, or `None` unless this cluster
/// backs the group up there.
pub(super) fn reasons(state: &State, listing: &Listing) -> Option<Vec<Vec<String>>> {
    let spec = state.group(&listing.group)?.backup.filter(|spec| spec.to == listing.target)?;
    let target = state.find_target(&spec.to).ok().filter(|target| state.owns_target(target))?;
    let catalog = &listing.catalog;
    let is_recorded =
        state.data_groups.get(&listing.group).is_some_and(|record| record.shrank_from.is_some());
    let is_inherited = listing
        .latest()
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
    Some(verdicts(catalog, &spec, listing.now).into_iter().map(reasons).collect())
}

/// Warns about the backups that a new revision's `keep` gives up.
pub(crate) async fn of_revision(
    cluster: &Cluster,
    state: &State,
    spec: &DeploymentSpec,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for group in state.groups_of(&spec.name) {
        let new = spec.services.get(&group.key.service).and_then(|service| service.backup.as_ref());
        let (Some(old), Some(new)) = (&group.backup, new) else { continue };
        if old.to != new.to || !is_lower(&new.keep, &old.keep) || !may_forget(state, new) {
            continue;
        }
        let consequence = match list(cluster, &group, new).await {
            Some(catalog) => {
                let now = cluster.backend.cluster_time();
                forgetting(&expiring(&catalog, new, now))
                    .unwrap_or_else(|| "its next backup forgets none, but later ones do".to_owned())
            }
            None => {
                "its next backup forgets those beyond it; the target has sent no list".to_owned()
            }
        };
        let message = format!("`backup.keep` of {} is lowered: {consequence}", group.key);
        warnings
            .push(Fault::new(ErrorCode::ValidationFailed, message).with("reason", "lower_keep"));
    }
    warnings
}

/// Warns about the backups of a group that its next one forgets, unless a shrinking prevents that.
pub(crate) async fn of_group(
    cluster: &Cluster,
    state: &State,
    group: &DataGroup,
) -> Option<Warning> {
    let spec = group.backup.as_ref().filter(|spec| may_forget(state, spec))?;
    let catalog = list(cluster, group, spec).await?;
    let consequence = forgetting(&expiring(&catalog, spec, cluster.backend.cluster_time()))?;
    let message = format!("by the `backup.keep` of {}, {consequence}", group.key);
    Some(Fault::new(ErrorCode::ValidationFailed, message))
}

fn is_lower(new: &Retention, old: &Retention) -> bool {
    let counts = |keep: &Retention| {
        [keep.last, keep.hourly, keep.daily, keep.weekly, keep.monthly, keep.yearly]
    };
    counts(new).into_iter().zip(counts(old)).any(|(new, old)| new < old)
}

fn may_forget(state: &State, spec: &BackupSpec) -> bool {
    state.find_target(&spec.to).is_ok_and(|target| target.prune && state.owns_target(target))
}

async fn list(cluster: &Cluster, group: &DataGroup, spec: &BackupSpec) -> Option<Catalog> {
    let listed = cluster.backend.list_backups(&spec.to, &group.key);
    tokio::time::timeout(LIST_TIMEOUT, listed).await.ok()?.ok()
}

fn verdicts<'a>(catalog: &'a Catalog, spec: &BackupSpec, now: WallMs) -> Vec<Verdict<'a>> {
    let timetable = Timetable::parse(&spec.schedule, &spec.timezone).ok();
    let next = timetable.and_then(|timetable| timetable.next_after(now)).unwrap_or(now);
    let policy = Policy::new(spec.keep, &spec.timezone);
    policy.map(|policy| policy.forecast(catalog, next)).unwrap_or_default()
}

fn expiring<'a>(catalog: &'a Catalog, spec: &BackupSpec, now: WallMs) -> Vec<&'a Backup> {
    let verdicts = verdicts(catalog, spec, now).into_iter();
    verdicts.filter(|verdict| verdict.reasons.is_empty()).map(|verdict| verdict.backup).collect()
}

fn forgetting(backups: &[&Backup]) -> Option<String> {
    let names = enumerate(backups.iter().map(|backup| (backup.id.as_str(), backup.time)));
    (!backups.is_empty()).then(|| format!("its next scheduled backup forgets {names}"))
}
