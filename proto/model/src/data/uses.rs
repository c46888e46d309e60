//! Lists the data that a slot mounts, and classifies each piece by the place of its files.

use super::{DataSource, holds_data};
use crate::entity::{Part, PartKind, Slot};
use crate::name::{normalise_path, replica_in};
use crate::spec::{
    BindContent, DeploymentSpec, FileMount, FileSource, Mount, MountKind, ServiceSpec, VolumeSpec,
    is_file_target,
};
use crate::template::Task;
use std::path::Path;

/// The slot that is assumed when a spec is checked without a state, which has the real slots.
static FIRST_SLOT: Slot = Slot::Index(0);

/// One slot's mount of a piece of data.
#[derive(Clone, Debug)]
pub struct DataUse<'a> {
    pub service: &'a ServiceSpec,
    pub declaration: Declaration<'a>,
    pub source: DataSource,
    pub storage: Storage,
    /// The path in the container.
    pub target: String,
    pub is_writable: bool,
}

/// The text of the spec from which a [`DataSource`] follows. It has its templates, and so stands
/// for the data of all slots.
#[derive(Clone, Copy, Debug)]
pub enum Declaration<'a> {
    /// A named volume with its compose key.
    Volume(&'a str, &'a VolumeSpec),
    Anonymous,
    Bind(&'a str),
    Upload(&'a FileSource),
}

/// The place of the files of a mount, as far as its service is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The disks of the slot's node. Only such data is a part of a group.
    Node,
    /// Network storage, or a host directory that is declared to be the same on all nodes.
    Remote,
    /// A volume of the type `tmpfs`.
    Memory,
    /// A socket or a part of the system.
    System,
    /// A host path that the service only reads. It may be the data of another service.
    ReadOnly,
    /// A bind whose target has the name of a file, and about which no apply has asked the nodes.
    SingleFile,
    /// As in [`BindContent::CommonFile`].
    CommonFile,
    /// The content store, until a container writes to its node's copy.
    Upload,
}

/// Returns the data that a slot mounts, in the order of its spec. It lacks the anonymous volumes
/// that only an image declares, whose paths the node knows.
pub fn data_of<'a>(spec: &'a DeploymentSpec, task: Task<'a>) -> Vec<DataUse<'a>> {
    let container = &task.service.container;
    let mounts = container.mounts.iter().filter_map(|mount| DataUse::of_mount(spec, task, mount));
    let files = container.files.iter().filter_map(|file| DataUse::of_file(task, file));
    mounts.chain(files).collect()
}

/// Returns the data of a service's first slot.
pub fn declared_data<'a>(spec: &'a DeploymentSpec, service: &'a ServiceSpec) -> Vec<DataUse<'a>> {
    data_of(spec, Task::of_slot(spec, service, &FIRST_SLOT))
}

/// Returns the data that a slot has on its node.
pub fn parts_of(spec: &DeploymentSpec, task: Task<'_>) -> Vec<(Part, DataSource)> {
    data_of(spec, task).into_iter().filter_map(DataUse::into_part).collect()
}

/// Returns the part that a slot has at a path with data. A path without a mount is a volume of the image.
pub fn part_at(spec: &DeploymentSpec, task: Task<'_>, target: &str) -> Option<(Part, DataSource)> {
    let is_there = |used: &DataUse<'_>| Path::new(&used.target) == Path::new(target);
    if let Some(used) = data_of(spec, task).into_iter().find(is_there) {
        return used.into_part();
    }
    let service = task.service.name.clone();
    let owner = replica_in(&spec.name, &service, task.slot);
    let part = Part { kind: PartKind::Anonymous, service, target: target.to_owned(), replica: 0 };
    Some((part, DataSource::Anonymous(owner)))
}

