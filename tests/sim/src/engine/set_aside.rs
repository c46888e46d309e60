//! The volumes of retired deployments, as in `actors/node/runtime/src/data/retired_volumes.rs`.

use super::{Engine, Outcome};
use jaco_model::retired_deployment::{RetiredKey, SetAsideVolume};
use jaco_refresh::memory::Disk;
use std::collections::BTreeMap;

/// A volume whose name no container can mount.
#[derive(Debug)]
pub(super) struct SetAside {
    volume: SetAsideVolume,
    labels: BTreeMap<String, String>,
    files: Disk,
}

impl Engine {
    pub(crate) fn set_aside_volumes(&self) -> Vec<SetAsideVolume> {
        self.set_aside.iter().map(|own| own.volume.clone()).collect()
    }

    pub(crate) fn set_aside_files(&self) -> impl Iterator<Item = &Disk> {
        self.set_aside.iter().map(|own| &own.files)
    }

    /// Moves the files of `source` aside, and removes it. Fails while a container has it.
    pub(crate) fn move_aside(&mut self, source: &str, volume: SetAsideVolume) -> Outcome<()> {
        let labels = self.volumes.get(source).cloned();
        let Some((labels, files)) = labels.zip(self.files.get(source).cloned()) else {
            return Ok(());
        };
        self.remove_unused_volume(source)?;
        self.set_aside.push(SetAside { volume, labels, files });
        Ok(())
    }

    /// Gives the volumes of a retired deployment their plain names again.
    pub(crate) fn bring_back(&mut self, key: &RetiredKey) {
        for own in self.set_aside.extract_if(.., |own| own.volume.key == *key) {
            self.volumes.insert(own.volume.name.clone(), own.labels);
            self.files.insert(own.volume.name, own.files);
        }
    }

    pub(crate) fn erase_set_aside(&mut self, is_meant: impl Fn(&SetAsideVolume) -> bool) {
        self.set_aside.retain(|own| !is_meant(&own.volume));
    }
}
