//! Connects the command line to the verbs and checks of this crate.

use crate::{checks, follow_agent, install, verbs};
use jaco_cli::exports::check::Check;
use jaco_cli::host::{CheckHost, Daemon, Host, Install, Restore, SelfUpgrade, Uninstall, Up};
use jaco_cli::{Failure, Globals, Outcome};
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use std::process::ExitCode;

/// The host of the full form.
#[derive(Debug)]
pub struct Linux;

impl Host for Linux {
    fn has_daemon(&self) -> bool {
        true
    }

    fn jacod(&self, args: &[String]) -> ExitCode {
        // The agent of a follow is a client, which the daemon's crate lacks.
        match args {
            [word] if word == jaco_endpoints::follow_agent::VERB => follow_agent::main(),
            _ => jaco_daemon::main(args),
        }
    }

    fn install(&self, globals: &Globals, verb: &Install) -> Outcome {
        verbs::install::install(globals, verb)
    }

    fn uninstall(&self, globals: &Globals, verb: &Uninstall) -> Outcome {
        verbs::install::uninstall(globals, verb)
    }

    fn self_upgrade(&self, globals: &Globals, verb: &SelfUpgrade) -> Outcome {
        verbs::self_upgrade::run(globals, verb)
    }

    fn restore(&self, globals: &Globals, verb: &Restore) -> Outcome {
        verbs::restore::run(globals, verb)
    }

    fn up(&self, globals: &Globals, verb: &Up) -> Outcome {
        verbs::up::run(globals, verb)
    }

    fn daemon(&self, globals: &Globals, verb: &Daemon) -> Outcome {
        verbs::daemon::run(globals, verb)
    }

    fn check_host(&self, globals: &Globals, verb: &CheckHost) -> Outcome {
        verbs::node_check::run(globals, verb)
    }

    fn check_configuration(&self, globals: &Globals, path: Option<&str>) -> Outcome {
        verbs::configuration::run(globals, path)
    }

    fn recover(&self, request: &RecoverRequest) -> Result<RecoveryView, Failure> {
        verbs::restore::recover(request)
    }

    fn checks(&self) -> Vec<Check> {
        checks::checks()
    }

    fn boot(&self) -> Option<Check> {
        checks::boot()
    }

    fn enable(&self, globals: &Globals) {
        install::enable(globals);
    }

    fn warn_about_firewall(&self, globals: &Globals) {
        checks::warn_about_firewall(globals);
    }
}
