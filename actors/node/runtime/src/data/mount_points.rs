//! Creates the mount points that an uploaded directory lacks.
//!
//! The engine creates a missing mount point itself, except in a read-only mount. An upload lacks
//! those that `exclude` or a fresh checkout leaves out, such as `node_modules`.

use crate::create::CreateRequest;
use jaco_model::spec::FileMount;
use jaco_runtime_core::EngineFault;
use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Locked while a directory has the daemon as its owner, because replicas share their uploads.
static CHANGING: Mutex<()> = Mutex::new(());

/// A path in an uploaded directory on which something else is mounted.
#[derive(Debug)]
pub(crate) struct MountPoint {
    upload: PathBuf,
    inside: PathBuf,
    /// The host path that is mounted there. Empty for a tmpfs, and a name for a volume.
    source: PathBuf,
}

/// Returns the mount points of a request that lie in the read-only ones of `uploads`, each of which
/// comes with its path on the host.
pub(crate) fn find(request: &CreateRequest, uploads: &[(&FileMount, String)]) -> Vec<MountPoint> {
    let Some(host) = &request.body.host_config else { return Vec::new() };
    let mut all: Vec<(&str, &str)> = Vec::new();
    for mount in host.mounts.iter().flatten() {
        if let Some(target) = &mount.target {
            all.push((mount.source.as_deref().unwrap_or(""), target.as_str()));
        }
    }
    for mut parts in host.binds.iter().flatten().map(|bind| bind.split(':')) {
        all.extend(parts.next().zip(parts.next()));
    }
    all.extend(host.tmpfs.iter().flatten().map(|(target, _)| ("", target.as_str())));
    let point = |(source, target): &(&str, &str)| {
        let is_mounted = |path: &&Path| all.iter().any(|(_, other)| Path::new(other) == *path);
        let parent = Path::new(target).ancestors().skip(1).find(is_mounted)?;
        let (_, upload) =
            uploads.iter().find(|(file, _)| file.read_only && Path::new(&file.target) == parent)?;
        let inside = Path::new(target).strip_prefix(parent).ok()?.to_owned();
        Some(MountPoint { upload: upload.into(), inside, source: source.into() })
    };
    all.iter().filter_map(point).collect()
}

/// Creates the mount points that are missing.
pub(crate) async fn create_all(points: Vec<MountPoint>) -> Result<(), EngineFault> {
    if points.is_empty() {
        return Ok(());
    }
    let created =
        tokio::task::spawn_blocking(move || points.iter().try_for_each(MountPoint::create));
    created.await.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| {
        let reason = format!("cannot create a mount point in an uploaded directory: {error}");
        EngineFault { op: "mount", reason, retry: true }
    })
}

impl MountPoint {
    /// Creates the path unless it exists. Stops at a symbolic link, which only the container can
    /// resolve.
    fn create(&self) -> io::Result<()> {
        let is_file =
            self.source.is_absolute() && self.source.metadata().is_ok_and(|found| !found.is_dir());
        let _alone = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut directory = File::open(&self.upload)?;
        let mut parts = self.inside.components();
        while let Some(Component::Normal(name)) = parts.next() {
            let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            directory = match openat(&directory, name, flags, Mode::empty()) {
                Ok(found) => found.into(),
                Err(Errno::NOENT) => {
                    add(&directory, name, is_file && parts.clone().next().is_none())?
                }
                Err(Errno::NOTDIR | Errno::LOOP) => break,
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }
}

/// Adds an empty entry with the owner of its directory, which keeps its owner, mode and time.
fn add(directory: &File, name: &OsStr, is_file: bool) -> io::Result<File> {
    let before = directory.metadata()?;
    let restore = |file: &File, mode| {
        file.set_modified(before.modified()?)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        fchown(file, Some(before.uid()), Some(before.gid()))
    };
    let open = || {
        if !is_file {
            mkdirat(directory, name, Mode::RWXU)?;
        }
        let kind = if is_file { OFlags::CREATE | OFlags::EXCL } else { OFlags::DIRECTORY };
        openat(directory, name, kind | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::RUSR)
    };
    // The daemon may write only to a directory that it owns.
    fchown(directory, Some(rustix::process::geteuid().as_raw()), None)?;
    let opened = directory.set_permissions(Permissions::from_mode(before.mode() | 0o700));
    let added = opened.and_then(|()| Ok(File::from(open()?)));
    restore(directory, before.mode())?;
    added.and_then(|file| restore(&file, if is_file { 0o644 } else { 0o755 }).map(|()| file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::spec::FileSource;
    use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
    use std::fs;

    #[test]
    #[ignore = "needs root"]
    fn missing_mount_points_are_added_and_nothing_else_changes() {
        let root = tempfile::tempdir().unwrap();
        let app = root.path().join("app");
        let key = root.path().join("key");
        fs::create_dir(&app).and_then(|()| fs::write(&key, "")).unwrap();
        std::os::unix::fs::symlink("..", app.join("link")).unwrap();
        fs::set_permissions(&app, Permissions::from_mode(0o555)).unwrap();
        std::os::unix::fs::chown(&app, Some(70), Some(71)).unwrap();
        let describe = |found: fs::Metadata| {
            (found.uid(), found.gid(), found.mode(), found.modified().unwrap())
        };
        let before = describe(app.metadata().unwrap());

        let mut request = CreateRequest {
            name: String::new(),
            platform: None,
            body: Default::default(),
            mac_address: None,
            connect: Vec::new(),
            warnings: Vec::new(),
            anonymous_volumes: Vec::new(),
        };
        for target in
            ["/app", "/app/node_modules", "/app/node_modules/cache", "/app/link/out", "/apple"]
        {
            request.bind(app.display().to_string(), target, true, false);
        }
        request.bind(key.display().to_string(), "/app/keys/tls", true, true);
        let source = FileSource::Project("app".into());
        let target = "/app".to_owned();
        let file = FileMount { source, content: "1".into(), target, read_only: true };
        let points = find(&request, &[(&file, app.display().to_string())]);
        let rights = CapabilitySet::CHOWN | CapabilitySet::DAC_READ_SEARCH;
        let sets = CapabilitySets {
            effective: rights,
            permitted: rights,
            inheritable: CapabilitySet::empty(),
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                set_capabilities(None, sets).unwrap();
                points.iter().chain(&points).try_for_each(MountPoint::create).unwrap();
            });
        });

        assert!(app.join("node_modules").is_dir() && app.join("keys/tls").is_file());
        let count = |path: &Path| fs::read_dir(path).unwrap().count();
        assert_eq!([root.path(), &app, &app.join("node_modules")].map(count), [2, 3, 0]);
        assert_eq!(describe(app.metadata().unwrap()), before);
    }
}
