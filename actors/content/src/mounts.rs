//! Content as plain files that containers bind. The replicas of one node share them.

use crate::archive::{self, Attributes};
use crate::disk::{Disk, entries, make_private_directory};
use crate::error::{Result, blocking};
use crate::store::Store;
use jaco_model::DeploymentName;
use jaco_model::spec::{FileMount, FileSource, ObjectKind};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// `f_type` of tmpfs, from statfs(2).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

impl Store {
    /// Fetches and unpacks a file unless it is there, and returns the path to bind.
    pub async fn unpack(&self, deployment: &DeploymentName, file: &FileMount) -> Result<PathBuf> {
        let path = self.mount_path(deployment, file);
        if !path.try_exists()? {
            self.fetch(&file.content).await?;
        }
        let _alone = self.unpacking.lock().await;
        let file = file.clone();
        self.on_disk(move |disk| unpack(disk, &file, &path).map(|()| path)).await
    }

    /// Removes the files that no instance of this node mounts. One that a service may have written to
    /// stays as long as its deployment names it.
    pub async fn remove_unused_mounts(&self) -> Result<()> {
        let _alone = self.unpacking.lock().await;
        let Some(me) = self.cluster.me() else { return Ok(()) };
        let state = self.state();
        let mut used = BTreeSet::new();
        for (spec, service) in state.instances_on(&me).filter_map(|it| state.specs_of(it)) {
            used.extend(
                service.container.files.iter().map(|file| self.mount_path(&spec.name, file)),
            );
        }
        for spec in state.deployments.keys().filter_map(|name| Some(&state.current(name)?.spec)) {
            used.extend(
                spec.files()
                    .filter(|file| !file.read_only)
                    .map(|file| self.mount_path(&spec.name, file)),
            );
        }
        let roots =
            [false, true].map(|is_secret| mount_root(&self.data_dir, &self.run_dir, is_secret));
        let changed_files = self.data_dir.join("changed-files");
        blocking(move || {
            for root in roots.iter().filter(|root| check_private(root).is_ok()) {
                entries(root)?
                    .difference(&used)
                    .try_for_each(|path| discard(path, &changed_files))?;
                // This fails while something is in it.
                let _ = fs::remove_dir(root);
            }
            Ok(())
        })
        .await
    }

    /// The path of a file. Containers are made with it, so it stays the same in later versions.
    fn mount_path(&self, deployment: &DeploymentName, file: &FileMount) -> PathBuf {
        let (is_secret, attributes) = match &file.source {
            FileSource::Object(it) => {
                (it.kind == ObjectKind::Secret, format!("{}:{}:{}", it.uid, it.gid, it.mode))
            }
            FileSource::Project(path) => (false, format!("./{path}")),
        };
        mount_root(&self.data_dir, &self.run_dir, is_secret)
            .join(format!("{deployment}-{}", short_hash(&format!("{} {attributes}", file.content))))
    }
}

/// Removes all files of a node's store, except those that services have changed.
pub fn wipe(data_dir: &Path, run_dir: &Path) -> io::Result<()> {
    for root in [true, false].map(|is_secret| mount_root(data_dir, run_dir, is_secret)) {
        if check_private(&root).is_ok() {
            entries(&root)?
                .iter()
                .try_for_each(|path| discard(path, &data_dir.join("changed-files")))?;
            fs::remove_dir(root)?;
        }
    }
    ["content", "keys/seal.key"]
        .into_iter()
        .try_for_each(|name| archive::remove(&data_dir.join(name)))
}

/// Removes an unpacked file, or moves it to `changed_files` if a service has written to it.
fn discard(path: &Path, changed_files: &Path) -> io::Result<()> {
    let found = path.symlink_metadata()?;
    // Unpacking leaves a whole second as the time; a write does not.
    if !found.is_file()
        || found.mtime_nsec() == 0
        || path.extension().is_some()
        || !path.starts_with(changed_files.with_file_name("mounts"))
    {
        return archive::remove(path);
    }
    let kept = changed_files
        .join(path.file_name().unwrap_or_default())
        .with_extension(found.mtime().to_string());
    tracing::warn!(path = %kept.display(), "a service has changed a mounted file; its version is kept");
    make_private_directory(changed_files).and_then(|()| fs::rename(path, kept))
}

fn mount_root(data_dir: &Path, run_dir: &Path, is_secret: bool) -> PathBuf {
    if !is_secret {
        data_dir.join("mounts")
    } else if rustix::fs::statfs(run_dir).is_ok_and(|it| it.f_type == TMPFS_MAGIC) {
        run_dir.join("secrets")
    } else {
        Path::new("/dev/shm").join(format!("jaco-{}", short_hash(&data_dir.to_string_lossy())))
    }
}

fn short_hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}

fn unpack(disk: &Disk, file: &FileMount, path: &Path) -> Result<()> {
    let root = path.parent().unwrap_or(path);
    make_private_directory(root)?;
    check_private(root)?;
    if path.try_exists()? {
        return Ok(());
    }
    let (partial, mut content) = (path.with_added_extension("new"), disk.reader(&file.content)?);
    archive::remove(&partial)?;
    match &file.source {
        FileSource::Project(_) => archive::unpack(content, &partial)?,
        FileSource::Object(it) => {
            io::copy(&mut content, &mut File::create_new(&partial)?)?;
            Attributes { uid: it.uid, gid: it.gid, mode: it.mode }.apply(&partial)?;
        }
    }
    Ok(fs::rename(partial, path)?)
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
