//! The copies that restores, moves and standbys make of volumes, as `volume ls`, `volume rm` and
//! `node remove` show them.

use crate::data::volume_backups::command;
use crate::data::volumes::{PATH_DRIVER, select};
use jaco_endpoints::view::{RemovedVolumeView, UnsavedFiles, VolumeView};
use jaco_model::command::{Command, DataChange};
use jaco_model::data::DataSource;
use jaco_model::entity::{CopyKey, GroupKey, PartKind, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::{State, host_of};
use std::collections::BTreeMap;

/// Adds the copies that `volumes` lack, each after its volume, and the times of the last backups.
pub(crate) fn listed(
    state: &State,
    volumes: impl Iterator<Item = (NodeId, VolumeView)>,
) -> Vec<VolumeView> {
    let backed_up = last_backups(state);
    let mut rows = Vec::new();
    for (node, view) in volumes {
        let moving_to = moving_to(state, &view.name, &node);
        let last_backup = backed_up.get(&(view.name.clone(), node)).map(WallMs::to_string);
        rows.push(VolumeView { last_backup, moving_to, ..view });
    }
    for directory in unrecorded_directories(state) {
        if !rows.iter().any(|row| row.name == directory.name && row.host == directory.host) {
            rows.push(directory);
        }
    }
    rows.extend(unrecorded_anonymous(state));
    for copy in state.volume_copies.values() {
        let is_listed = copy.role == Role::Primary && has_volume_record(state, &copy.key);
        if !is_listed {
            let last_of_name = rows.iter().rposition(|row| row.name == copy.key.name);
            let position = last_of_name.map_or(rows.len(), |index| index + 1);
            rows.insert(position, view(state, copy));
        }
    }
    rows
}

/// Describes the host directories in use that have a standby. They have no record until a switch.
fn unrecorded_directories(state: &State) -> Vec<VolumeView> {
    let mut rows = Vec::new();
    for (standby, _) in state.placed_standbys() {
        let Some(group) = state.group(&standby.group) else { continue };
        let Some(node) = &group.node else { continue };
        for (_, source) in &group.parts {
            if let DataSource::Directory(path) = source
                && state.primary_copy(path, node).is_none()
            {
                rows.push(VolumeView {
                    driver: PATH_DRIVER.to_owned(),
                    ..unrecorded_primary(state, &group.key, path, node)
                });
            }
        }
    }
    rows
}

/// Like [`unrecorded_directories`], for anonymous volumes. Only their standbys have their names.
fn unrecorded_anonymous(state: &State) -> Vec<VolumeView> {
    let mut rows = Vec::new();
    for (standby, place) in state.placed_standbys() {
        let node = &place.source;
        for VolumeCopy { key, part, .. } in state.standby_copies(place) {
            let original = CopyKey { name: key.name.clone(), node: node.clone(), number: 0 };
            let is_recorded = state.volume_copies.contains_key(&original)
                || state.primary_copy(&key.name, node).is_some();
            if part.kind != PartKind::Anonymous || is_recorded {
                continue;
            }
            let users = state.instances_on(node).filter(|instance| {
                DataSource::Anonymous(instance.id.replica.clone()).copy_name(part) == key.name
            });
            rows.push(VolumeView {
                driver: "local".to_owned(),
                in_use_by: users.map(|instance| instance.id.to_string()).collect(),
                ..unrecorded_primary(state, &standby.group, &key.name, node)
            });
        }
    }
    rows
}

fn unrecorded_primary(state: &State, group: &GroupKey, name: &str, node: &NodeId) -> VolumeView {
    VolumeView {
        name: name.to_owned(),
        deployment: group.deployment.to_string(),
        host: host_of(state, node),
        lost: !state.nodes.contains_key(node),
        role: Role::Primary.into(),
        moving_to: moving_to(state, name, node),
        ..VolumeView::default()
    }
}

/// Returns the new node of a move that is copying the data of this name on `node`.
fn moving_to(state: &State, name: &str, node: &NodeId) -> Option<String> {
    let mut moves = state.unswitched_moves().filter(|(_, work)| work.source == *node);
    let (operation, _) = moves.find(|(_, work)| work.copies.iter().any(|key| key.name == name))?;
    Some(host_of(state, &operation.node))
}

/// Returns the old node of the move that fills a copy.
fn moving_from(state: &State, copy: &CopyKey) -> Option<String> {
    let (_, work) = state.unswitched_moves().find(|(_, work)| work.copies.contains(copy))?;
    Some(host_of(state, &work.source))
}

/// Returns the instances that mount a copy as an anonymous volume.
fn anonymous_users(state: &State, key: &CopyKey) -> Vec<String> {
    let users = state.instances_on(&key.node).filter(|instance| {
        let mounted = state.restored_anonymous(&instance.id.replica, &key.node);
        mounted.iter().any(|copy| copy.key == *key)
    });
    users.map(|instance| instance.id.to_string()).collect()
}

fn has_volume_record(state: &State, key: &CopyKey) -> bool {
    state.volumes.contains_key(&(key.name.clone(), key.node.clone()))
}

/// Returns the time of the last backup of each named volume, by its name and node.
fn last_backups(state: &State) -> BTreeMap<(String, NodeId), WallMs> {
    let mut times = BTreeMap::new();
    for record in state.data_groups.values() {
        let Some(backup) = record.newest_backup() else { continue };
        let Some(group) = state.group(&record.key) else { continue };
        let Some(node) = &group.node else { continue };
        for (part, source) in group.parts {
            if backup.contents.covers(&part)
                && let DataSource::Volume { name, .. } = source
            {
                times.insert((name, node.clone()), backup.time);
            }
        }
    }
    times
}

fn view(state: &State, copy: &VolumeCopy) -> VolumeView {
    let record = state.data_groups.get(&copy.group);
    let is_primary = copy.role == Role::Primary;
    let last_backup =
        if is_primary { record.and_then(|record| record.newest_backup()) } else { None };
    let last_backup = last_backup.filter(|backup| backup.contents.covers(&copy.part));
    let view = VolumeView {
        moving_to: if is_primary { moving_to(state, &copy.key.name, &copy.key.node) } else { None },
        moving_from: moving_from(state, &copy.key),
        in_use_by: anonymous_users(state, &copy.key),
        name: copy.key.name.clone(),
        deployment: copy.group.deployment.to_string(),
        host: host_of(state, &copy.key.node),
        driver: if copy.is_directory() { PATH_DRIVER } else { "local" }.to_owned(),
        lost: !state.nodes.contains_key(&copy.key.node),
        unsaved: state.unsaved_files_of(copy).map(UnsavedFiles::from),
        last_backup: last_backup.map(|backup| backup.time.to_string()),
        ..VolumeView::default()
    };
    with_copy(view, copy)
}

/// Fills in the fields that tell one copy of a volume from another.
pub(crate) fn with_copy(view: VolumeView, copy: &VolumeCopy) -> VolumeView {
    // Only its node has the time of a standby.
    let data_as_of = (copy.role != Role::Standby).then(|| copy.data_as_of.to_string());
    let data_until = copy.data_until().map(|time| time.to_string());
    VolumeView {
        copy: copy.key.number,
        role: copy.role.into(),
        removing: view.removing || copy.role == Role::Removing,
        location: Some(copy.location()).filter(|location| *location != copy.key.name),
        data_as_of,
        former_standby: data_until.is_some(),
        data_until,
        replaced_in_sync: copy.role == Role::Retired && copy.takeover.is_some(),
        ..view
    }
}

/// Returns the command that removes one copy, and its response.
pub(crate) fn removal(
    state: &State,
    name: &str,
    number: u32,
    host: Option<&str>,
) -> Result<(Command, RemovedVolumeView), Fault> {
    let copies = state.volume_copies.values().filter(|copy| copy.key.number == number);
    let copies = copies.map(|copy| (copy.key.node.clone(), view(state, copy)));
    let (node, view) = select(copies, name, host, "node").map_err(|fault| match fault.code {
        ErrorCode::NotFound => Fault {
            message: format!("{} with a retired copy {number}", fault.message),
            ..fault.with("hint", "`jaco volume ls` shows the copies and their roles")
        },
        _ => fault,
    })?;
    let VolumeView { name, host, lost, location, .. } = view;
    let data_kept = lost || (DataSource::parse(&name).is_directory() && location.is_none());
    let change = DataChange::RemoveCopy(CopyKey { name: name.clone(), node, number });
    let copy = Some(number);
    Ok((
        command(change),
        RemovedVolumeView { name, host, data_kept, copy, in_local_backups: false },
    ))
}

/// Rejects the removal of a primary that was selected by its number.
pub(crate) fn check_not_primary(state: &State, removed: &RemovedVolumeView) -> Result<(), Fault> {
    let RemovedVolumeView { name, host, .. } = removed;
    let is_meant =
        |copy: &&VolumeCopy| Some(copy.key.number) == removed.copy && copy.role == Role::Primary;
    let Some(primary) = copies_on(state, name, Some(host)).into_iter().find(is_meant) else {
        return Ok(());
    };
    let message = format!(
        "copy {} of \"{name}\" is the primary; --copy removes only a retired or diverged copy",
        primary.key.number
    );
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "copy").with_name(name);
    Err(fault.with("hint", "`jaco volume ls` shows the copies and their roles"))
}

