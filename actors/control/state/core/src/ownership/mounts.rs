//! The data that a service or a container can write to, and the test for two mounts of the same
//! data.

use crate::State;
use jaco_model::entity::{Instance, Slot};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceMode, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{InstanceId, WallMs};
use serde::{Deserialize, Serialize};
use std::path::Path;

pub(crate) use jaco_model::spec::holds_data;

/// With the value `true` on a service or a foreign container, the two share data on purpose.
pub const SHARE_LABEL: &str = "jaco.io/share-data";

/// Directories that hold the data of many unrelated programs.
const TOP_PATHS: [&str; 12] = [
    "/", "/etc", "/home", "/media", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var", "/var/lib",
    "/var/log",
];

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
        !self.source.starts_with('/')
    }

    /// Returns true if both mounts reach the same data, or this one reaches a part of `outer`'s.
    pub(super) fn is_within(&self, outer: &DataMount) -> bool {
        self.source == outer.source || Path::new(&self.real).starts_with(&outer.real)
    }

    /// Like [`DataMount::is_within`], unless `outer` is a directory of the whole host, such as
    /// `/srv` or one above the engine's volumes.
    pub(super) fn is_data_of(&self, outer: &DataMount) -> bool {
        let is_engine_volume = self.is_volume() && self.real.ends_with("/_data");
        let is_broad = is_engine_volume || TOP_PATHS.contains(&outer.real.as_str());
        self.is_within(outer) && (!is_broad || self.real == outer.real)
    }

    pub(super) fn holds_data(&self) -> bool {
        holds_data(&self.real)
    }
}

/// Returns true for a path that can hold data, and not that of many unrelated programs.
pub(crate) fn is_specific_data(path: &str) -> bool {
    holds_data(path) && !TOP_PATHS.contains(&path)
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
        let (name, instance) = (instance.id.to_string(), Some(instance.id.clone()));
        (!mounts.is_empty()).then(|| Writer { name, instance, mounts, ..Writer::default() })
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
        state.deployments.get(&self.spec.name).filter(|it| it.deleting.is_none())?;
        state.current(&self.spec.name).map(|record| &*record.spec)
    }

    /// Returns its writable volumes and host paths as the manifest names them.
    pub fn mounts(&self) -> Vec<DataMount> {
        let data = |mount: &Mount| {
            let source = self.source_of(mount)?;
            Some(DataMount { real: source.clone(), source, target: self.path(&mount.target) })
        };
        self.service
            .container
            .mounts
            .iter()
            .filter_map(data)
            .filter(DataMount::holds_data)
            .collect()
    }

    /// Returns true if the data at `target` is the same on all nodes.
    pub(super) fn is_on_network(&self, target: &str) -> bool {
        self.mount_at(target).is_some_and(|mount| match &mount.kind {
            MountKind::Volume { volume, .. } => {
                self.spec.volumes.get(volume).is_some_and(|it| !it.is_node_local())
            }
            _ => mount.host_folder().is_some() && self.service.data_folder().is_none(),
        })
    }

    /// Returns the manifest's name for the data that it writes at `target`.
    pub(super) fn source_at(&self, target: &str) -> Option<String> {
        self.source_of(self.mount_at(target)?)
    }

    /// Returns true if the spec is that of a run, and so not the one that its revision declares.
    pub(super) fn is_run(&self) -> bool {
        self.spec.services.get(&self.service.name) != Some(self.service)
    }

    /// Returns true if this replica also writes to `source` in another revision of its deployment.
    pub(super) fn writes_in(&self, spec: &DeploymentSpec, source: &str) -> bool {
        let disabled = || spec.disabled.get(&self.service.name).filter(|_| self.is_run());
        spec.services.get(&self.service.name).or_else(disabled).is_some_and(|service| {
            let user = DataUser { spec, service, slot: self.slot };
            let mut sources = service.container.mounts.iter().filter_map(|it| user.source_of(it));
            // A change of the mode replaces all slots.
            (service.mode == ServiceMode::Global) == matches!(self.slot, Slot::Node(_))
                && sources.any(|it| it == source)
        })
    }

    fn mount_at(&self, target: &str) -> Option<&'a Mount> {
        let target = normalise_path(target);
        let mounts = || self.service.container.mounts.iter();
        // Only the node can expand the rest of such a target.
        let may_become = |mount: &&Mount| {
            self.path(&mount.target)
                .split_once("{{")
                .is_some_and(|(fixed, _)| target.starts_with(fixed))
        };
        mounts().find(|it| self.path(&it.target) == target).or_else(|| mounts().find(may_become))
    }

    /// Returns a path of the manifest in normal form, with the replica's templates expanded.
    pub(super) fn path(&self, text: &str) -> String {
        let (deployment, service, slot) = (&self.spec.name, self.service, self.slot);
        let task = Task { deployment, service, slot, node: None, instance: None };
        normalise_path(&task.storage_text(text))
    }

    fn source_of(&self, mount: &Mount) -> Option<String> {
        match &mount.kind {
            _ if mount.read_only => None,
            MountKind::Volume { volume, .. } => {
                Some(self.spec.volumes.get(volume)?.name_for(self.slot))
            }
            MountKind::Bind { source, .. } => Some(self.path(source)),
            MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
        }
    }
}

/// Returns true if two host paths are equal or one is inside the other, by their names alone.
pub fn is_nested(a: &str, b: &str) -> bool {
    // These templates give each service a directory of its own.
    if [".Service.", ".Task.Name", ".Task.ID"].iter().any(|it| a.contains("{{") && a.contains(it)) {
        return false;
    }
    let [a, b] = [a, b].map(|path| {
        let source = normalise_path(path);
        DataMount { real: source.clone(), source, target: String::new() }
    });
    a.holds_data() && (a.is_data_of(&b) || b.is_data_of(&a))
}
