//! Content as plain files that containers bind. The replicas of one node share them.
//!
//! A tree is filled and emptied under another name. Its own name therefore never leads to a part of
//! it, and that work needs no lock that other deployments wait for.

use crate::archive::{self, Attributes};
use crate::disk::{Disk, entries, make_private_directory};
use crate::error::{Result, blocking};
use crate::store::Store;
use crate::writes;
use jaco_model::spec::{FileMount, FileSource, IdShift, ObjectKind};
use jaco_model::{DeploymentName, WallMs};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// `f_type` of tmpfs, from statfs(2).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
/// The extension of a file or tree that is being unpacked.
const NEW: &str = "new";
/// The extension of a tree that is being removed.
const OLD: &str = "old";

impl Store {
    /// Fetches and unpacks a file unless it is there, and returns the path to bind.
    pub async fn unpack(
        &self,
        deployment: &DeploymentName,
        file: &FileMount,
        shift: IdShift,
    ) -> Result<PathBuf> {
        let path = self.mount_path(deployment, file);
        let state = self.state();
        let copy = file.copy_name(deployment).zip(self.cluster.me());
        if copy.and_then(|key| state.volumes.get(&key)).is_some_and(|volume| volume.removing) {
            // Writes that the user has given up must not reach a new container.
            self.report_writes().await?;
        }
        let claim = self.claims.claim(&path).await;
        let found = path.clone();
        let alone = self.unpacking.lock().await;
        if self.on_disk(move |_| Ok(reuse(&found, shift)?)).await? {
            return Ok(path);
        }
        drop(alone);
        self.fetch(&file.content).await?;
        let time = state.file_time(deployment, &file.content);
        let wanted = file.clone();
        let staged =
            move |disk: &Disk| stage(disk, &wanted, &claim.path, shift, time).map(|()| claim);
        let claim = self.on_disk(staged).await?;
        let _alone = self.unpacking.lock().await;
        let deployment = deployment.clone();
        let file = file.clone();
        self.on_disk(move |disk| {
            archive::remove(&writes::origin_path(&path))?;
            fs::rename(path.with_added_extension(NEW), &path)?;
            writes::add_origin(disk, &deployment, &file, &path)?;
            drop(claim);
            Ok(path)
        })
        .await
    }

    /// Removes the files that no instance of this node mounts. A written file stays until the user
    /// gives it up.
    pub async fn remove_unused_mounts(&self) -> Result<()> {
        let reported = self.report_writes().await;
        for tree in self.discard_unused().await? {
            let claim = self.claims.claim(&tree).await;
            blocking(move || Ok(archive::remove(&tree).map(|()| drop(claim))?)).await?;
        }
        reported
    }

    /// Discards the unused files, and returns the trees that are left to remove.
    async fn discard_unused(&self) -> Result<BTreeSet<PathBuf>> {
        let _alone = self.unpacking.lock().await;
        let Some(me) = self.cluster.me() else { return Ok(BTreeSet::new()) };
        let state = self.state();
        let claimed = self.claims.paths();
        let mut used: BTreeSet<_> =
            claimed.iter().map(|path| path.with_added_extension(NEW)).collect();
        for (spec, service) in
            state.instances_on(&me).filter_map(|instance| state.specs_of(instance))
        {
            used.extend(
                service.container.files.iter().map(|file| self.mount_path(&spec.name, file)),
            );
        }
        for spec in state.deployments.keys().filter_map(|name| Some(&state.current(name)?.spec)) {
            let writable = spec.files().filter(|file| !file.read_only);
            used.extend(writable.map(|file| self.mount_path(&spec.name, file)));
        }
        let roots =
            [false, true].map(|is_secret| mount_root(&self.data_dir, &self.run_dir, is_secret));
        let data_dir = self.data_dir.clone();
        blocking(move || {
            let mut trees = BTreeSet::new();
            for root in roots.iter().filter(|root| check_private(root).is_ok()) {
                for path in
                    unpacked(root)?.difference(&used).filter(|path| !claimed.contains(*path))
                {
                    if path.is_dir() {
                        trees.insert(retire(path)?);
                    } else if writes::lacks_origin(path) || !writes::is_written(path)? {
                        discard(path, &data_dir)?;
                    }
                }
                if claimed.iter().all(|path| !path.starts_with(root)) {
                    // This fails while something is in it.
                    let _ = fs::remove_dir(root);
                }
            }
            Ok(trees)
        })
        .await
    }

    /// The path of a file. Containers are made with it, so it stays the same in later versions.
    pub(crate) fn mount_path(&self, deployment: &DeploymentName, file: &FileMount) -> PathBuf {
        let (is_secret, attributes) = match &file.source {
            FileSource::Object(object) => (
                object.kind == ObjectKind::Secret,
                format!("{}:{}:{}", object.uid, object.gid, object.mode),
            ),
            FileSource::Project(path) => (false, format!("./{path}")),
        };
        mount_root(&self.data_dir, &self.run_dir, is_secret)
            .join(format!("{deployment}-{}", short_hash(&format!("{} {attributes}", file.content))))
    }
}

