//! Runs a daemon as the systemd unit does: without root, and with the unit's capabilities.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::process::Command;

use anyhow::{Context, Result};

use crate::hosts::host::Host;
use crate::hosts::user_namespace::machine_id;
use crate::run::run;

/// User and group ID of the daemons. The group owns the engines' sockets.
pub const SERVICE_USER: u32 = 64_990;

const UNIT: &str = include_str!("../../../../dist/systemd/jaco.service");

impl Host {
    /// Prepares the daemon's directories, and builds a command that runs with its user,
    /// capabilities and environment. The command's process ID is that of `program`.
    pub fn service_command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        self.prepare_directories().context("the daemon's directories")?;
        let (user, capabilities) = (SERVICE_USER.to_string(), capabilities());
        let mut command = self.command("setpriv");
        command.args(["--reuid", &user, "--regid", &user, "--clear-groups", "--no-new-privs"]);
        for set in ["--inh-caps", "--ambient-caps", "--bounding-set"] {
            command.args([set, &capabilities]);
        }
        command
            .arg("--")
            .arg(program)
            .env("JACO_DATA_DIR", self.daemon_data_dir())
            .env("JACO_SOCKET", self.daemon_socket())
            .env("JACO_SOCKET_GROUP", "")
            .env("JACO_DOCKER_HOST", self.docker_host())
            .env("HOME", self.daemon_data_dir());
        Ok(command)
    }

    /// Does the work of `RuntimeDirectory=` and `StateDirectory=`.
    fn prepare_directories(&self) -> Result<()> {
        let user = machine_id(&self.layout, SERVICE_USER);
        chown(self.run_dir(), Some(user), None)?;
        let data = self.daemon_data_dir();
        fs::create_dir_all(&data)?;
        if fs::metadata(&data)?.uid() != user {
            fs::set_permissions(&data, Permissions::from_mode(0o711))?;
            let owner = format!("{user}:{user}");
            run(Command::new("chown").args(["--recursive", &owner]).arg(&data))?;
        }
        Ok(())
    }
}

/// Returns the unit's capabilities in the syntax of `setpriv`.
fn capabilities() -> String {
    let lines = UNIT.lines().filter_map(|line| line.strip_prefix("AmbientCapabilities="));
    let names = lines.flat_map(str::split_whitespace);
    names.fold("-all".to_owned(), |all, name| all + &name.replace("CAP_", ",+").to_lowercase())
}
