//! The interface to everything that makes this machine a node, or inspects it as one.
//!
//! The crate `jaco-host` implements it, so this crate links none of the daemon's. The client form
//! has [`Absent`] in its place (ADR 0047).

mod absent;
mod flags;

pub use absent::Absent;
pub use flags::{CheckHost, Daemon, Install, PREFIX, Restore, SelfUpgrade, Uninstall, Up};

use crate::output::check::Check;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use std::process::ExitCode;
use std::sync::OnceLock;

/// The commands that only a host performs.
const HOST_COMMANDS: [&str; 7] =
    ["install", "self-upgrade", "uninstall", "up", "daemon", "node check", "restore"];

/// The commands that call the API, but only of a daemon on this machine.
const LOCAL_COMMANDS: [&str; 3] = ["node join", "node rejoin", "cluster recover"];

static HOST: OnceLock<&'static dyn Host> = OnceLock::new();

/// The verbs and checks that act on this machine instead of calling the API.
pub trait Host: Sync {
    /// Returns true if this binary can run a node.
    fn has_daemon(&self) -> bool;

    /// Runs the binary under the name `jacod`.
    fn jacod(&self, args: &[String]) -> ExitCode;

    /// Runs `jaco install`.
    fn install(&self, globals: &Globals, verb: &Install) -> Outcome;

    /// Runs `jaco uninstall`.
    fn uninstall(&self, globals: &Globals, verb: &Uninstall) -> Outcome;

    /// Runs `jaco self-upgrade`.
    fn self_upgrade(&self, globals: &Globals, verb: &SelfUpgrade) -> Outcome;

    /// Runs `jaco restore`.
    fn restore(&self, globals: &Globals, verb: &Restore) -> Outcome;

    /// Runs `jaco up`.
    fn up(&self, globals: &Globals, verb: &Up) -> Outcome;

    /// Runs `jaco daemon`.
    fn daemon(&self, globals: &Globals, verb: &Daemon) -> Outcome;

    /// Runs `jaco node check`.
    fn check_host(&self, globals: &Globals, verb: &CheckHost) -> Outcome;

    /// Runs `jaco doctor --config`.
    fn check_configuration(&self, globals: &Globals, path: Option<&str>) -> Outcome;

    /// Performs `jaco cluster recover` while the daemon is stopped.
    fn recover(&self, request: &RecoverRequest) -> Result<RecoveryView, Failure>;

    /// Runs the checks of this machine for `jaco doctor`.
    fn checks(&self) -> Vec<Check>;

    /// Checks that the daemon starts at boot.
    fn boot(&self) -> Option<Check>;

    /// Makes the daemon start at boot.
    fn enable(&self, globals: &Globals);

    /// Warns if this machine's firewall blocks ports that JACO needs.
    fn warn_about_firewall(&self, globals: &Globals);
}

/// Sets the host for the life of the process.
pub(crate) fn select(host: &'static dyn Host) {
    HOST.get_or_init(|| host);
}

pub(crate) fn current() -> &'static dyn Host {
    HOST.get().copied().unwrap_or(&Absent)
}

/// Returns false in the client form. Unit tests select no host, and parse every command.
pub(crate) fn has_daemon() -> bool {
    HOST.get().is_none_or(|host| host.has_daemon())
}

/// Returns true if this binary has only the flags of a command.
pub(crate) fn is_absent(command: &str) -> bool {
    !has_daemon() && HOST_COMMANDS.contains(&command)
}

/// Checks that this binary has a command, such as `node join`.
pub(crate) fn require(command: &str) -> Outcome {
    let needs_daemon = HOST_COMMANDS.contains(&command) || LOCAL_COMMANDS.contains(&command);
    if needs_daemon && !has_daemon() {
        return Err(needs_linux(command));
    }
    Ok(())
}

fn needs_linux(command: &str) -> Failure {
    Failure::needs_linux(&format!("jaco {command}"))
}
