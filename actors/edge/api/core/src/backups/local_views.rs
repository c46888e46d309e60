//! Describes local backups for `status`, `history`, and the results of an apply and a plan.
//!
//! None of this is a warning, so it stops no follow and fails no `--strict`.

use super::state_after;
use crate::facts::Facts;
use jaco_endpoints::view::{DeployBackupState, DeployBackupView, LocalBackupsView, OmissionView};
use jaco_model::command::ApplyDeployment;
use jaco_model::entity::RevisionRecord;
use jaco_model::local_backup::{Omission, OmissionReason};
use jaco_model::new_code::{DeployBackup, NewCode};
use jaco_model::{DeploymentName, NodeId, Revision, level};
use jaco_state::{LocalData, State, host_of};
use std::collections::BTreeSet;

/// The lines of an apply or a plan about local backups.
#[derive(Debug, Default)]
pub struct Announcement {
    pub backup: Option<DeployBackupView>,
    pub left_out: Vec<OmissionView>,
}

/// Returns `None` for a deployment without data.
pub fn status(state: &State, name: &DeploymentName) -> Option<LocalBackupsView> {
    if state.feature_level() < level::LOCAL_BACKUPS {
        return None;
    }
    let data = state.local_data(name);
    let ungrouped = state.ungrouped_omissions(name);
    if data.is_empty() && ungrouped.iter().all(|omission| omission.reason.is_harmless()) {
        return None;
    }
    let covered = Vec::from_iter(data.iter().filter(|own| own.omission.is_none()));
    let nodes = BTreeSet::from_iter(covered.iter().filter_map(|own| own.group.node.as_ref()));
    let mut repositories = Vec::from_iter(state.local_repositories_of(name));
    repositories.retain(|repository| nodes.contains(&repository.key.node));
    let last_times = repositories.iter().filter_map(|own| Some(own.backups.last()?.backup.time));
    let of_manifest = Vec::from_iter(data.iter().filter_map(LocalData::to_omission));
    let of_hosts = repositories.iter().flat_map(|repository| &repository.omissions);
    Some(LocalBackupsView {
        last_backup: last_times.min().map(|time| time.to_string()),
        enabled: !covered.is_empty(),
        hosts: nodes.iter().map(|node| host_of(state, node)).collect(),
        left_out: omission_views(of_manifest.iter().chain(&ungrouped).chain(of_hosts)),
    })
}

/// Returns `None` unless the revision has new code that can reach lasting data.
pub fn of_revision(state: &State, record: &RevisionRecord) -> Option<DeployBackupView> {
    let code = record.new_code.as_ref()?;
    let mut omissions = Vec::from_iter(&code.omissions);
    omissions.retain(|omission| !omission.reason.is_harmless());
    if code.backups.is_empty() {
        return Some(missing(omissions.first()?.reason.to_string()));
    }
    if code.is_skipped() {
        return Some(in_state(DeployBackupState::Skipped));
    }
    if code.awaits_backups() {
        return Some(in_state(DeployBackupState::Pending));
    }
    let mut times = Vec::new();
    for (node, backup) in &code.backups {
        if let DeployBackup::Missing(reason) = backup {
            if code.backups.len() == 1 {
                return Some(missing(reason.to_string()));
            }
            return Some(missing(format!("on {}, {reason}", host_of(state, node))));
        }
        if let DeployBackup::Stored { time, omissions: of_host, .. } = backup {
            times.push(*time);
            omissions.extend(of_host.iter().filter(|omission| is_reached(code, omission)));
        }
    }
    let name = &record.spec.name;
    let is_whole = code.backups.keys().all(|node| is_kept(state, name, node, code.request));
    Some(DeployBackupView {
        state: if is_whole { DeployBackupState::Stored } else { DeployBackupState::Expired },
        time: times.into_iter().min().map(|time| time.to_string()),
        reason: None,
        left_out: omission_views(omissions),
    })
}

fn in_state(state: DeployBackupState) -> DeployBackupView {
    DeployBackupView { state, ..DeployBackupView::default() }
}

fn missing(reason: String) -> DeployBackupView {
    DeployBackupView { reason: Some(reason), ..in_state(DeployBackupState::Missing) }
}

fn is_reached(code: &NewCode, omission: &Omission) -> bool {
    omission.services.iter().any(|service| code.reached.contains(service))
}

fn is_kept(state: &State, name: &DeploymentName, node: &NodeId, request: u64) -> bool {
    state.local_repositories_of(name).any(|repository| {
        repository.key.node == *node
            && repository.backups.iter().any(|local| local.request == Some(request))
    })
}

/// Describes a revision that has just been made.
pub fn announce(state: &State, name: &DeploymentName, number: Revision) -> Announcement {
    let Some(record) = state.revision(name, number) else { return Announcement::default() };
    let before = omissions_at(state, name, Revision(number.0.saturating_sub(1)));
    let after = omissions_at(state, name, number);
    let left_out = if after == before { Vec::new() } else { after };
    Announcement { backup: of_revision(state, record), left_out }
}

/// Describes the revision that `command` would make, if any.
pub fn planned(facts: &Facts, command: &ApplyDeployment) -> Announcement {
    let name = &command.spec.name;
    let deployed = facts.state.deployments.get(name);
    // A plan has no origin, whose directory decides which host paths are the project's.
    let origin = deployed.map(|deployment| deployment.origin.clone()).unwrap_or_default();
    let Ok(after) = state_after(facts, &ApplyDeployment { origin, ..command.clone() }) else {
        return Announcement::default();
    };
    let present = deployed.map(|deployment| deployment.revision);
    match after.current(name) {
        Some(record) if Some(record.number) != present => announce(&after, name, record.number),
        Some(_) | None => Announcement::default(),
    }
}

/// Returns the data that a revision keeps out of local backups, except for that which needs none.
fn omissions_at(state: &State, name: &DeploymentName, number: Revision) -> Vec<OmissionView> {
    if state.feature_level() < level::LOCAL_BACKUPS {
        return Vec::new();
    }
    let Some(then) = state.at_revision(name, number) else { return Vec::new() };
    let mut omissions =
        Vec::from_iter(then.local_data(name).iter().filter_map(LocalData::to_omission));
    omissions.extend(then.ungrouped_omissions(name));
    // Source code is only guessed, so the user must learn of a wrong guess.
    omissions.retain(|Omission { reason, .. }| {
        !reason.is_harmless() || matches!(reason, OmissionReason::SourceCode(_))
    });
    omission_views(&omissions)
}

/// Lists each omission once, although each replica with data of its own has one.
pub(crate) fn omission_views<'a>(
    omissions: impl IntoIterator<Item = &'a Omission>,
) -> Vec<OmissionView> {
    use OmissionReason::{DiskFull, Failed, OverBudget, PauseTooLong, TooMuchNew};
    let mut views = Vec::new();
    for Omission { services, reason } in omissions {
        let view = OmissionView {
            services: services.iter().map(ToString::to_string).collect(),
            reason: reason.to_string(),
            found_by_host: matches!(
                reason,
                OverBudget { .. } | DiskFull | PauseTooLong | TooMuchNew { .. } | Failed(_)
            ),
        };
        if !views.contains(&view) {
            views.push(view);
        }
    }
    views
}
