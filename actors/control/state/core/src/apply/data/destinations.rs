//! Matches the parts of a backup with those of a group.
//!
//! | a part of the backup | fills |
//! |---|---|
//! | is a volume whose key the group has | that volume |
//! | has the path of one of the group's parts | that part, preferably of the same service |
//! | is a directory that an upgrade has mounted one level higher or lower | that directory |
//! | is anonymous, and its service mounts nothing there | the volume that the image declares |
//! | any other | nothing; it is refused if the group also has a part without a match |
//!
//! In the whole of a project's group the path alone is no match, because unrelated services use
//! paths such as `/data`. Services join and leave it, so parts without a match are refused only if
//! they may be the same data.

use super::switch_checks::{self, Work};
use crate::State;
use crate::rules::data::data_group::DataGroup;
use jaco_model::data::{CopyObstacle, DataSource};
use jaco_model::entity::{Backup, Part, PartKind, RestoreWork, Slot};
use jaco_model::name::replica_in;
use jaco_model::spec::VolumeSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};
use std::path::Path;

/// A part of a backup, and the data of the group that it replaces.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) saved: Part,
    pub(super) part: Part,
    pub(super) source: DataSource,
    /// The name of its copies.
    pub(super) name: String,
}

impl Destination {
    pub(super) fn new(saved: &Part, (part, source): (Part, DataSource)) -> Destination {
        Destination { saved: saved.clone(), name: source.copy_name(&part), part, source }
    }
}

/// Returns the destinations of a restore onto `node`.
pub(super) fn of(
    state: &State,
    group: &DataGroup,
    member: Option<&ServiceName>,
    backup: &Backup,
    node: &NodeId,
) -> Result<Vec<Destination>, Fault> {
    let destinations = match_parts(state, group, member, backup)?;
    check(state, group, member, &destinations, node)?;
    Ok(destinations)
}

/// Checks that copies on `node` may replace the destinations of a restore.
pub(super) fn check(
    state: &State,
    group: &DataGroup,
    member: Option<&ServiceName>,
    destinations: &[Destination],
    node: &NodeId,
) -> Result<(), Fault> {
    if let Some(member) = member {
        check_member_stays(state, group, member, node)?;
    }
    for destination in destinations {
        check_replaceable(state, group, destination)?;
    }
    let stopped = state.stopped_by_restore(group, member, node);
    switch_checks::check(state, Work::Restore, &stopped, destinations, node)
}

/// Rejects the restore of one member away from a node that has or had the data of others.
fn check_member_stays(
    state: &State,
    group: &DataGroup,
    member: &ServiceName,
    node: &NodeId,
) -> Result<(), Fault> {
    let Some(own) = &group.node else { return Ok(()) };
    if own == node || !state.is_divisible(group) {
        return Ok(());
    }
    let name = &group.key.deployment;
    let Some(own) = state.nodes.get(own) else { return Err(others_would_be_empty(name, member)) };
    let host = &own.name;
    let message = format!("{name}/{member} cannot leave {host} without the other data of {name}");
    let hint = format!(
        "restore it on {host}, or all data with `jaco volume restore {name}/ --node NAME`; if \
         {host} is lost for good, `jaco node remove --force {host}` gives its data up"
    );
    Err(Fault::new(ErrorCode::InUse, message).with_host(host).with("hint", hint))
}

fn others_would_be_empty(name: &DeploymentName, member: &ServiceName) -> Fault {
    let message = format!(
        "the node with the data of {name} was removed, so a restore of only {name}/{member} would \
         start the other services without their data"
    );
    let hint = format!(
        "run `jaco volume restore {name}/` first; if the project has no backup yet, apply without \
         `backup` and `standby` in the top-level x-jaco, restore each service with --target NAME \
         and the same --node, and add them again"
    );
    Fault::new(ErrorCode::Conflict, message).with("hint", hint)
}

/// Returns a destination for each part that the group's revision declares.
pub(super) fn declared(group: &DataGroup) -> Vec<Destination> {
    group.parts.iter().map(|own| Destination::new(&own.0, own.clone())).collect()
}

