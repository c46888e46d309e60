//! The runs in which JACO is installed under systemd as a user would. The steps are in `systemd.sh`.

use std::fs;
use std::path::Path;

use anyhow::Result;
use jaco_lab::ImageFiles;

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "systemd";

/// The filter that selects the run in which the daemon tells a stop, a restart and a shutdown apart.
pub(super) const STOPS_RUN: &str = "stops";

/// The boots of each new disk: an installation over SSH, and an upgrade of the last release.
const DISKS: [&[&str]; 2] = [&["ssh"], &["install", "reboot"]];

/// Boots the guest from each disk and returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let guest = stage(cache, system)?;
    add_streams(&guest.root.join("opt/streams"))?;
    DISKS.iter().try_fold(true, |is_success, boots| Ok(guest.boot(boots)? && is_success))
}

/// Returns true if all steps of [`STOPS_RUN`] passed. The second boot reads the journal of the first.
pub(super) fn test_stops(cache: &Path, system: &System) -> Result<bool> {
    stage(cache, system)?.boot(&["stops", "shutdown"])
}

/// Writes the project and the image of the connections that must outlast a daemon.
fn add_streams(directory: &Path) -> Result<()> {
    let compose = include_str!("../../../tests/it/tests/traffic/continuity/compose.yaml");
    let script = include_str!("../../../tests/it/tests/traffic/continuity/streams.py");
    let texts = [("streams.py", script), ("password", "secret")];
    let image = ImageFiles::plain_python()?.into_postgres_image(&texts, "streams:1")?;
    fs::create_dir(directory)?;
    fs::write(directory.join("compose.yaml"), compose)?;
    Ok(fs::write(directory.join("image.tar"), image)?)
}

fn stage<'a>(cache: &Path, system: &'a System) -> Result<Debian<'a>> {
    Debian::stage(cache, system, &Base::PLAIN, include_str!("systemd.sh"))
}
