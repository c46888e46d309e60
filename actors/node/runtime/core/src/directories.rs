//! Names the host directories that a container must not get anew.
//!
//! The engine creates a missing directory, as Compose does. A database would then start empty
//! while its disk is not mounted, although a backup or a retired copy has its data.
//!
//! Tested by `tests/testdata/46_directories.txt`.

use jaco_model::data::DataSource;
use jaco_model::entity::Instance;
use jaco_state::State;

/// Returns the directories of the instance's data group that were written on its node, and that
/// have a backup or come from a restore.
pub(crate) fn required(state: &State, instance: &Instance) -> Vec<String> {
    let Some(node) = state.nodes.get(&instance.node) else { return Vec::new() };
    if node.directories.is_empty() {
        return Vec::new();
    }
    let found = state.find_group(&instance.deployment, &instance.service, Some(&instance.slot));
    let Ok(group) = found else { return Vec::new() };
    let record = state.data_groups.get(&group.key);
    let has_backup = record.is_some_and(|record| record.newest_backup().is_some());

    let mut required = Vec::new();
    for (_, source) in group.parts {
        let DataSource::Directory(path) = source else { continue };
        let was_written = node.directories.iter().any(|directory| directory.path == path);
        let was_restored = state.primary_copy(&path, &node.id).is_some();
        if was_written && (has_backup || was_restored) {
            required.push(path);
        }
    }
    required
}