/// Returns true if `path` is a [`Store::mount_path`] of the deployment.
pub(crate) fn belongs_to(path: &Path, deployment: &DeploymentName) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.rsplit_once('-').is_some_and(|(owner, _)| owner == deployment.as_str())
}

/// Removes all files of a node's store, except those that services have changed.
pub fn wipe(data_dir: &Path, run_dir: &Path) -> io::Result<()> {
    for root in [true, false].map(|is_secret| mount_root(data_dir, run_dir, is_secret)) {
        if check_private(&root).is_ok() {
            unpacked(&root)?.iter().try_for_each(|path| discard(path, data_dir))?;
            fs::remove_dir(root)?;
        }
    }
    ["content", "keys/seal.key", crate::bound_files::FILE]
        .into_iter()
        .try_for_each(|name| archive::remove(&data_dir.join(name)))
}

/// Returns the entries of a mount root, without the origins of those that are there.
fn unpacked(root: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let all = entries(root)?;
    let origins = all.iter().map(|path| writes::origin_path(path)).collect();
    Ok(all.difference(&origins).cloned().collect())
}

/// Renames a tree for its removal, and returns the new path.
fn retire(path: &Path) -> io::Result<PathBuf> {
    if path.extension().is_some_and(|extension| extension == OLD) {
        return Ok(path.to_owned());
    }
    let old = path.with_added_extension(OLD);
    // An earlier version of the tree that is still there has to go first.
    if !old.try_exists()? {
        fs::rename(path, &old)?;
        File::open(old.parent().unwrap_or(&old))?.sync_all()?;
    }
    Ok(old)
}

/// Removes an unpacked file, or moves it to `changed-files` if a service has written to it.
pub(crate) fn discard(path: &Path, data_dir: &Path) -> io::Result<()> {
    let may_be_written = path.extension().is_none() && path.starts_with(data_dir.join("mounts"));
    if may_be_written && writes::is_written(path)? {
        let changed_files = data_dir.join("changed-files");
        let kept = changed_files
            .join(path.file_name().unwrap_or_default())
            .with_extension(path.symlink_metadata()?.mtime().to_string());
        tracing::warn!(path = %kept.display(), "a service has changed a mounted file; its version is kept");
        make_private_directory(&changed_files).and_then(|()| fs::rename(path, kept))?;
    }
    archive::remove(path).and_then(|()| archive::remove(&writes::origin_path(path)))
}

fn mount_root(data_dir: &Path, run_dir: &Path, is_secret: bool) -> PathBuf {
    if !is_secret {
        data_dir.join("mounts")
    } else if rustix::fs::statfs(run_dir).is_ok_and(|found| found.f_type == TMPFS_MAGIC) {
        run_dir.join("secrets")
    } else {
        Path::new("/dev/shm").join(format!("jaco-{}", short_hash(&data_dir.to_string_lossy())))
    }
}

fn short_hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}

/// Returns true if the file is there, after giving it the right owners. Creates its directory.
fn reuse(path: &Path, shift: IdShift) -> io::Result<bool> {
    let root = path.parent().unwrap_or(path);
    make_private_directory(root)?;
    check_private(root)?;
    if !path.try_exists()? {
        return Ok(false);
    }
    archive::shift_owners(path, shift).map(|()| true)
}

/// Unpacks a file durably beside `path`, with the extension [`NEW`].
fn stage(
    disk: &Disk,
    file: &FileMount,
    path: &Path,
    shift: IdShift,
    time: Option<WallMs>,
) -> Result<()> {
    let partial = path.with_added_extension(NEW);
    let mut content = disk.reader(&file.content)?;
    archive::remove(&partial)?;
    match &file.source {
        FileSource::Project(_) => archive::unpack(content, &partial, shift, time)?,
        FileSource::Object(object) => {
            let mut copy = File::create_new(&partial)?;
            io::copy(&mut content, &mut copy)?;
            let attributes = Attributes { uid: object.uid, gid: object.gid, mode: object.mode };
            attributes.shifted(shift).apply(&copy, &partial, time)?;
            copy.sync_all()?;
        }
    }
    Ok(())
}

/// Rejects a directory that other users can enter, because any user can create one in /dev/shm.
fn check_private(path: &Path) -> io::Result<()> {
    let found = path.symlink_metadata()?;
    if found.is_dir()
        && found.uid() == rustix::process::geteuid().as_raw()
        && found.mode() & 0o077 == 0
    {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} is not the daemon's own directory; remove it",
        path.display()
    )))
}
