//! Judges whether the data on the nodes' disks has backups that succeed.

use super::{NEW_TARGET, with_target_step, writable_target};
use crate::backups::{is_scratch_space, same_node_warning};
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::DataBackups;
use jaco_model::data::DataSource;
use jaco_model::entity::{Contents, Part, Role};
use jaco_model::prose::list;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, Fault};
use jaco_model::{ServiceName, WallMs};
use jaco_queries::{GapCause, Unprotected, Volatile, unprotected_data, volatile_data};
use jaco_reports::backup_overdue_at;
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// The state of the backups of one data group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protection {
    /// The manifest asks for none.
    Unconfigured,
    NeverSucceeded,
    /// The last one has failed, the next is overdue, or the target takes no more.
    Lapsed,
    /// The group has got data that the last one lacks.
    Incomplete,
    /// The cluster is paused, so no schedule starts one.
    Paused,
    /// The target is a directory on the node that has the data.
    BesideData,
    Current,
}

/// A data group that is worth a backup.
struct Group<'a> {
    spec: &'a DeploymentSpec,
    data: DataGroup,
    protection: Protection,
}

pub(super) fn advise(state: &State, now: WallMs) -> Vec<Advice> {
    let groups = groups(state, now);
    let having = |wanted| Vec::from_iter(groups.iter().filter(|group| group.protection == wanted));
    let findings = [
        unconfigured(state, &having(Protection::Unconfigured)),
        never_succeeded(state, &having(Protection::NeverSucceeded)),
        lapsed(state, &having(Protection::Lapsed)),
        incomplete(state, &having(Protection::Incomplete)),
        paused(&having(Protection::Paused)),
        beside_data(&having(Protection::BesideData)),
        written_files(state),
    ];
    let mut advice = Vec::from_iter(findings.into_iter().flatten());
    advice.extend(state.deployments.keys().flat_map(|name| observed_gaps(state, name)));
    if state.is_partial() {
        let message = "This token may not see the data of other deployments than its own.";
        advice.push(Advice::not_checked(DataBackups, message));
    }
    if advice.is_empty() {
        let message = if groups.is_empty() {
            "No service keeps data on a node, so there is none to back up."
        } else {
            "Every service that keeps data on a node has a backup, and none is overdue."
        };
        advice.push(Advice::fine(DataBackups, message));
    }
    advice
}

fn groups(state: &State, now: WallMs) -> Vec<Group<'_>> {
    let mut groups = Vec::new();
    for record in state.deployments.keys().filter_map(|name| state.current(name)) {
        let spec: &DeploymentSpec = &record.spec;
        for data in state.groups_of(&spec.name) {
            if !is_scratch_space(state, &data) {
                groups.push(Group { spec, protection: protection(state, &data, now), data });
            }
        }
    }
    groups
}

fn protection(state: &State, group: &DataGroup, now: WallMs) -> Protection {
    let Some(backup) = &group.backup else { return Protection::Unconfigured };
    let record =
        state.data_groups.get(&group.key).filter(|record| record.newest_backup().is_some());
    let Some(record) = record else { return Protection::NeverSucceeded };
    let is_overdue = backup_overdue_at(state, group).is_some_and(|overdue_at| overdue_at <= now);
    let is_failing = record.failures.is_some() || record.alarming_frequent_failure().is_some();
    if is_failing || is_overdue || state.check_target_writable(&backup.to).is_err() {
        return Protection::Lapsed;
    }
    if state.is_paused() {
        return Protection::Paused;
    }
    if record.newest_backup().is_some_and(|last| lacks_part(state, group, &last.contents)) {
        return Protection::Incomplete;
    }
    let name = group.key.to_string();
    let is_on_target = |node| same_node_warning(state, &backup.to, &name, node).is_some();
    if group.node.as_ref().is_some_and(is_on_target) {
        return Protection::BesideData;
    }
    Protection::Current
}

fn lacks_part(state: &State, group: &DataGroup, saved: &Contents) -> bool {
    // The volumes that only an image declares are known from the copies of a standby.
    let copies = state.copies_of_group(group).filter(|copy| copy.role == Role::Standby);
    let copied = copies.filter_map(|copy| group.part_of(copy));
    let mut parts = group.parts.iter().cloned().chain(copied);
    parts.any(|(part, source)| !saved.covers(&part) && exists(state, group, &part, &source))
}

/// No backup can have a part that nothing has created yet.
fn exists(state: &State, group: &DataGroup, part: &Part, source: &DataSource) -> bool {
    if !source.is_anonymous() {
        return !state.records_of(source).is_empty();
    }
    let slot = group.key.slot_of(part.replica);
    state.group_instances(group).into_iter().any(|instance| {
        instance.service == part.service
            && instance.slot == slot
            && instance.status.container_id.is_some()
    })
}

