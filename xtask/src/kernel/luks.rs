//! The run that follows the manual's recipe for an encrypted disk. The steps are in `luks.sh`.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "luks";

/// systemd needs udev to find a disk.
const BASE: Base =
    Base { name: "debian-luks", extra_packages: &["cryptsetup", "udev"], ..Base::PLAIN };

/// Returns true if all steps passed. The second boot begins with the disk locked.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let guest = Debian::stage(cache, system, &BASE, include_str!("luks.sh"))?;
    let page = include_str!("../../../docs/reference/encryption.md");
    fs::write(guest.root.join("opt/encryption.md"), page)?;
    guest.boot(&["encrypt", "unlock"])
}
