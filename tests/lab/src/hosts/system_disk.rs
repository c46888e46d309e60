//! A host's own disk, which loses in a power cut all that was not synced.
//!
//! It is an ext4 on a loop device. A shutdown of that file system without a flush drops its dirty
//! pages and the open transaction of its journal. The next mount replays the journal, as a boot does.
//!
//! A host without such a disk uses a directory of the machine, and keeps its page cache.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::hosts::file_system;
use crate::hosts::host::{Host, enter};
use crate::layout::HostLayout;
use crate::packages::tools::{XFS_IO, ensure_programs};
use crate::run::{output, run};
use crate::until_true;

/// The image is sparse, so it takes only the room of the files in it.
const BYTES: u64 = 100 << 30;

/// `discard` gives the room of deleted files back to the machine.
const MOUNT_OPTIONS: &str = "loop,discard,noinit_itable";

/// Timeout for the kernel to release a file system after its last user has died.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

impl Host {
    /// Makes all that was written so far durable, as half a minute of waiting or a shutdown would.
    pub fn sync_disk(&self) -> Result<()> {
        if !exists(&self.layout)? {
            return Ok(());
        }
        Ok(rustix::fs::syncfs(File::open(self.layout.disk_dir())?)?)
    }

    /// Ends all writing to the disk at once. It must precede the death of the host's processes:
    /// Docker syncs the whole disk when it unmounts the files of a container that has ended.
    pub fn cut_disk(&self) -> Result<()> {
        if !exists(&self.layout)? {
            return Ok(());
        }
        let disk = self.layout.disk_dir();
        // Otherwise the shutdown would hit the machine's own file system.
        let is_mounted = fs::metadata(&disk)?.dev() != fs::metadata(self.data_dir())?.dev();
        ensure!(is_mounted, "{}: the disk is not mounted", self.name());
        // ext4 shares this ioctl with XFS. It may fail on a disk that is cut already, so only its
        // effect counts.
        let _ = run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&disk));
        let probe = File::create(disk.join("is-writable"));
        ensure!(probe.is_err(), "{}: the disk still works", self.name());
        Ok(())
    }
}

pub(crate) fn exists(host: &HostLayout) -> Result<bool> {
    Ok(host.disk_image().try_exists()?)
}

/// Makes the disk, and mounts it on the machine.
pub(crate) fn create(host: &HostLayout) -> Result<()> {
    ensure_programs(&[XFS_IO])?;
    fs::create_dir_all(host.disk_dir())?;
    File::create_new(host.disk_image())?.set_len(BYTES)?;
    // A sparse file reads as zeros, so neither the inode tables nor the journal need to be written.
    let lazy = "nodiscard,lazy_itable_init=1,lazy_journal_init=1";
    run(Command::new("mkfs.ext4")
        .args(["-q", "-F", "-m", "0", "-E", lazy])
        .arg(host.disk_image()))?;
    mount(Command::new("mount"), host)
}

/// Mounts the disk in the host's namespace, if it has one.
pub(crate) fn mount_inside(host: &HostLayout) -> Result<()> {
    // This mount finds the loop device of the machine's, so both show one file system.
    if exists(host)? { mount(enter(host, "mount"), host) } else { Ok(()) }
}

fn mount(mut command: Command, host: &HostLayout) -> Result<()> {
    run(command.args(["-o", MOUNT_OPTIONS]).arg(host.disk_image()).arg(host.disk_dir()))
}

/// Mounts a disk anew after [`Host::cut_disk`] and the death of the host's processes.
pub(crate) fn recover(host: &HostLayout) -> Result<()> {
    if !exists(host)? {
        return Ok(());
    }
    let own_directories = file_system::uncover(host)?;
    file_system::unmount_below(host, &[host.disk_dir()])?;
    run(Command::new("umount").args(["--recursive", "--lazy"]).arg(host.disk_dir()))?;
    // Each mount namespace that was made meanwhile, also for another lab, has a copy of the mount.
    // Removing the mount point detaches all of them.
    fs::remove_dir(host.disk_dir())?;
    fs::create_dir(host.disk_dir())?;
    let mut devices = Command::new("losetup");
    devices.arg("--associated").arg(host.disk_image());
    until_true("the release of the disk", RELEASE_TIMEOUT, || Ok(output(&mut devices)?.is_empty()))
        .with_context(|| format!("{}: a process has a file of the disk open", host.name))?;
    mount(Command::new("mount"), host)?;
    mount_inside(host)?;
    own_directories.into_iter().try_for_each(|name| file_system::cover(host, name))
}
