//! `jaco restart`: replaces containers with an unchanged spec, or restarts them in place.

use crate::client::Client;
use crate::output::show;
use crate::progress::{parse_timeout, reach, wait_for};
use crate::{Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RestartRequest, WaitFor};
use jaco_model::Millis;

/// replace the containers of a deployment, service or replica in a rolling restart
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restart")]
pub(crate) struct Restart {
    /// deployments, services or replicas (default: this directory's project)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// restart the containers instead of replacing them
    #[argh(switch)]
    in_place: bool,
    /// return once the change is committed, without waiting
    #[argh(switch, short = 'd')]
    detach: bool,
    /// time to wait; 0 waits forever (default: 10m)
    #[argh(option, default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Restart) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let targets = project::targets(globals, client, &verb.targets)?;
    targets.into_iter().try_for_each(|target| restart(globals, client, verb, target, limit))
}

fn restart(
    globals: &Globals,
    client: &Client,
    verb: &Restart,
    target: String,
    limit: Millis,
) -> Outcome {
    let body = RestartRequest { target, in_place: verb.in_place };
    let restarted = client.call(jaco_endpoints::Restart { body })?;
    if !verb.detach {
        reach(globals, client, &wait_for(&restarted.deployment, WaitFor::Active, None, limit))?;
    }
    let done = if verb.detach { "Restarting" } else { "Restarted" };
    show(globals, &restarted, || {
        let started =
            restarted.started.iter().map(|service| format!("{}/{service}", restarted.deployment));
        let all = started.chain(restarted.restarted.iter().cloned());
        all.map(|name| format!("{done} {name}\n")).collect()
    });
    Ok(())
}
