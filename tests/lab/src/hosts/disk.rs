//! A small file system for the data directory of a daemon or an engine, for disk-full tests.
//!
//! The image file and the mount point are under the host's data directory, so lab teardown unmounts
//! it even if the owner died. The kernel then releases the loop device.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::hosts::engine;
use crate::hosts::host::Host;
use crate::run::run;

/// The smallest size that fits an ext4 journal.
const BYTES_MIN: u64 = 8 << 20;

/// Name of the file that fills the disk.
const FILLER: &str = "filler";

/// Write sizes for filling: large chunks first, then the remaining blocks.
const CHUNKS: [usize; 2] = [1 << 20, 4096];

/// A mounted ext4 of fixed size; it stays until [`SmallDisk::remove`] or the end of the lab.
#[derive(Debug)]
pub struct SmallDisk {
    mount_point: PathBuf,
    image: PathBuf,
    host: Host,
}

/// A frozen [`SmallDisk`]. Dropping it thaws the disk.
#[derive(Debug)]
pub struct Frozen<'a>(&'a SmallDisk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        thaw(&self.0.mount_point);
    }
}

/// Thaws the file system at a mount point. Failure means that it was not frozen.
pub(crate) fn thaw(mount_point: &Path) {
    drop(run(Command::new("fsfreeze").arg("--unfreeze").arg(mount_point)));
}

impl Host {
    /// Mounts a small ext4 file system on the daemon's data directory.
    ///
    /// # Errors
    /// Fails if `bytes` is under 8 MiB, the directory is not empty, or no loop device is available.
    pub fn small_disk(&self, bytes: u64) -> Result<SmallDisk> {
        let mount_point = self.daemon_data_dir();
        fs::create_dir_all(&mount_point)?;
        let is_empty = fs::read_dir(&mount_point)?.next().is_none();
        ensure!(is_empty, "{} is in use", mount_point.display());
        self.mount_disk("disk.img", mount_point, bytes)
    }

    /// Restarts the engine with its directory on an empty ext4 file system.
    pub fn small_engine_disk(&self, bytes: u64) -> Result<SmallDisk> {
        self.stop_engine()?;
        let disk = self.mount_disk("engine.img", self.docker_dir(), bytes)?;
        self.start_engine()?;
        Ok(disk)
    }

    /// Like [`Host::small_engine_disk`], and the disk also has the directory of containerd. The
    /// containerd image store keeps there what a container writes outside of its volumes.
    pub fn small_disk_with_containerd(&self, bytes: u64) -> Result<SmallDisk> {
        self.stop_engine()?;
        engine::stop_containerd(&self.layout)?;
        let disk = self.mount_disk("engine.img", self.docker_dir(), bytes)?;
        let directory = disk.path().join("containerd");
        fs::create_dir(&directory)?;
        fs::remove_dir_all(self.containerd_dir())?;
        symlink(directory, self.containerd_dir())?;
        engine::start_containerd(&self.layout)?;
        self.start_engine()?;
        Ok(disk)
    }

    fn mount_disk(&self, file_name: &str, mount_point: PathBuf, bytes: u64) -> Result<SmallDisk> {
        ensure!(bytes >= BYTES_MIN, "a disk has at least {BYTES_MIN} bytes");
        let image = self.data_dir().join(file_name);
        let file = File::create_new(&image).with_context(|| format!("{}", image.display()))?;
        file.set_len(bytes)?;
        // No lazy initialization and no blocks reserved for root, so that free space is exact.
        run(Command::new("mkfs.ext4")
            .args(["-q", "-F", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"])
            .arg(&image))?;
        // The second mount finds the loop device of the first, so both show one file system.
        for mut mount in [Command::new("mount"), self.command("mount")] {
            run(mount.args(["-o", "loop"]).arg(&image).arg(&mount_point))?;
        }
        // The daemon may expect an empty directory.
        fs::remove_dir(mount_point.join("lost+found"))?;
        Ok(SmallDisk { mount_point, image, host: self.clone() })
    }
}

impl SmallDisk {
    /// Returns the mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Uses up all free space, so that the next write fails with `ENOSPC`.
    pub fn fill(&self) -> Result<()> {
        let path = self.mount_point.join(FILLER);
        let mut file = File::options().create(true).append(true).open(&path)?;
        for size in CHUNKS {
            let chunk = vec![0; size];
            loop {
                match file.write(&chunk) {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => return Err(error).context("fill the disk"),
                }
            }
        }
        file.sync_all().context("fill the disk")
    }

    /// Like [`SmallDisk::fill`], but leaves about `room` bytes.
    pub fn fill_but(&self, room: u64) -> Result<()> {
        self.fill()?;
        let filler = File::options().write(true).open(self.mount_point.join(FILLER))?;
        filler.set_len(filler.metadata()?.len().saturating_sub(room))?;
        filler.sync_all().context("make room on the disk")
    }

    /// Undoes [`SmallDisk::fill`].
    pub fn free(&self) -> Result<()> {
        match fs::remove_file(self.mount_point.join(FILLER)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("filler"),
            _ => Ok(()),
        }
    }

    /// Makes every write wait until the guard is dropped.
    pub fn freeze(&self) -> Result<Frozen<'_>> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.mount_point))?;
        Ok(Frozen(self))
    }

    /// Unmounts and deletes the disk. Fails if a process still uses it.
    pub fn remove(self) -> Result<()> {
        for mut umount in [self.host.command("umount"), Command::new("umount")] {
            run(umount.arg(&self.mount_point))?;
        }
        fs::remove_file(&self.image).context("disk image")
    }
}