fn unconfigured(state: &State, groups: &[&Group<'_>]) -> Option<Advice> {
    let example = groups.first()?.owner();
    let mut names = Vec::from_iter(groups.iter().map(|group| group.service_names()));
    // Each replica with data of its own is a group.
    names.dedup();
    let risk = if groups.iter().any(|group| group.data.standby.is_some()) {
        ". A standby copies deletions too, and local backups last only a week"
    } else {
        ", and is lost if its node is"
    };
    let message = format!("The data of {} has no backup target{risk}.", list(&names));
    let target = writable_target(state).unwrap_or(NEW_TARGET);
    if groups.iter().any(|group| super::suits_project_keys(state, &group.data)) {
        let lines = ["x-jaco:".to_owned(), format!("  backup: {{to: {target}}}")];
        let instruction =
            "Ask for nightly backups at the top level of the compose file, and run `jaco apply`";
        return Some(
            with_target_step(Advice::to_do(DataBackups, message), state).step(instruction, lines),
        );
    }
    let lines = [
        "services:".to_owned(),
        format!("  {example}:"),
        "    x-jaco:".to_owned(),
        format!("      backup: {{to: {target}}}"),
    ];
    let instruction = if names.len() == 1 {
        "Ask for nightly backups in the compose file, and run `jaco apply`"
    } else {
        "Ask for nightly backups of each of these services, and run `jaco apply`"
    };
    Some(with_target_step(Advice::to_do(DataBackups, message), state).step(instruction, lines))
}

fn never_succeeded(state: &State, groups: &[&Group<'_>]) -> Option<Advice> {
    let message =
        format!("Backups of {} are set up, but no scheduled one has succeeded yet.", keys(groups)?);
    Some(with_backup_step(Advice::to_do(DataBackups, message), state, groups))
}

fn lapsed(state: &State, groups: &[&Group<'_>]) -> Option<Advice> {
    let message = format!("The backups of {} are failing or overdue.", keys(groups)?);
    Some(with_backup_step(Advice::to_do(DataBackups, message), state, groups))
}

fn incomplete(state: &State, groups: &[&Group<'_>]) -> Option<Advice> {
    let message = format!("The last backup of {} lacks data that was added since.", keys(groups)?);
    Some(with_backup_step(Advice::to_do(DataBackups, message), state, groups))
}

fn paused(groups: &[&Group<'_>]) -> Option<Advice> {
    let message = format!("The cluster is paused, so it takes no backups of {}.", keys(groups)?);
    let instruction = "Resume the cluster once the one that it replaces is off";
    Some(Advice::to_do(DataBackups, message).step(instruction, ["jaco cluster resume"]))
}

/// The state does not tell a mounted share from the node's own disk.
fn beside_data(groups: &[&Group<'_>]) -> Option<Advice> {
    let message = format!(
        "The backups of {} are in a directory on the node that has the data. They are lost with \
         that node, unless the directory is a mounted share.",
        keys(groups)?
    );
    Some(Advice::not_checked(DataBackups, message))
}

/// Names what the nodes have observed that a standby or backup lacks.
fn observed_gaps(state: &State, name: &DeploymentName) -> Vec<Advice> {
    let mut gaps = unprotected_data(state, name);
    // These two have their own advice.
    gaps.retain(|gap| !matches!(gap.cause, GapCause::Newer | GapCause::WrittenUpload));
    let volatile = volatile_data(state, name);
    let warnings =
        gaps.iter().map(Unprotected::warning).chain(volatile.iter().map(Volatile::warning));
    let advise = |warning: Fault| {
        let remedy = warning.detail("hint").unwrap_or_default();
        Advice::to_do(DataBackups, format!("In {name}, {}; {remedy}.", warning.message))
    };
    warnings.map(advise).collect()
}

/// Names the project files that containers have changed. No backup includes those changes.
fn written_files(state: &State) -> Option<Advice> {
    let deployed = state.written_files().filter(|file| state.current(&file.deployment).is_some());
    let names: BTreeSet<String> =
        deployed.map(|file| format!("{} of {}", file.key, file.deployment)).collect();
    if names.is_empty() {
        return None;
    }
    let message = format!(
        "Containers have written to {}, and no backup includes the changes to a project's files.",
        list(names)
    );
    let instruction = "Save the changes, and let the service keep such files in a volume, or in a mounted directory";
    let command = "jaco cp DEPLOYMENT/SERVICE:PATH .";
    Some(Advice::to_do(DataBackups, message).step(instruction, [command]))
}

fn with_backup_step(advice: Advice, state: &State, groups: &[&Group<'_>]) -> Advice {
    let commands = groups.iter().map(|group| state.command_for_group("backup", &group.data.key));
    advice.step("Take a backup now. If it fails, the command says why", commands)
}

/// Lists the names of some groups, if there are any.
fn keys(groups: &[&Group<'_>]) -> Option<String> {
    let keys = Vec::from_iter(groups.iter().map(|group| group.data.key.to_string()));
    if keys.is_empty() { None } else { Some(list(&keys)) }
}

impl Group<'_> {
    /// Returns the service that should get the `backup`: a long-running one, if the group has one.
    fn owner(&self) -> &ServiceName {
        let is_long_running = |name: &&ServiceName| {
            self.spec.services.get(*name).is_some_and(|service| self.spec.job(service).is_none())
        };
        self.data.services.iter().find(is_long_running).unwrap_or(&self.data.key.service)
    }

    /// Formats as `shop/web`, or as `shop/web (shared with worker)`.
    fn service_names(&self) -> String {
        if self.data.key.is_project() {
            return self.spec.name.to_string();
        }
        let owner = self.owner();
        let others = self.data.services.iter().filter(|name| *name != owner);
        let others = Vec::from_iter(others.map(ToString::to_string));
        let name = format!("{}/{owner}", self.spec.name);
        if others.is_empty() { name } else { format!("{name} (shared with {})", list(&others)) }
    }
}
