//! `jaco daemon`: runs the daemon, like `jacod`.

use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// run the daemon in the foreground
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "daemon")]
pub(crate) struct Daemon {
    /// the configuration file of the daemon (default: /etc/jaco/jacod.yaml)
    #[argh(option, arg_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn run(_: &Globals, verb: &Daemon) -> Outcome {
    match jaco_daemon::start(verb.config.as_deref()) {
        0 => Ok(()),
        code => Err(Failure::Silent(code)),
    }
}
