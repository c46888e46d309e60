//! The run with data on ZFS, btrfs, a second disk and tmpfs. The steps are in `file_systems.sh`.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "file-systems";

const BASE: Base = Base {
    name: "debian-zfs",
    // dkms cannot even be unpacked before lsb-release is installed.
    extra_packages: &["btrfs-progs", "lsb-release", "python3", "udev"],
    set_up: include_str!("install_zfs.sh"),
    ..Base::PLAIN
};

/// Returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let script = include_str!("file_systems.sh");
    let guest = Debian::stage(cache, system, &BASE, script)?;
    fs::write(guest.root.join("opt/mapped_writes.py"), include_str!("mapped_writes.py"))?;
    guest.boot(&[RUN])
}
