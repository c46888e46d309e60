//! Keeps a new data group from starting empty, without a word, beside its backups.
//!
//! | the group has | its backups were made by | result |
//! |---|---|---|
//! | no data on any node | another cluster | the apply is refused |
//! | no data on any node | this cluster, whose user has removed or renamed the data | a warning |
//! | only a part of its data, or its backups have only a dump | any | a warning |

use super::listing::Listing;
use super::targets::has_seen;
use super::{query, state_after};
use crate::data::has_data;
use crate::decision::Findings;
use crate::facts::{Facts, ListPurpose, Need, Undecided};
use crate::inventory::InventoryRequest;
use crate::request::Request;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::command::ApplyDeployment;
use jaco_model::data::DataSource;
use jaco_model::entity::{DataChoice, GroupKey, Part, PartKind};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State};

/// A new group that lacks data, and a target that may have it.
struct Lacking {
    group: DataGroup,
    target: String,
    /// The parts that no node has, if the group has others that exist.
    missing: Option<Vec<Part>>,
}

/// Lists the backups of the groups that `apply` adds and that lack data. It reads no target for an
/// apply that adds none, and never the one to `restore_from`.
pub(super) fn check(
    request: &Request,
    facts: &Facts,
    apply: &ApplyDeployment,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let before = &*facts.state;
    if before.backup_targets.is_empty() {
        return Ok(());
    }
    // The proposal itself reports a revision that is refused.
    let Ok(after) = state_after(facts, apply) else { return Ok(()) };
    let name = &apply.spec.name;
    let mut groups = new_groups(before, &after, apply);
    groups.retain(|(_, target)| {
        Some(target) != request.options.restore_from.as_ref()
            && after.check_target_reach(&request.requester.rights, [name, name], target).is_ok()
    });
    let lacking = lacking_data(facts, groups)?;
    let queries =
        lacking.iter().map(|lacking| query(&lacking.group, &lacking.target, ListPurpose::Search));
    let answers = facts.backups.get_all(&Vec::from_iter(queries), Need::Backups)?;
    for (lacking, answer) in lacking.iter().zip(answers) {
        match answer {
            Ok(listing) => judge(before, &after, lacking, listing, findings),
            Err(fault) if request.options.is_unattended => {
                let message = unsearched(lacking, fault.clone()).message;
                return Err(Fault::new(ErrorCode::TargetUnavailable, message).into());
            }
            Err(fault) => {
                findings.warn(WarningKind::Unsearched, [unsearched(lacking, fault.clone())])
            }
        }
    }
    Ok(())
}

/// Returns the groups that get other data than they have, each with the target of its backups.
fn new_groups(before: &State, after: &State, apply: &ApplyDeployment) -> Vec<(DataGroup, String)> {
    let known = before.groups_of(&apply.spec.name);
    let is_known = |group: &DataGroup| {
        // Services take their data along when they join or leave the project's group.
        let is_regrouped = |old: &DataGroup| {
            old.key.is_project() != group.key.is_project()
                && old.services.iter().any(|service| group.services.contains(service))
        };
        let has_only_anonymous = group.parts.iter().all(|(_, source)| source.is_anonymous());
        if has_only_anonymous && known.iter().any(is_regrouped) {
            return true;
        }
        if group.parts.is_empty() {
            return known.iter().any(|old| old.key == group.key);
        }
        let same_slot = known.iter().filter(|old| old.key.slot == group.key.slot);
        let mut old_parts = same_slot.flat_map(|old| &old.parts);
        old_parts.any(|(_, old)| group.parts.iter().any(|(_, source)| source == old))
    };
    let with_target = |group: DataGroup| {
        let project = GroupKey::of_project(group.key.deployment.clone());
        let seen_in =
            |key: &GroupKey| after.backup_targets.keys().find(|name| has_seen(after, name, key));
        let earlier = seen_in(&group.key).or(seen_in(&project));
        let target = group.backup.as_ref().map(|backup| &backup.to).or(earlier)?.clone();
        Some((group, target))
    };
    let groups = after.groups_of(&apply.spec.name).into_iter();
    groups.filter(|group| !is_known(group)).filter_map(with_target).collect()
}