/// Like [`declared`], with the volumes of images among the parts that a node has `listed`.
pub(super) fn listed(state: &State, group: &DataGroup, listed: &[Part]) -> Vec<Destination> {
    let mut parts = declared(group);
    for anonymous in listed.iter().filter_map(|part| of_image(state, group, part)) {
        if parts.iter().all(|other| other.name != anonymous.name) {
            parts.push(anonymous);
        }
    }
    parts
}

/// Returns true if the backup of a restore still maps to the data that it replaces.
pub(super) fn still_fit(state: &State, group: &DataGroup, restore: &RestoreWork) -> bool {
    let member = restore.member.as_ref();
    let Ok(matched) = match_parts(state, group, member, &restore.backup) else { return false };
    let (in_place, copied): (Vec<_>, Vec<_>) = matched
        .iter()
        .map(|to| (&to.saved, &to.name))
        .partition(|(_, name)| restore.overwritten.iter().any(|part| part.name == **name));
    let filled = restore.copies.iter().map(|(saved, key)| (saved, &key.name));
    let overwritten = restore.overwritten.iter().map(|part| (&part.saved, &part.name));
    copied.into_iter().eq(filled) && in_place.into_iter().eq(overwritten)
}

fn match_parts(
    state: &State,
    group: &DataGroup,
    member: Option<&ServiceName>,
    backup: &Backup,
) -> Result<Vec<Destination>, Fault> {
    let Some(member) = member else { return match_all(state, group, None, backup) };
    if !group.members().contains(member) {
        return Err(refusal(state, group, &format!("it has no member {member}")));
    }
    match_all(state, &state.subgroup(group, member), Some(member), backup)
}

fn match_all(
    state: &State,
    group: &DataGroup,
    member: Option<&ServiceName>,
    backup: &Backup,
) -> Result<Vec<Destination>, Fault> {
    let is_whole_project = group.key.is_project() && member.is_none();
    let mut saved = Vec::from_iter(&backup.contents.parts);
    if saved.is_empty() {
        return Err(refusal(state, group, "the backup has only a dump, and no files"));
    }
    let mut own = group.parts.clone();
    let mut found = Vec::new();
    let mut rules: Vec<fn(&Part, &Part) -> bool> = vec![has_same_key, has_same_service_and_path];
    if !is_whole_project {
        rules.push(has_same_path);
    }
    let deployment = state.deployments.get(&group.key.deployment);
    if deployment.is_some_and(|deployment| deployment.data_changed_in.is_some()) {
        rules.push(has_path_of_other_version);
    }
    for is_match in rules {
        let mut unmatched = Vec::new();
        for part in saved {
            let replica = group.key.replica_of(&Slot::Index(part.replica));
            match take_only_match(&mut own, |own| own.replica == replica && is_match(part, own)) {
                Some(matched) => found.push(Destination::new(part, matched)),
                None => unmatched.push(part),
            }
        }
        saved = unmatched;
    }
    let mut unmatched = Vec::new();
    for part in saved {
        match of_image_in(state, group, member.unwrap_or(&group.key.service), part) {
            Some(new) if found.iter().all(|other| other.name != new.name) => found.push(new),
            _ => unmatched.push(part),
        }
    }
    let may_be_own = |saved: &&Part| {
        own.iter().any(|(own, _)| {
            !is_whole_project || saved.service == own.service || has_same_path(saved, own)
        })
    };
    if found.is_empty() || unmatched.iter().any(may_be_own) {
        let theirs = list(unmatched.into_iter());
        let ours = list(own.iter().map(|(part, _)| part));
        let owner = &group.key;
        return Err(refusal(
            state,
            group,
            &format!("the backup has {theirs}, but {owner} has {ours}"),
        ));
    }
    Ok(found)
}

fn has_same_key(saved: &Part, own: &Part) -> bool {
    matches!(saved.kind, PartKind::Volume(_)) && saved.kind == own.kind
}

fn has_same_service_and_path(saved: &Part, own: &Part) -> bool {
    saved.service == own.service && has_same_path(saved, own)
}

fn has_same_path(saved: &Part, own: &Part) -> bool {
    Path::new(&saved.target) == Path::new(&own.target)
}