/// Returns the parts of a service's first slot.
pub fn declared_parts(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<(Part, DataSource)> {
    parts_of(spec, Task::of_slot(spec, service, &FIRST_SLOT))
}

/// Returns true if a slot mounts some of the parts, if only to read them.
pub fn mounts_any(spec: &DeploymentSpec, task: Task<'_>, parts: &[(Part, DataSource)]) -> bool {
    data_of(spec, task).iter().any(|used| parts.iter().any(|(_, source)| used.reaches(source)))
}

/// Returns true if a new version of the service may change its data so that the old one cannot read
/// it. With the project's keys, an explicit `start-first` on shared volumes declares that both can
/// use the data at once.
pub fn may_migrate(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let is_shared = |key: &str| spec.volumes.get(key).is_some_and(|volume| volume.shared);
    let overlaps = spec.project_data.is_some()
        && service.has_explicit_start_first()
        && service.container.mounts.iter().all(|mount| mount.host_directory().is_none())
        && service.mounted_volumes().all(is_shared);
    service.writes_data() && !overlaps
}

impl<'a> DataUse<'a> {
    /// Describes one mount of a slot. Returns `None` for a `tmpfs`, an image, or a volume that the
    /// spec does not declare.
    pub fn of_mount(
        spec: &'a DeploymentSpec,
        task: Task<'a>,
        mount: &'a Mount,
    ) -> Option<DataUse<'a>> {
        let service = task.service;
        let target = task.storage_text(&mount.target);
        let is_writable = !mount.read_only;
        let (declaration, source, storage) = match &mount.kind {
            MountKind::Volume { volume: key, .. } => {
                let volume = spec.volumes.get(key)?;
                let (source, storage) = resolve_volume(task, volume);
                (Declaration::Volume(key, volume), source, storage)
            }
            MountKind::Anonymous => {
                let replica = replica_in(&spec.name, &service.name, task.slot);
                (Declaration::Anonymous, DataSource::Anonymous(replica), Storage::Node)
            }
            MountKind::Bind { source, .. } => {
                let path = normalise_path(&task.storage_text(source));
                let storage = storage_of_bind(service, mount, &path, &target);
                (Declaration::Bind(source), DataSource::Directory(path), storage)
            }
            MountKind::Tmpfs { .. } | MountKind::Image { .. } => return None,
        };
        Some(DataUse { service, declaration, source, storage, target, is_writable })
    }

    /// Returns `None` for a secret or config, of which a node keeps no written copy.
    fn of_file(task: Task<'a>, file: &'a FileMount) -> Option<DataUse<'a>> {
        Some(DataUse {
            service: task.service,
            declaration: Declaration::Upload(&file.source),
            source: DataSource::File(file.copy_name(task.deployment)?),
            storage: Storage::Upload,
            target: task.storage_text(&file.target),
            is_writable: !file.read_only,
        })
    }

    /// Returns true if a backup of the service has these files.
    pub fn is_part(&self) -> bool {
        self.storage == Storage::Node
    }

    pub fn is_writable_part(&self) -> bool {
        self.is_part() && self.is_writable
    }

    fn into_part(self) -> Option<(Part, DataSource)> {
        if !self.is_part() {
            return None;
        }
        let kind = match self.declaration {
            Declaration::Volume(key, _) => PartKind::Volume(key.to_owned()),
            Declaration::Anonymous => PartKind::Anonymous,
            Declaration::Bind(_) => PartKind::Directory,
            Declaration::Upload(_) => return None,
        };
        let service = self.service.name.clone();
        Some((Part { kind, service, target: self.target, replica: 0 }, self.source))
    }

    /// Returns the source if it can be a part of another slot too. Any bind can, whatever it is to
    /// its own service.
    pub fn shared_source(&self) -> Option<&DataSource> {
        match self.declaration {
            Declaration::Bind(_) => Some(&self.source),
            Declaration::Volume(..) if self.is_part() => Some(&self.source),
            Declaration::Volume(..) | Declaration::Anonymous | Declaration::Upload(_) => None,
        }
    }

    /// Returns true if this mount shares the files of a part.
    pub fn reaches(&self, part: &DataSource) -> bool {
        self.shared_source().is_some_and(|mounted| part.is_reached_by(mounted))
    }

    /// Returns true if one of the two is a part that the other reaches.
    pub fn links(&self, other: &DataUse<'_>) -> bool {
        (self.is_part() && other.reaches(&self.source))
            || (other.is_part() && self.reaches(&other.source))
    }
}

fn resolve_volume(task: Task<'_>, declared: &VolumeSpec) -> (DataSource, Storage) {
    let name = declared.name_for(task.slot);
    let in_engine = DataSource::Volume { name, is_external: declared.external };
    if !declared.is_node_local() {
        return (in_engine, Storage::Remote);
    }
    let volume = task.volume(declared);
    if let Some(path) = volume.bound_directory().map(normalise_path) {
        let storage = if holds_data(&path) { Storage::Node } else { Storage::System };
        return (DataSource::Directory(path), storage);
    }
    if volume.driver_opts.get("type").is_some_and(|kind| kind == "tmpfs") {
        return (in_engine, Storage::Memory);
    }
    (in_engine, Storage::Node)
}

/// `path` and `target` are those of `mount`, with their templates expanded.
fn storage_of_bind(service: &ServiceSpec, mount: &Mount, path: &str, target: &str) -> Storage {
    if mount.read_only {
        Storage::ReadOnly
    } else if !holds_data(path) {
        Storage::System
    } else if mount.observed() == Some(BindContent::CommonFile) {
        Storage::CommonFile
    } else if is_file_target(target) && mount.observed().is_none() {
        Storage::SingleFile
    } else if !service.has_local_binds() {
        Storage::Remote
    } else if service.data_directory().is_none() {
        // The dots of a template in the target make it a file for the rules that pin a replica.
        Storage::SingleFile
    } else {
        Storage::Node
    }
}
