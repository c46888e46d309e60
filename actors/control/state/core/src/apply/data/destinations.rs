//! Matches the parts of a backup with those of a group.
//!
//! | a part of the backup | fills |
//! |---|---|
//! | is a volume whose key the group has | that volume |
//! | has the path of one of the group's parts | that part, preferably of the same service |
//! | is anonymous, and its service mounts nothing there | the volume that the image declares |
//! | any other | nothing; it is refused if the group also has a part without a match |

use super::switch_checks;
use crate::State;
use crate::ownership::is_specific_data;
use crate::query::{DataGroup, PartSource, command_for, replica_in};
use jaco_model::entity::{Backup, Part, PartKind, RestoreWork};
use jaco_model::{ErrorCode, Fault, NodeId};
use std::path::Path;

/// A part of a backup, and the data of the group that it replaces.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) saved: Part,
    pub(super) part: Part,
    pub(super) source: PartSource,
    /// The name of its copies.
    pub(super) name: String,
}

impl Destination {
    pub(super) fn new(saved: &Part, (part, source): (Part, PartSource)) -> Destination {
        Destination { saved: saved.clone(), name: source.copy_name(&part), part, source }
    }
}

/// Returns the destinations of a restore onto `node`.
pub(super) fn of(
    state: &State,
    group: &DataGroup,
    backup: &Backup,
    node: &NodeId,
) -> Result<Vec<Destination>, Fault> {
    let destinations = match_parts(state, group, backup)?;
    destinations.iter().try_for_each(|it| check_replaceable(state, group, it))?;
    switch_checks::check(state, group, &destinations, node)?;
    Ok(destinations)
}

/// Returns true if the backup of a restore still maps to the data that it replaces.
pub(super) fn still_fit(state: &State, group: &DataGroup, restore: &RestoreWork) -> bool {
    let Ok(matched) = match_parts(state, group, &restore.backup) else { return false };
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
    backup: &Backup,
) -> Result<Vec<Destination>, Fault> {
    let (mut saved, mut own) = (Vec::from_iter(&backup.contents.parts), group.parts.clone());
    if saved.is_empty() {
        return Err(refusal(group, "the backup has only a dump, and no files"));
    }
    let rules: [fn(&Part, &Part) -> bool; 3] = [
        |a, b| matches!(a.kind, PartKind::Volume(_)) && a.kind == b.kind,
        |a, b| a.service == b.service && Path::new(&a.target) == Path::new(&b.target),
        |a, b| Path::new(&a.target) == Path::new(&b.target),
    ];
    let mut found = Vec::new();
    for is_match in rules {
        saved.retain(|part| {
            let matches: Vec<_> = (0..own.len()).filter(|at| is_match(part, &own[*at].0)).collect();
            let [at] = matches[..] else { return true };
            found.push(Destination::new(part, own.remove(at)));
            false
        });
    }
    saved.retain(|part| {
        let declared = of_image(state, group, part).map(|it| Destination::new(part, it));
        let declared = declared.filter(|new| found.iter().all(|it| it.name != new.name));
        declared.map(|it| found.push(it)).is_none()
    });
    if found.is_empty() || !saved.is_empty() && !own.is_empty() {
        let theirs = list(saved.iter().copied());
        let ours = list(own.iter().map(|(part, _)| part));
        return Err(refusal(group, &format!("the backup has {theirs}, but the group has {ours}")));
    }
    Ok(found)
}

/// Returns the anonymous volume that an image declares at the path of a saved one.
fn of_image(state: &State, group: &DataGroup, saved: &Part) -> Option<(Part, PartSource)> {
    let key = &group.key;
    let name = group.services.iter().find(|it| **it == saved.service).unwrap_or(&key.service);
    let service = state.live_spec(&key.deployment)?.services.get(name)?;
    let mut mounts = service.container.mounts.iter();
    let is_free = mounts.all(|it| Path::new(&it.target) != Path::new(&saved.target));
    (saved.kind == PartKind::Anonymous && is_free).then(|| {
        let replica = replica_in(&key.deployment, name, &key.slot);
        (Part { service: name.clone(), ..saved.clone() }, PartSource::Anonymous(replica))
    })
}

fn list<'a>(parts: impl Iterator<Item = &'a Part>) -> String {
    let describe = |part: &Part| match &part.kind {
        PartKind::Volume(key) => format!("volume {key} at {}", part.target),
        PartKind::Anonymous | PartKind::Folder => format!("{} of {}", part.target, part.service),
    };
    let all: Vec<String> = parts.map(describe).collect();
    if all.is_empty() { "no such mount".to_owned() } else { all.join(" and ") }
}

/// Rejects data that a copy cannot stand in for.
fn check_replaceable(state: &State, group: &DataGroup, to: &Destination) -> Result<(), Fault> {
    let spec = state.live_spec(&group.key.deployment);
    let has_device = matches!(&to.part.kind, PartKind::Volume(key)
        if spec.and_then(|it| it.volumes.get(key)).is_some_and(|it| it.has_device()));
    let reason = match &to.source {
        PartSource::Volume { is_external: true, .. } => "is an external volume",
        PartSource::Volume { .. } if has_device => "is a device",
        PartSource::Folder(path) if !is_specific_data(path) => "also has files of other programs",
        PartSource::Folder(path) if path.contains("{{") => "has a template without a value yet",
        _ => return Ok(()),
    };
    Err(refusal(group, &format!("{} {reason}, which JACO does not replace", to.name)))
}

fn refusal(group: &DataGroup, reason: &str) -> Fault {
    let restore = command_for("restore", &group.key);
    Fault::new(ErrorCode::ValidationFailed, format!("{} cannot be restored: {reason}", group.key))
        .with("field", "backup")
        .with("reason", "conflict")
        .with("hint", format!("`{restore} --output FILE` writes the backup to a file"))
}
