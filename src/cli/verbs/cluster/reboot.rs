//! `jaco cluster reboot`: flags and output. The work is done by `crate::provision::reboot`.

use crate::connect::client::Client;
use crate::output::show;
use crate::provision::reboot::{self, Request};
use crate::wait::progress::parse_timeout;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};

/// reboot the hosts, one after the other
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "reboot")]
pub(super) struct Reboot {
    /// reboot only these nodes, named as `jaco node ls` shows them
    #[argh(positional, arg_name = "NODE")]
    nodes: Vec<String>,
    /// reboot only the hosts with updates that need it, which `jaco doctor` shows
    #[argh(switch)]
    if_needed: bool,
    /// end running jobs, and stop the replicas that cannot move until their host is back
    #[argh(switch)]
    force: bool,
    /// only check the hosts, and show their order and what visitors would notice
    #[argh(switch)]
    dry_run: bool,
    /// give up if one step, such as a drain or a boot, takes longer; 0 waits forever (default: 15m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"15m\")")]
    timeout: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: Reboot) -> Outcome {
    let Reboot { nodes, if_needed, force, dry_run, timeout } = verb;
    let request = Request { nodes, if_needed, force, dry_run, limit: parse_timeout(&timeout)? };
    let (report, outcome) = reboot::run(globals, client, &request)?;
    show(globals, &report, || report.text(globals));
    outcome
}