/// From 18 on, PostgreSQL's mount is the directory above that of the earlier versions.
fn has_path_of_other_version(saved: &Part, own: &Part) -> bool {
    let [saved_path, own_path] = [saved, own].map(|part| Path::new(&part.target));
    saved.service == own.service
        && saved.kind == own.kind
        && saved.kind == PartKind::Directory
        && (saved_path.parent() == Some(own_path) || own_path.parent() == Some(saved_path))
}

/// Removes and returns the part that matches, unless several do.
fn take_only_match(
    parts: &mut Vec<(Part, DataSource)>,
    is_match: impl Fn(&Part) -> bool,
) -> Option<(Part, DataSource)> {
    let position = parts.iter().position(|(part, _)| is_match(part))?;
    if parts[position + 1..].iter().any(|(part, _)| is_match(part)) {
        return None;
    }
    Some(parts.remove(position))
}

/// Returns the anonymous volume that an image declares at the path of a saved one.
pub(super) fn of_image(state: &State, group: &DataGroup, saved: &Part) -> Option<Destination> {
    of_image_in(state, group, &group.key.service, saved)
}

/// Like [`of_image`]. `successor` gets the volume of a service that the group does not have.
fn of_image_in(
    state: &State,
    group: &DataGroup,
    successor: &ServiceName,
    saved: &Part,
) -> Option<Destination> {
    if saved.kind != PartKind::Anonymous {
        return None;
    }
    let key = &group.key;
    let name = if group.services.contains(&saved.service) { &saved.service } else { successor };
    let replica = key.replica_of(&Slot::Index(saved.replica));
    if !state.anonymous_replicas(key, name).contains(&replica) {
        return None;
    }
    let mounts = &state.live_spec(&key.deployment)?.services.get(name)?.container.mounts;
    if mounts.iter().any(|mount| Path::new(&mount.target) == Path::new(&saved.target)) {
        return None;
    }
    let part = Part { service: name.clone(), replica, ..saved.clone() };
    let source = DataSource::Anonymous(replica_in(&key.deployment, name, &key.slot_of(replica)));
    Some(Destination::new(saved, (part, source)))
}

fn list<'a>(parts: impl Iterator<Item = &'a Part>) -> String {
    let describe = |part: &Part| match &part.kind {
        PartKind::Volume(key) => format!("volume {key} at {}", part.target),
        PartKind::Anonymous | PartKind::Directory => format!("{} of {}", part.target, part.service),
    };
    let all: Vec<String> = parts.map(describe).collect();
    if all.is_empty() { "no such mount".to_owned() } else { all.join(" and ") }
}

/// Rejects data that a copy cannot stand in for.
fn check_replaceable(state: &State, group: &DataGroup, to: &Destination) -> Result<(), Fault> {
    let Some(reason) = reason_against_copy(state, group, to) else { return Ok(()) };
    Err(refusal(state, group, &format!("{} {reason}, which JACO does not replace", to.name)))
}

/// Returns the reason why no copy can stand in for some data, as the end of a sentence about it.
pub(super) fn reason_against_copy(
    state: &State,
    group: &DataGroup,
    to: &Destination,
) -> Option<&'static str> {
    if let Some(obstacle) = CopyObstacle::of_part(&to.source, volume_of(state, group, &to.part)) {
        return Some(obstacle.describe());
    }
    let has_template = to.source.directory().is_some_and(|path| path.contains("{{"));
    has_template.then_some("has a template without a value yet")
}

fn volume_of<'a>(state: &'a State, group: &DataGroup, part: &Part) -> Option<&'a VolumeSpec> {
    let PartKind::Volume(key) = &part.kind else { return None };
    state.live_spec(&group.key.deployment)?.volumes.get(key)
}

fn refusal(state: &State, group: &DataGroup, reason: &str) -> Fault {
    let restore = state.command_for_group("restore", &group.key);
    let mut hint = format!("`{restore} --output FILE` writes the backup to a file");
    if group.key.is_project() {
        hint += "; a single service can be restored too, after a renaming with --from";
    }
    Fault::new(ErrorCode::ValidationFailed, format!("{} cannot be restored: {reason}", group.key))
        .with("field", "backup")
        .with("reason", "conflict")
        .with("hint", hint)
}
