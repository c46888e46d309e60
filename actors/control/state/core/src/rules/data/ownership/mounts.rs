//! The data that a service or a container can write to, under the names that the engine has for it.
//!
//! This is the policy of ownership over [`jaco_model::data`]: only writable mounts count, also those
//! of network storage and of single files, and paths are compared without their links.

use crate::State;
use jaco_model::data::{DataSource, DataUse, Declaration, holds_data};
use jaco_model::entity::{Instance, Slot};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceSpec};
use jaco_model::template::Task;
use serde::{Deserialize, Serialize};

/// A writable mount of a volume or a host path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataMount {
    /// The engine's name of a volume, or an absolute path.
    pub source: String,
    /// The path in the container.
    pub target: String,
    /// The path of the data on the host, without symlinks. Equals `source` if it is unknown.
    pub real: String,
}

impl DataMount {
    pub fn is_volume(&self) -> bool {
        !DataSource::parse(&self.source).is_directory()
    }
}

/// One replica of a service in one revision.
#[derive(Clone, Copy, Debug)]
pub struct DataUser<'a> {
    pub spec: &'a DeploymentSpec,
    pub service: &'a ServiceSpec,
    pub slot: &'a Slot,
}

impl<'a> DataUser<'a> {
    /// Returns `None` if the instance's revision is no longer kept.
    pub fn of(state: &'a State, instance: &'a Instance) -> Option<DataUser<'a>> {
        let (spec, service) = state.specs_of(instance)?;
        Some(DataUser { spec, service, slot: &instance.slot })
    }

    /// Returns its writable volumes and host paths as the manifest names them.
    pub fn mounts(&self) -> Vec<DataMount> {
        let mut mounts = Vec::new();
        for mount in &self.service.container.mounts {
            if let Some(source) = self.written_source(mount).filter(|source| holds_data(source)) {
                let target = self.path(&mount.target);
                mounts.push(DataMount { real: source.clone(), source, target });
            }
        }
        mounts
    }

    /// Returns a path of the manifest in normal form, with the replica's templates expanded.
    pub fn path(&self, text: &str) -> String {
        normalise_path(&self.task().storage_text(text))
    }

    /// Returns the engine's name of the volume, or the host path, that a mount writes to.
    pub fn written_source(&self, mount: &'a Mount) -> Option<String> {
        let used = self.use_of(mount).filter(|used| used.is_writable)?;
        match used.declaration {
            Declaration::Volume(_, volume) => Some(volume.name_for(self.slot)),
            Declaration::Bind(_) => used.source.directory().map(str::to_owned),
            Declaration::Anonymous | Declaration::Upload(_) => None,
        }
    }

    pub fn use_of(&self, mount: &'a Mount) -> Option<DataUse<'a>> {
        DataUse::of_mount(self.spec, self.task(), mount)
    }

    fn task(&self) -> Task<'a> {
        Task::of_slot(self.spec, self.service, self.slot)
    }
}
