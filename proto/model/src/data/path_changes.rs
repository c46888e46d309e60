//! Compares two revisions, and finds each path in a container that loses its data.
//!
//! Tested by `data_changes.rs` and `kept_data.rs` in `tests/previews` of `jaco_api_core`.

use super::{ImageLayout, MountTable, Place};
use crate::ServiceName;
use crate::spec::DeploymentSpec;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// The containers of one revision.
pub type MountTables = BTreeMap<ServiceName, MountTable>;

/// Data that a service has in one revision, and not in the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathChange {
    /// Its name in the earlier revision.
    pub service: ServiceName,
    /// The path in the container.
    pub path: PathBuf,
    /// The volume or host path that has the data.
    pub place: Place,
    pub cause: PathCause,
}

/// The reason why a path loses its data. A name is that of the service in the later revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathCause {
    /// Something else is mounted there, or nothing.
    Mounts(ServiceName),
    /// The files are there, but PostgreSQL looks elsewhere.
    Pgdata(ServiceName),
    /// The service is removed, and no other one uses the data.
    Removal,
}

/// Builds the table of each service. An image without a layout counts as one without volumes.
pub fn mount_tables<'a>(
    spec: &DeploymentSpec,
    layout_of: impl Fn(&ServiceName) -> Option<&'a ImageLayout>,
) -> MountTables {
    let plain = ImageLayout::default();
    let tables = spec.services.iter().map(|(name, service)| {
        (name.clone(), MountTable::of(spec, service, layout_of(name).unwrap_or(&plain)))
    });
    tables.collect()
}

pub fn path_changes(before: &MountTables, after: &MountTables) -> Vec<PathChange> {
    let mut changes = Vec::new();
    for (service, table) in before {
        for (target, place) in table.data() {
            let mount = DataMount { service, table, target, place };
            changes.extend(match after.get(service) {
                Some(next) => mount.changes_in(service, next),
                None => mount.changes_by_removal(before, after),
            });
        }
    }
    changes
}

/// A mount of the earlier revision that has data.
struct DataMount<'a> {
    service: &'a ServiceName,
    table: &'a MountTable,
    target: &'a Path,
    place: &'a Place,
}

impl DataMount<'_> {
    /// A new service that uses the data is taken for the old one under another name.
    fn changes_by_removal(&self, before: &MountTables, after: &MountTables) -> Vec<PathChange> {
        let users = Vec::from_iter(after.iter().filter(|(_, table)| table.uses(self.place)));
        if users.is_empty() {
            return vec![self.change(self.target, PathCause::Removal)];
        }
        let renamed = users.into_iter().filter(|(name, _)| !before.contains_key(*name));
        let candidates = renamed.map(|(name, table)| self.changes_in(name, table));
        candidates.min_by_key(Vec::len).unwrap_or_default()
    }

    fn changes_in(&self, name: &ServiceName, next: &MountTable) -> Vec<PathChange> {
        if next.reads_file(self.target, self.place) {
            return Vec::new();
        }
        let is_lost = |path: &Path| self.has(path) && next.locate(path) != self.table.locate(path);
        let by_mounts = |path: &Path| self.change(path, PathCause::Mounts(name.clone()));
        if is_lost(self.target) {
            return vec![by_mounts(self.target)];
        }
        if self.loses_database(next) {
            return vec![self.change(self.target, PathCause::Pgdata(name.clone()))];
        }
        next.targets().filter(|target| is_lost(target)).map(by_mounts).collect()
    }

    fn loses_database(&self, next: &MountTable) -> bool {
        let (Some(old), Some(new)) = (&self.table.pgdata, &next.pgdata) else { return false };
        old != new && self.has(old) && next.locate(new) != self.table.locate(old)
    }

    fn has(&self, path: &Path) -> bool {
        self.table.mount_of(path) == Some(self.target)
    }

    fn change(&self, path: &Path, cause: PathCause) -> PathChange {
        let service = self.service.clone();
        PathChange { service, path: path.to_owned(), place: self.place.clone(), cause }
    }
}

/// Ends with the place of the data, so that its node can follow.
impl fmt::Display for PathChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PathChange { service, place, .. } = self;
        let path = self.path.display();
        match &self.cause {
            PathCause::Mounts(name) => {
                write!(f, "{name} starts without the data of {path}, which stays in {place}")
            }
            PathCause::Pgdata(name) => write!(
                f,
                "{name} gets another PGDATA, and starts without its database, which stays in {place}"
            ),
            PathCause::Removal => {
                write!(f, "{service} is removed, and leaves the data of {path} in {place}")
            }
        }
    }
}
