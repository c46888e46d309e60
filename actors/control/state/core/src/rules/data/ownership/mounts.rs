//! The data that a service or a container can write to, under the names that the engine has for it.
//!
//! This is the policy of ownership over [`jaco_model::data`]: only writable mounts count, also those
//! of network storage and of single files, and paths are compared without their links.

use crate::State;
use jaco_model::data::{DataSource, DataUse, Declaration, Relation, Storage, holds_data, is_broad};
use jaco_model::entity::{Instance, Slot};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{InstanceId, WallMs};
use serde::{Deserialize, Serialize};

/// With the value `true` on a service or a foreign container, the two share data on purpose.
pub const SHARE_LABEL: &str = "jaco.io/share-data";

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

    /// Returns true if both mounts reach the same data, or this one reaches a part of `outer`'s.
    pub(super) fn is_within(&self, outer: &DataMount) -> bool {
        self.source == outer.source || Relation::of_paths(&self.real, &outer.real).is_within()
    }

    /// Like [`DataMount::is_within`], unless `outer` is a directory of the whole host, such as
    /// `/srv` or one above the engine's volumes.
    pub(super) fn is_data_of(&self, outer: &DataMount) -> bool {
        let is_engine_volume = self.is_volume() && self.real.ends_with("/_data");
        if is_engine_volume || is_broad(&outer.real) {
            return self.real == outer.real;
        }
        self.is_within(outer)
    }

    pub(super) fn holds_data(&self) -> bool {
        holds_data(&self.real)
    }
}

/// A container with writable mounts: a foreign one that runs, or one of this cluster in any state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writer {
    /// The engine's id.
    pub id: String,
    pub name: String,
    /// `None` for a foreign container.
    pub instance: Option<InstanceId>,
    /// It has the label [`SHARE_LABEL`].
    pub shares: bool,
    pub mounts: Vec<DataMount>,
    pub created_at: WallMs,
    /// The time of its last start.
    pub started_at: Option<WallMs>,
    /// The time of its last exit, which a running container has from its previous run.
    pub exited_at: Option<WallMs>,
}

impl Writer {
    /// Describes an instance from the state alone, without real paths.
    pub fn of(state: &State, instance: &Instance) -> Option<Writer> {
        let mounts = DataUser::of(state, instance)?.mounts();
        if mounts.is_empty() {
            return None;
        }
        let name = instance.id.to_string();
        Some(Writer { name, instance: Some(instance.id.clone()), mounts, ..Writer::default() })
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

    /// Returns the current revision of its deployment, unless that is being deleted.
    pub fn current<'s>(&self, state: &'s State) -> Option<&'s DeploymentSpec> {
        state.live_spec(&self.spec.name)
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

    /// Returns true if the data at `target` is the same on all nodes.
    pub(super) fn is_on_network(&self, target: &str) -> bool {
        let used = self.mount_at(target).and_then(|mount| self.use_of(mount));
        used.is_some_and(|used| used.storage == Storage::Remote)
    }

    /// Returns the manifest's name for the data that it writes at `target`.
    pub(super) fn source_at(&self, target: &str) -> Option<String> {
        self.written_source(self.mount_at(target)?)
    }

    /// Returns true if the spec is that of a run, and so not the one that its revision declares.
    pub(super) fn is_run(&self) -> bool {
        self.spec.services.get(&self.service.name) != Some(self.service)
    }

    /// Returns true if this replica also writes to `source` in another revision of its deployment.
    pub(crate) fn writes_in(&self, spec: &DeploymentSpec, source: &str) -> bool {
        let name = &self.service.name;
        let service = match (spec.services.get(name), spec.disabled.get(name)) {
            (Some(enabled), _) => enabled,
            (None, Some(disabled)) if self.is_run() => disabled,
            (None, _) => return false,
        };
        // A change of the mode replaces all slots.
        if (service.mode == ServiceMode::Global) != matches!(self.slot, Slot::Node(_)) {
            return false;
        }
        let user = DataUser { spec, service, slot: self.slot };
        let mut mounts = service.container.mounts.iter();
        mounts.any(|mount| user.written_source(mount).is_some_and(|written| written == source))
    }

    fn mount_at(&self, target: &str) -> Option<&'a Mount> {
        let target = normalise_path(target);
        let mounts = &self.service.container.mounts;
        if let Some(exact) = mounts.iter().find(|mount| self.path(&mount.target) == target) {
            return Some(exact);
        }
        // Only the node can expand the rest of such a target.
        mounts.iter().find(|mount| {
            let declared = self.path(&mount.target);
            declared.split_once("{{").is_some_and(|(fixed, _)| target.starts_with(fixed))
        })
    }

    /// Returns a path of the manifest in normal form, with the replica's templates expanded.
    pub(crate) fn path(&self, text: &str) -> String {
        normalise_path(&self.task().storage_text(text))
    }

    /// Returns the engine's name of the volume, or the host path, that a mount writes to.
    fn written_source(&self, mount: &'a Mount) -> Option<String> {
        let used = self.use_of(mount).filter(|used| used.is_writable)?;
        match used.declaration {
            Declaration::Volume(_, volume) => Some(volume.name_for(self.slot)),
            Declaration::Bind(_) => used.source.directory().map(str::to_owned),
            Declaration::Anonymous | Declaration::Upload(_) => None,
        }
    }

    fn use_of(&self, mount: &'a Mount) -> Option<DataUse<'a>> {
        DataUse::of_mount(self.spec, self.task(), mount)
    }

    fn task(&self) -> Task<'a> {
        Task::of_slot(self.spec, self.service, self.slot)
    }
}
