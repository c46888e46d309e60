//! Tells of a host directory whose file system makes each backup or refresh read all its files.
//!
//! Tested by `file_systems.rs` in `tests/previews`.

use crate::facts::{Facts, Undecided};
use crate::inventory::InventoryRequest;
use jaco_endpoints::view::Warning;
use jaco_model::data::{DataSource, UntrustedDirectory};
use jaco_model::entity::Node;
use jaco_model::spec::{Capture, DeploymentSpec};
use jaco_model::{ErrorCode, Fault, NodeName, prose};
use jaco_state::{DataGroup, State};
use std::collections::BTreeMap;

/// Judges the groups of `spec` in the state `after` its apply. A node that does not answer is left
/// out, because the data is copied correctly either way.
pub(crate) fn file_system_notices(
    facts: &Facts,
    after: &State,
    spec: &DeploymentSpec,
) -> Result<Vec<Warning>, Undecided> {
    let mut groups = after.groups_of(&spec.name);
    groups.retain(|group| has_backup_of_files(group) || group.standby.is_some());
    let copied_paths = groups.iter().flat_map(host_paths).map(str::to_owned).collect();
    let search = facts.search(InventoryRequest { copied_paths, ..InventoryRequest::default() })?;

    let mut notices = Vec::new();
    for group in &groups {
        let mut nodes_by_directory = BTreeMap::<_, Vec<&NodeName>>::new();
        for (node, inventory) in &search.found {
            if !may_have_data(spec, group, node) {
                continue;
            }
            for path in host_paths(group) {
                if let Some(directory) = inventory.untrusted_directories.get(path) {
                    nodes_by_directory.entry(directory).or_default().push(&node.name);
                }
            }
        }
        for (directory, mut nodes) in nodes_by_directory {
            // Several services of a group may mount one directory.
            nodes.dedup();
            notices.push(notice(group, directory, &nodes));
        }
    }
    Ok(notices)
}

fn host_paths(group: &DataGroup) -> impl Iterator<Item = &str> {
    group.parts.iter().filter_map(|(_, source)| match source {
        DataSource::Directory(path) => Some(path.as_str()),
        _ => None,
    })
}

/// Returns true for the node of a group, or for each that a new one may get.
fn may_have_data(spec: &DeploymentSpec, group: &DataGroup, node: &Node) -> bool {
    if let Some(home) = &group.node {
        return *home == node.id;
    }
    let mut services = group.services.iter().filter_map(|name| spec.services.get(name));
    services.all(|service| service.placement.admits(node))
}

fn has_backup_of_files(group: &DataGroup) -> bool {
    group.backup.as_ref().is_some_and(|backup| backup.files)
}

/// Names what reads the files of a group that has a backup of them or a standby.
fn readers(group: &DataGroup) -> &'static str {
    if group.standby.is_none() {
        "each backup"
    } else if has_backup_of_files(group) {
        "each backup and each refresh of the standby"
    } else {
        "each refresh of the standby"
    }
}

fn notice(group: &DataGroup, directory: &UntrustedDirectory, nodes: &[&NodeName]) -> Warning {
    let UntrustedDirectory { path, file_system_type } = directory;
    let mut message = format!(
        "{path} on {} has the file system {file_system_type}, where JACO cannot tell which files \
         have changed; {} reads all of them",
        prose::list(nodes),
        readers(group)
    );
    match group.capture {
        Capture::Pause { .. } => message += ", while their writers are paused",
        Capture::Stop { .. } => message += ", while their writers are stopped",
        Capture::Live | Capture::Tar { .. } | Capture::Postgres => {}
    }
    let hint = if file_system_type == "tmpfs" {
        "a reboot also empties a tmpfs; keep data on ext4, XFS, btrfs or ZFS"
    } else {
        "keep large data on ext4, XFS, btrfs or ZFS; files that `exclude` names are not read"
    };
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint).marked_as_notice()
}
