//! Host directories with files, as in `actors/node/volumes/src/copies/host_directory.rs`.
//!
//! A directory has its disk and its marker under its path, as a volume has them under its name.

use super::Engine;
use jaco_model::NodeId;
use jaco_model::data::DataSource;
use jaco_model::entity::{Role, VolumeCopy};
use jaco_runtime_core::{VolumePlan, copy_plan};
use jaco_state::State;
use std::collections::BTreeMap;

/// Like [`copy_plan`], but also for a directory.
pub(crate) fn plan_of_copy(state: &State, copy: &VolumeCopy) -> Option<VolumePlan> {
    if !copy.is_directory() {
        return copy_plan(state, copy);
    }
    Some(VolumePlan {
        name: copy.location(),
        external: false,
        holds_data: false,
        driver: String::new(),
        driver_opts: BTreeMap::new(),
        labels: BTreeMap::new(),
    })
}

pub(super) fn is_directory(name: &str) -> bool {
    DataSource::parse(name).is_directory()
}

impl Engine {
    /// Mounts the directories of a container that has started, and creates the missing ones.
    pub(crate) fn bind_directories(&mut self, id: &str) {
        let Some(container) = self.containers.get_mut(id) else { return };
        let sources = container.mounts.iter().map(|mount| mount.source.clone());
        container.directories = sources.filter(|source| is_directory(source)).collect();
        for path in container.directories.clone() {
            self.ensure_volume(path, BTreeMap::new());
        }
    }

    /// Returns the volumes of a container, and the present paths of its directories.
    pub(crate) fn data_of(&self, id: &str) -> Vec<String> {
        let Some(container) = self.containers.get(id) else { return Vec::new() };
        container.facts.volumes.iter().chain(&container.directories).cloned().collect()
    }

    /// Gives the plain name of a directory to its primary, and a number to the copy that had it.
    pub(crate) fn rename_copies(&mut self, state: &State, path: &str, me: &NodeId) {
        let primary = state.primary_copy(path, me).map(|copy| copy.key.numbered());
        let left = state.copies_named(path).filter(|copy| {
            let numbered = copy.key.numbered();
            copy.key.node == *me
                && !copy.is_marked
                && (copy.role.is_set_aside() || copy.role == Role::Standby)
                && !self.notes.own.contains(&numbered)
                && !self.has_volume(&numbered)
        });
        let aside = left.max_by_key(|copy| copy.key.number).map(|copy| copy.key.numbered());
        match (primary, aside) {
            (Some(new), aside) if self.has_volume(&new) => {
                self.notes.own.remove(&new);
                self.rename_directory(path, &aside.unwrap_or_else(|| format!("{new}.replaced")));
                self.rename_directory(&new, path);
            }
            (None, Some(aside)) => self.rename_directory(path, &aside),
            _ => {}
        }
    }

    /// A container that has the directory mounted goes on writing to it.
    fn rename_directory(&mut self, from: &str, to: &str) {
        if let Some(disk) = self.files.remove(from) {
            self.files.insert(to.to_owned(), disk);
        }
        if let Some(marker) = self.markers.remove(from) {
            self.markers.insert(to.to_owned(), marker);
        }
        let mounted = self.containers.values_mut().flat_map(|container| &mut container.directories);
        for path in mounted.filter(|path| path.as_str() == from) {
            to.clone_into(path);
        }
    }
}
