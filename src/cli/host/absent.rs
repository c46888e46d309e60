//! The host of the client form.

use super::{CheckHost, Daemon, Host, Install, Restore, SelfUpgrade, Uninstall, Up, needs_linux};
use crate::output::check::Check;
use crate::{Failure, Format, Globals, Outcome};
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use std::process::ExitCode;

/// A host whose commands report that they need Linux.
#[derive(Debug)]
pub struct Absent;

impl Host for Absent {
    fn has_daemon(&self) -> bool {
        false
    }

    fn jacod(&self, _: &[String]) -> ExitCode {
        Failure::needs_linux("jacod").report(Format::Table)
    }

    fn install(&self, _: &Globals, _: &Install) -> Outcome {
        Err(needs_linux("install"))
    }

    fn uninstall(&self, _: &Globals, _: &Uninstall) -> Outcome {
        Err(needs_linux("uninstall"))
    }

    fn self_upgrade(&self, _: &Globals, _: &SelfUpgrade) -> Outcome {
        Err(needs_linux("self-upgrade"))
    }

    fn restore(&self, _: &Globals, _: &Restore) -> Outcome {
        Err(needs_linux("restore"))
    }

    fn up(&self, _: &Globals, _: &Up) -> Outcome {
        Err(needs_linux("up"))
    }

    fn daemon(&self, _: &Globals, _: &Daemon) -> Outcome {
        Err(needs_linux("daemon"))
    }

    fn check_host(&self, _: &Globals, _: &CheckHost) -> Outcome {
        Err(needs_linux("node check"))
    }

    fn check_configuration(&self, _: &Globals, _: Option<&str>) -> Outcome {
        Err(needs_linux("doctor --config"))
    }

    fn recover(&self, _: &RecoverRequest) -> Result<RecoveryView, Failure> {
        Err(needs_linux("cluster recover"))
    }

    fn checks(&self) -> Vec<Check> {
        vec![Check::warn("host", "the checks of a host need Linux", "run `jaco doctor` on a node")]
    }

    fn boot(&self) -> Option<Check> {
        None
    }

    fn enable(&self, _: &Globals) {}

    fn warn_about_firewall(&self, _: &Globals) {}
}
