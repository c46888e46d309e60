//! [`MountTable`]: finds the stored files behind each path of a service's container.

use super::{DataSource, DataUse, Declaration, ImageLayout, Storage};
use crate::ReplicaId;
use crate::entity::{DataDirectory, Slot};
use crate::name::replica_in;
use crate::spec::{DeploymentSpec, Mount, MountKind, ServiceMode, ServiceSpec, is_file_target};
use crate::template::Task;
use jaco_postgres::container::DATA_VARIABLE;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// The mounts of a service's first replica, with the volumes of its image.
#[derive(Debug, PartialEq, Eq)]
pub struct MountTable {
    mounts: BTreeMap<PathBuf, Content>,
    /// The files of the host that it only reads, which `mounts` leaves out.
    read_files: BTreeMap<PathBuf, Place>,
    /// The replica that its anonymous volumes are named after, if they are worth keeping.
    anonymous_owner: Option<ReplicaId>,
    pub(super) pgdata: Option<PathBuf>,
}

/// The files of one mount.
#[derive(Debug, PartialEq, Eq)]
enum Content {
    Data(Place),
    /// A host path that is not the data of this service.
    Borrowed(Place),
    /// Memory, an image, an upload, or a volume that ends with its container.
    Transient,
}

/// A file or directory that outlives the containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    store: Store,
    path: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Store {
    /// A volume of network storage has other files once it has another `device`.
    Volume {
        name: String,
        device: Option<String>,
    },
    Anonymous {
        owner: ReplicaId,
        target: PathBuf,
    },
    Host,
}

impl MountTable {
    pub fn of(spec: &DeploymentSpec, service: &ServiceSpec, image: &ImageLayout) -> MountTable {
        let slot = match service.mode {
            ServiceMode::Replicated { .. } => Slot::Index(0),
            ServiceMode::Global => Slot::Node("NODE".into()),
        };
        let task = Task::of_slot(spec, service, &slot);
        let pgdata = service.container.environment.get(DATA_VARIABLE).or(image.pgdata.as_ref());
        let mut table = MountTable {
            mounts: BTreeMap::new(),
            read_files: BTreeMap::new(),
            anonymous_owner: anonymous_owner(spec, service, &slot),
            pgdata: pgdata.map(PathBuf::from),
        };
        for target in &image.volumes {
            table.mounts.insert(target.into(), table.anonymous(target));
        }
        for mount in &service.container.mounts {
            let content = table.content_of(mount, DataUse::of_mount(spec, task, mount));
            table.add(&task.storage_text(&mount.target), content);
        }
        for file in &service.container.files {
            if file.source.project_path().is_some() {
                table.add(&task.storage_text(&file.target), Content::Transient);
            }
        }
        table
    }

    /// Leaves out a file of settings, which is often mounted into a volume, and hides no data there.
    fn add(&mut self, target: &str, content: Content) {
        let is_data = matches!(content, Content::Data(_));
        if is_data || !is_file_target(target) || self.mounts.contains_key(Path::new(target)) {
            self.mounts.insert(target.into(), content);
        } else if let Content::Borrowed(place) = content {
            self.read_files.insert(target.into(), place);
        }
    }

    /// Returns true if the container has the file at `place` as a read-only mount at `target`.
    pub(super) fn reads_file(&self, target: &Path, place: &Place) -> bool {
        self.read_files.get(target) == Some(place)
    }

    fn anonymous(&self, target: &str) -> Content {
        let Some(owner) = self.anonymous_owner.clone() else { return Content::Transient };
        let store = Store::Anonymous { owner, target: target.into() };
        Content::Data(Place { store, path: PathBuf::new() })
    }

    fn content_of(&self, mount: &Mount, used: Option<DataUse<'_>>) -> Content {
        let Some(used) = used else { return Content::Transient };
        let mut place = match used.source {
            DataSource::Anonymous(_) => return self.anonymous(&used.target),
            DataSource::File(_) => return Content::Transient,
            DataSource::Directory(path) => Place { store: Store::Host, path: path.into() },
            DataSource::Volume { name, .. } => {
                let store = Store::Volume { name, device: device_of(used.declaration) };
                Place { store, path: PathBuf::new() }
            }
        };
        if let MountKind::Volume { subpath: Some(subpath), .. } = &mount.kind {
            place.path.push(subpath);
        }
        match used.storage {
            Storage::Node | Storage::Remote | Storage::SingleFile | Storage::CommonFile => {
                Content::Data(place)
            }
            Storage::ReadOnly | Storage::System => Content::Borrowed(place),
            Storage::Memory | Storage::Upload => Content::Transient,
        }
    }

    /// Returns the target and the place of each mount that has data.
    pub(super) fn data(&self) -> impl Iterator<Item = (&Path, &Place)> {
        self.mounts.iter().filter_map(|(target, content)| match content {
            Content::Data(place) => Some((target.as_path(), place)),
            Content::Borrowed(_) | Content::Transient => None,
        })
    }

    pub fn has_data(&self) -> bool {
        self.data().next().is_some()
    }

    /// Returns the place of `PGDATA`, if that is set and in a mount with data.
    pub fn data_directory(&self) -> Option<DataDirectory> {
        let pgdata = self.pgdata.as_ref()?;
        let (mount, _) = self.data().find(|(target, _)| Some(*target) == self.mount_of(pgdata))?;
        let text = |path: &Path| PathBuf::from_iter(path.components()).display().to_string();
        Some(DataDirectory { mount: text(mount), below: text(pgdata.strip_prefix(mount).ok()?) })
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &Path> {
        self.mounts.keys().map(PathBuf::as_path)
    }

    /// Returns the target of the innermost mount that has `path`.
    pub(super) fn mount_of<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().find(|ancestor| self.mounts.contains_key(*ancestor))
    }

    /// Returns `None` if the files at `path` end with the container.
    pub(super) fn locate(&self, path: &Path) -> Option<Place> {
        let target = self.mount_of(path)?;
        let (Content::Data(place) | Content::Borrowed(place)) = &self.mounts[target] else {
            return None;
        };
        let below = path.strip_prefix(target).expect("it is an ancestor");
        Some(Place { store: place.store.clone(), path: place.path.join(below) })
    }

    /// Returns true if all of `place` is data of this container, at whatever path.
    pub(super) fn uses(&self, place: &Place) -> bool {
        self.data().any(|(_, own)| own.store == place.store && place.path.starts_with(&own.path))
    }
}

fn anonymous_owner(spec: &DeploymentSpec, service: &ServiceSpec, slot: &Slot) -> Option<ReplicaId> {
    if spec.has_scratch_volumes(service) || service.has_explicit_start_first() {
        return None;
    }
    Some(replica_in(&spec.name, &service.name, slot))
}

fn device_of(declaration: Declaration<'_>) -> Option<String> {
    let Declaration::Volume(_, volume) = declaration else { return None };
    volume.driver_opts.get("device").cloned()
}

impl Place {
    pub fn is_anonymous(&self) -> bool {
        matches!(self.store, Store::Anonymous { .. })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.store {
            Store::Volume { name, .. } => write!(f, "the volume {name}"),
            Store::Anonymous { .. } => f.write_str("an anonymous volume"),
            Store::Host => write!(f, "{}", self.path.display()),
        }
    }
}