/// Returns the number of a missing primary that no record of a volume stands for, as with an
/// anonymous one. Its replica's error names only the volume.
pub(crate) fn missing(state: &State, name: &str, host: Option<&str>) -> Option<u32> {
    let mut copies = copies_on(state, name, host).into_iter();
    let missing =
        copies.find(|copy| state.is_copy_missing(copy) && !has_volume_record(state, &copy.key))?;
    Some(missing.key.number)
}

/// Returns the copies of this name, on `host` if given.
fn copies_on<'a>(state: &'a State, name: &str, host: Option<&str>) -> Vec<&'a VolumeCopy> {
    let is_on_host = |node: &NodeId| host.is_none_or(|host| host == host_of(state, node));
    state.copies_named(name).filter(|copy| is_on_host(&copy.key.node)).collect()
}

/// Returns the number of the primary for a name that no volume has, such as a host directory. If the
/// name has only other copies, the error names them; without any it is `unknown`.
pub(crate) fn primary(
    state: &State,
    name: &str,
    host: Option<&str>,
    unknown: Fault,
) -> Result<u32, Fault> {
    let copies = copies_on(state, name, host);
    let primaries = copies.iter().filter(|copy| copy.role == Role::Primary);
    let primaries = primaries.map(|copy| (copy.key.node.clone(), view(state, copy)));
    match select(primaries, name, host, "node") {
        Ok((_, view)) => return Ok(view.copy),
        Err(fault) if fault.code != ErrorCode::NotFound => return Err(fault),
        Err(_) => {}
    }
    if copies.is_empty() {
        return Err(unknown);
    }
    let numbers = copies.iter().map(|copy| format!("{} ({})", copy.key.number, copy.role.as_str()));
    let numbers = Vec::from_iter(numbers).join(", ");
    let message = format!("\"{name}\" has only the copies {numbers}");
    Err(Fault { message, ..unknown }.with("hint", "--copy N removes one"))
}

/// Returns the engine's names, or the paths, of the whole copies on a node that are not in use.
pub(crate) fn unused_on(state: &State, node: &NodeId) -> Vec<String> {
    let copies = state.volume_copies.values().filter(|copy| copy.key.node == *node);
    copies
        .filter(|copy| copy.role.is_set_aside() || copy.role == Role::Standby)
        .map(|copy| copy.location())
        .collect()
}
