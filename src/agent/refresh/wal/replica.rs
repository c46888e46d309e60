//! The server of a source: its files in the parts, and its replica, which only the daemon reaches.

use crate::daemon::Daemon;
use crate::point::{Stat, Tree, names};
use crate::refresh::directories::{Directories, Root};
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{EntryPath, Files, Stamp};
use jaco_wal::{Layout, Mount, Obstacle, Source};
use jaco_wire::agent::{ControlQuery, Place, Request};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

/// The [`Source`] of the source's agent.
pub(crate) struct Replica {
    daemon: Daemon,
    directories: Directories,
    mounts: Vec<Mount>,
    /// The same parts with their `exclude`. The search for the server ignores that, which may name its pid.
    copied: Vec<Arc<Tree>>,
}

impl Replica {
    pub(crate) fn open(daemon: &Daemon, places: &[Place]) -> Result<Replica, Fault> {
        let mut roots = Vec::new();
        for place in places {
            roots.push(Root::open(&place.part, &place.directory, None)?);
        }
        let directories = Directories::new(roots)?;
        let mount = |place: &Place| {
            let (part, _) = directories.tree_of(&place.part)?;
            let directory = EntryPath::new(part, place.subpath.as_os_str().as_bytes())?;
            let Part { target, service, .. } = place.part.clone();
            Some(Mount { directory, target, service })
        };
        let mounts = places.iter().filter_map(mount).collect();
        Ok(Replica { daemon: daemon.clone(), directories, mounts, copied: Vec::new() })
    }

    pub(crate) fn with_excludes_of(self, copied: Vec<Arc<Tree>>) -> Replica {
        Replica { copied, ..self }
    }

    pub(crate) fn layout(&self) -> Result<Layout, Obstacle> {
        Layout::find(&self.directories, &self.mounts)
    }

    fn examine<T>(
        &self,
        path: &EntryPath,
        call: impl FnOnce(&File) -> rustix::io::Result<T>,
    ) -> Result<T, Fault> {
        let result = self.directories.directory(path).and_then(|opened| Ok(call(&opened)?));
        result.map_err(|error: io::Error| {
            let shown = path.shown(self.directories.parts());
            Fault::new(ErrorCode::StorageFailed, format!("{shown} cannot be read: {error}"))
        })
    }

    fn ask(&self, request: &Request) -> Result<String, Fault> {
        let (_, payload) = self.daemon.call(request, &[])?;
        Ok(String::from_utf8_lossy(&payload).into_owned())
    }
}

impl Source for Replica {
    fn files(&self) -> &dyn Files {
        &self.directories
    }

    fn is_excluded(&self, path: &EntryPath) -> bool {
        let part = Path::new(&self.directories.parts()[path.part()]);
        let tree = self.copied.iter().find(|tree| tree.path == part);
        let is_root = path.parent().is_none();
        !is_root
            && tree.is_some_and(|tree| {
                tree.is_excluded(&part.join(OsStr::from_bytes(&path.relative())))
            })
    }

    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault> {
        let all = self.examine(directory, names)?;
        Ok(all.into_iter().filter_map(|name| name.into_string().ok()).collect())
    }

    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault> {
        Ok(self.directories.stamp(&self.examine(directory, |opened| Stat::of(opened))?))
    }

    fn start(&self) -> Result<String, Fault> {
        self.ask(&Request::ServerStart)
    }

    fn control_data(&self, query: &ControlQuery) -> Result<String, Fault> {
        self.ask(&Request::ControlData(query.clone()))
    }
}