fn lacking_data(
    facts: &Facts,
    groups: Vec<(DataGroup, String)>,
) -> Result<Vec<Lacking>, Undecided> {
    let mut request = InventoryRequest::default();
    for (part, source) in groups.iter().flat_map(|(group, _)| &group.parts) {
        match source {
            DataSource::Directory(path) => request.paths.insert(path.clone()),
            _ => request.volumes.insert(source.copy_name(part)),
        };
    }
    let found = facts.search(request)?.found;
    let exists = |(part, source): &(Part, DataSource)| {
        found.iter().any(|(_, inventory)| {
            has_data(inventory, source) || inventory.volumes.contains_key(&source.copy_name(part))
        })
    };
    let mut lacking = Vec::new();
    for (group, target) in groups {
        // Its replicas wait for that node.
        if group.node.as_ref().is_some_and(|id| found.iter().all(|(node, _)| node.id != *id)) {
            continue;
        }
        let absent = group.parts.iter().filter(|part| !exists(part));
        let missing: Vec<Part> = absent.map(|(part, _)| part.clone()).collect();
        if missing.len() == group.parts.len() {
            lacking.push(Lacking { group, target, missing: None });
        } else if !missing.is_empty() {
            lacking.push(Lacking { group, target, missing: Some(missing) });
        }
    }
    Ok(lacking)
}

fn judge(
    before: &State,
    after: &State,
    lacking: &Lacking,
    listing: &Listing,
    findings: &mut Findings,
) {
    let Lacking { group, target, missing } = lacking;
    let Some(newest) = listing.latest() else {
        findings.warn(WarningKind::EmptyStart, listing.unreadable_start(&group.key));
        return;
    };
    let key = &group.key;
    let backups = format!("target {target} has its backups, the newest of {}", newest.time);
    let restore = restore_command(after, lacking, listing);
    let fault = |message: String| {
        Fault::new(ErrorCode::AlreadyExists, message).about_backup().with_name(key)
    };
    if let Some(missing) = missing {
        let saved = missing.iter().filter(|part| is_among(part, &newest.contents.parts));
        let paths = Vec::from_iter(saved.map(|part| part.target.as_str())).join(", ");
        if !paths.is_empty() {
            let message = format!(
                "{key} starts with nothing in {paths}, although {backups}; `{restore}` replaces \
                 all its data by a backup"
            );
            findings.warn(WarningKind::EmptyStart, [fault(message)]);
        }
    } else if listing.latest_with_files().is_none() {
        let message = format!(
            "{key} starts empty, although {backups}; `{restore} --output FILE` gives the dump"
        );
        findings.warn(WarningKind::EmptyStart, [fault(message)]);
    } else if has_seen(before, target, &listing.group) || before.group(key).is_some() {
        let message =
            format!("{key} starts empty, although {backups}; `{restore}` brings its data back");
        findings.warn(WarningKind::EmptyStart, [fault(message)]);
    } else {
        let hint = format!("--restore-from {target} restores it; --new-volumes starts empty");
        let message = format!("{key} would start empty, although {backups}");
        let choices = [DataChoice::RestoreFrom(target.clone()), DataChoice::NewVolumes];
        findings.object(DataChoice::offer(fault(message).with("hint", hint), &choices));
    }
}

fn is_among(part: &Part, saved: &[Part]) -> bool {
    let has_same_key =
        |other: &Part| matches!(part.kind, PartKind::Volume(_)) && other.kind == part.kind;
    saved.iter().any(|other| other.target == part.target || has_same_key(other))
}

fn restore_command(after: &State, lacking: &Lacking, listing: &Listing) -> String {
    // The backup of a single service restores only that member of a project's group.
    let key = if lacking.group.key.is_project() { &listing.group } else { &lacking.group.key };
    let command = after.command_for_group("restore", key);
    if lacking.group.backup.is_some() {
        return command;
    }
    format!("{command} --target {}", listing.target)
}

fn unsearched(lacking: &Lacking, fault: Fault) -> Warning {
    let Lacking { group, target, .. } = lacking;
    let message = format!(
        "{} starts without data, and target {target} was not searched for its backups: {}",
        group.key, fault.message
    );
    Fault { message, ..fault }
}
