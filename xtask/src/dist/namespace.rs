//! Lets a user who is not root mount and change the root directory, in a user namespace.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

/// Returns an `unshare` whose program runs as root, with only `PATH` in its environment.
pub(super) fn unshare() -> Result<Command> {
    let mut command = Command::new("unshare");
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    // In a user namespace, root would lose its access to the files of other users.
    let is_root = fs::metadata("/proc/self").context("/proc/self")?.uid() == 0;
    if !is_root {
        command.arg("--map-root-user");
    }
    Ok(command)
}

/// Fails if the system forbids what [`unshare`] is for, as Ubuntu does since 24.04.
pub(super) fn check_support() -> Result<()> {
    output(unshare()?.args(["chroot", "/", "true"]))
        .context("this system does not let you make a user namespace")?;
    Ok(())
}
