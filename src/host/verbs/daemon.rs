//! `jaco daemon`: runs the daemon, like `jacod`.

use jaco_cli::host::Daemon;
use jaco_cli::{Failure, Globals, Outcome};

pub(crate) fn run(_: &Globals, verb: &Daemon) -> Outcome {
    match jaco_daemon::start(verb.config.as_deref()) {
        0 => Ok(()),
        code => Err(Failure::Silent(code)),
    }
}
