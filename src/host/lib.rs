//! Everything that makes this machine a node, or inspects it as one.
//!
//! Only this module uses the daemon's crates. The client form has `absent.rs` in its place, which
//! exports the same names (ADR 0047).

mod checks;
mod follow_agent;
pub(crate) mod install;
mod verbs;

pub(crate) use checks::{boot, checks, warn_about_firewall};
pub(crate) use install::enable;
#[cfg(test)]
pub(crate) use verbs::configuration::Settings;
pub(crate) use verbs::configuration::run as check_configuration;
pub(crate) use verbs::daemon::{Daemon, run as daemon};
pub(crate) use verbs::install::{Install, Uninstall, install, uninstall};
pub(crate) use verbs::node_check::{CheckHost, run as check_host};
pub(crate) use verbs::restore::{Restore, recover, run as restore};
#[cfg(test)]
pub(crate) use verbs::self_upgrade::Upgraded;
pub(crate) use verbs::self_upgrade::{SelfUpgrade, run as self_upgrade};
pub(crate) use verbs::up::{Up, run as up};

/// True if this binary can run a node.
pub(crate) const HAS_DAEMON: bool = true;

/// The entry point of `jacod`. The agent of a follow is a client, which the daemon's crate lacks.
pub fn jacod(args: &[String]) -> std::process::ExitCode {
    match args {
        [word] if word == jaco_endpoints::follow_agent::VERB => follow_agent::main(),
        _ => jaco_daemon::main(args),
    }
}

/// Checks that this binary has a command, such as `node join`.
pub(crate) fn require(_command: &str) -> crate::Outcome {
    Ok(())
}
