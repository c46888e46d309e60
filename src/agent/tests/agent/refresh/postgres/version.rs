//! The programs of one version of PostgreSQL.

use super::NOBODY;
use jaco_lab::Program;
use rustix::process::geteuid;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The origin of a server's programs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Debian,
    /// A major version of conda-forge.
    Conda(u8),
}

impl Version {
    pub(super) fn command(self, name: &str) -> Command {
        let program = match self {
            Version::Debian => Program::fetch("postgresql", name),
            Version::Conda(major) => Program::of_conda_postgres(major, name),
        };
        let mut command = program.expect("PostgreSQL can be had").command();
        command.env("LC_ALL", "C").current_dir("/");
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}
