//! The copies that restores make of volumes, as `volume ls`, `volume rm` and `node remove` show them.

use crate::volume_backups::command;
use crate::volumes::{PATH_DRIVER, select};
use jaco_endpoints::view::{RemovedVolumeView, UnsavedFiles, VolumeView};
use jaco_model::command::{Command, DataChange};
use jaco_model::data::DataSource;
use jaco_model::entity::{CopyKey, Part, Role, VolumeCopy};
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
        let last_backup = backed_up.get(&(view.name.clone(), node)).map(WallMs::to_string);
        rows.push(VolumeView { last_backup, ..view });
    }
    for copy in state.volume_copies.values() {
        let CopyKey { name, node, .. } = &copy.key;
        if copy.role != Role::Primary || !state.volumes.contains_key(&(name.clone(), node.clone()))
        {
            let after = rows.iter().rposition(|it| it.name == *name);
            rows.insert(after.map_or(rows.len(), |at| at + 1), view(state, copy));
        }
    }
    rows
}

/// Returns the time of the last backup of each named volume, by its name and node.
fn last_backups(state: &State) -> BTreeMap<(String, NodeId), WallMs> {
    let mut times = BTreeMap::new();
    for record in state.data_groups.values() {
        let Some((backup, group)) = record.last_backup.as_ref().zip(state.group(&record.key))
        else {
            continue;
        };
        // A volume that was added since then is not in the backup. A dump stands for all.
        let parts = &backup.contents.parts;
        let is_held = |part: &Part| parts.is_empty() || parts.iter().any(|it| it.kind == part.kind);
        let held = group.parts.into_iter().filter(|(part, _)| is_held(part));
        for (_, source) in held {
            if let (DataSource::Volume { name, .. }, Some(node)) = (source, &group.node) {
                times.insert((name, node.clone()), backup.time);
            }
        }
    }
    times
}

fn view(state: &State, copy: &VolumeCopy) -> VolumeView {
    let record = state.data_groups.get(&copy.group).filter(|_| copy.role == Role::Primary);
    let view = VolumeView {
        name: copy.key.name.clone(),
        deployment: copy.group.deployment.to_string(),
        host: host_of(state, &copy.key.node),
        driver: if copy.is_directory() { PATH_DRIVER } else { "local" }.to_owned(),
        lost: !state.nodes.contains_key(&copy.key.node),
        unsaved: state.unsaved_files_of(copy).map(UnsavedFiles::from),
        last_backup: record.and_then(|it| Some(it.last_backup.as_ref()?.time.to_string())),
        ..VolumeView::default()
    };
    with_copy(view, copy)
}

/// Fills in the fields that tell one copy of a volume from another.
pub(crate) fn with_copy(view: VolumeView, copy: &VolumeCopy) -> VolumeView {
    VolumeView {
        copy: copy.key.number,
        role: copy.role.into(),
        location: Some(copy.location()).filter(|it| *it != copy.key.name),
        data_as_of: Some(copy.data_as_of.to_string()),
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
    let copies = state.volume_copies.values().filter(|it| it.key.number == number);
    let copies = copies.map(|it| (it.key.node.clone(), view(state, it)));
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
    Ok((command(change), RemovedVolumeView { name, host, data_kept, copy: Some(number) }))
}

/// Returns the number of a missing primary that no record of a volume stands for, as with an
/// anonymous one. Its replica's error names only the volume.
pub(crate) fn missing(state: &State, name: &str, host: Option<&str>) -> Option<u32> {
    let copies = state.copies_named(name).filter(|it| state.is_copy_missing(it));
    let mut keys = copies.map(|it| &it.key).filter(|CopyKey { name, node, .. }| {
        !state.volumes.contains_key(&(name.clone(), node.clone()))
            && host.is_none_or(|it| it == host_of(state, node))
    });
    keys.next().map(|it| it.number)
}

/// Returns the number of a host directory's primary, for a name that no volume has. If the name has
/// only other copies, the error names them; without any it is `unknown`.
pub(crate) fn directory(
    state: &State,
    name: &str,
    host: Option<&str>,
    unknown: Fault,
) -> Result<u32, Fault> {
    let copies = || {
        let all = state.copies_named(name);
        all.filter(|it| host.is_none_or(|host| host == host_of(state, &it.key.node)))
    };
    let primaries = copies().filter(|it| it.is_directory() && it.role == Role::Primary);
    match select(primaries.map(|it| (it.key.node.clone(), view(state, it))), name, host, "node") {
        Err(fault) if fault.code == ErrorCode::NotFound => {}
        selected => return selected.map(|(_, view)| view.copy),
    }
    let listed = copies().map(|it| format!("{} ({})", it.key.number, it.role.as_str()));
    Err(match Vec::from_iter(listed).join(", ") {
        numbers if numbers.is_empty() => unknown,
        numbers => {
            Fault { message: format!("\"{name}\" has only the copies {numbers}"), ..unknown }
                .with("hint", "--copy N removes one")
        }
    })
}

/// Returns the engine's names, or the paths, of the retired copies on a node.
pub(crate) fn retired_on(state: &State, node: &NodeId) -> Vec<String> {
    let copies = state.volume_copies.values().filter(|it| it.key.node == *node);
    copies.filter(|it| it.role == Role::Retired).map(|it| it.location()).collect()
}
