//! Selects the backups and nodes of the restores that `restore_from` starts with a revision.

use super::data_presence::{Presence, presence};
use super::listing::{Listing, instead};
use super::{query, restore, restore_node, state_after, targets};
use crate::decision::Findings;
use crate::facts::{Facts, ListPurpose, Need, Undecided};
use crate::warning_kind::WarningKind;
use jaco_endpoints::not_found;
use jaco_model::access::Rights;
use jaco_model::command::{ApplyDeployment, NewRestore};
use jaco_model::entity::{DataWork, RestoreOptions};
use jaco_model::{DeploymentName, Fault, NodeId, ServiceName};
use jaco_queries::repositories_of;
use jaco_state::{DataGroup, State};

/// Returns a restore for each group of the revision that has no data in this cluster and a backup
/// in `target`. Fails if groups need data and none gets any, because they would start empty.
pub(super) fn select(
    rights: &Rights,
    facts: &Facts,
    command: &ApplyDeployment,
    target: &str,
    findings: &mut Findings,
) -> Result<Vec<NewRestore>, Undecided> {
    let name = &command.spec.name;
    targets::find_target(&facts.state, target)?;
    let state = state_after(facts, command)?;
    state.check_target_reach(rights, [name, name], target)?;
    let groups = state.groups_of(name);
    let mut without_data = Vec::new();
    for group in groups.iter().filter(|group| !is_being_restored(&state, group)) {
        match presence(facts, &state, &command.spec, group)? {
            Presence::Present(warning) => findings.warn(WarningKind::DataAdvice, warning),
            Presence::Absent => without_data.push(group),
        }
    }

    let mut restores = Vec::new();
    let mut without_backup = Vec::new();
    for (group, listing) in without_data.iter().zip(listings(facts, &without_data, target)?) {
        match restore_of(&state, rights, group, listing, &restores, findings)? {
            Some(restore) => restores.push(restore),
            None => without_backup.push(group.key.to_string()),
        }
    }

    let restoring = ApplyDeployment { restores: restores.clone(), ..command.clone() };
    // The proposal itself reports restores that are rejected.
    if let Ok(after) = state_after(facts, &restoring) {
        findings.warn(
            WarningKind::DataAdvice,
            groups.iter().flat_map(|group| restore::omissions(&after, group)),
        );
    }
    if let Some(fault) = missing_backups(&state, name, target, &groups, &without_backup) {
        if restores.is_empty() && !groups.iter().any(|group| is_being_restored(&state, group)) {
            let hint = "nothing was applied; check the names of the deployment and the target";
            return Err(fault.with("hint", hint).into());
        }
        findings.warn(
            WarningKind::DataAdvice,
            [fault.with("hint", "these services get no data from it")],
        );
    }
    Ok(restores)
}

fn is_being_restored(state: &State, group: &DataGroup) -> bool {
    let operation = state.open_operation(&group.key);
    operation.is_some_and(|operation| matches!(operation.work, DataWork::Restore(_)))
}

/// Returns the backups of each group, or the fault of the first that could not be listed.
fn listings<'a>(
    facts: &'a Facts,
    groups: &[&DataGroup],
    target: &str,
) -> Result<Vec<&'a Listing>, Undecided> {
    let queries =
        Vec::from_iter(groups.iter().map(|group| query(group, target, ListPurpose::Restore)));
    let answers = facts.backups.get_all(&queries, Need::Backups)?;
    answers
        .into_iter()
        .map(|answer| answer.as_ref().map_err(|fault| fault.clone().into()))
        .collect()
}

/// Returns the restore of the latest backup with files, if there is one. It avoids the nodes of the
/// `earlier` restores.
fn restore_of(
    state: &State,
    rights: &Rights,
    group: &DataGroup,
    listing: &Listing,
    earlier: &[NewRestore],
    findings: &mut Findings,
) -> Result<Option<NewRestore>, Fault> {
    let Some(backup) = listing.latest_with_files() else {
        findings.warn(WarningKind::EmptyStart, listing.unreadable_start(&group.key));
        return Ok(None);
    };
    restore::check_access(state, rights, &group.key, &backup.contents)?;
    let member = only_member(state, group, listing)?;
    let subject = if member.is_some() { &listing.group } else { &group.key };
    findings.warn(WarningKind::DataAdvice, listing.doubts(backup, true));
    findings.warn(WarningKind::DataAdvice, listing.outdated(state, &group.key, backup));
    let backup = listing.fitted_to(backup, group);
    findings.warn(WarningKind::Image, restore::image_warnings(state, subject, &backup));
    let node = match &group.node {
        Some(own) if state.nodes.contains_key(own) => own.clone(),
        Some(_) | None => {
            let taken: Vec<NodeId> = earlier.iter().map(|restore| restore.node.clone()).collect();
            restore_node::free_node(state, group, &taken)?
        }
    };
    Ok(Some(NewRestore {
        group: group.key.clone(),
        target: listing.target.clone(),
        from: listing.group.clone(),
        backup,
        node,
        options: RestoreOptions::default(),
        member,
        replay: None,
    }))
}

/// Returns the member whose own backup has all data of a project's group. Fails if others would
/// start empty beside it, because one restore reads one repository.
fn only_member(
    state: &State,
    group: &DataGroup,
    listing: &Listing,
) -> Result<Option<ServiceName>, Fault> {
    let Listing { target, group: saved, .. } = listing;
    let Some(member) = group.key.member(&saved.service) else { return Ok(None) };
    if state.subgroup(group, member).services.len() == group.services.len() {
        return Ok(Some(member.clone()));
    }
    let message = format!(
        "the latest backup in target {target} is of {saved} alone, not of the whole project"
    );
    let hint = "nothing was applied; apply with --restore-from and without the top-level `standby` \
                and `backup`, which gives each service its latest backup, and then add them again";
    Err(not_found("backup", &group.key.to_string(), message).with("hint", hint))
}

/// Returns the fault for a deployment without data, or for the groups `without_backup`.
fn missing_backups(
    state: &State,
    name: &DeploymentName,
    target: &str,
    groups: &[DataGroup],
    without_backup: &[String],
) -> Option<Fault> {
    if groups.is_empty() {
        return Some(not_found(
            "backup",
            name.as_str(),
            format!("{name} has no volumes to restore"),
        ));
    }
    if without_backup.is_empty() {
        return None;
    }
    let repositories = repositories_of(state, target, name);
    let mut others = Vec::from_iter(repositories.iter().map(|(path, _)| (*path).to_owned()));
    others.retain(|path| groups.iter().all(|group| group.key.to_string() != *path));
    let message = format!(
        "target {target} has no backup of the files of {}{}",
        without_backup.join(", "),
        instead(&others)
    );
    Some(not_found("backup", name.as_str(), message))
}
