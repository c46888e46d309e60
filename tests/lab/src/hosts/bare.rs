//! Bare hosts: servers with nothing but Docker and sshd, on which `jaco install` may run.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;

use crate::hosts::file_system;
use crate::hosts::host::Host;

const SYSTEMCTL: &str = include_str!("systemctl.sh");

impl Host {
    /// Starts sshd, and gives the host its own system directories and a stand-in for `systemctl`
    /// that runs the installed daemon. The daemon's log is `/var/log/jaco.log`.
    ///
    /// Call it before anything else uses the host.
    pub fn make_bare(&self) -> Result<()> {
        self.set_up_sshd()?;
        file_system::separate_state(&self.layout)?;
        let systemctl = self.path("/usr/local/bin/systemctl");
        fs::write(&systemctl, SYSTEMCTL)?;
        fs::set_permissions(systemctl, Permissions::from_mode(0o755))?;
        self.run_at_each_boot("/usr/local/bin/systemctl default")
    }
}
