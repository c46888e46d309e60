//! `jaco node remove`.

use super::list::members;
use crate::client::Client;
use crate::output::{list, notice, show};
use crate::prompt::ask_to_remove;
use crate::time::parse_duration_flag;
use crate::verbs::advice_on_tokens;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::RemoveNode;
use jaco_endpoints::view::RemoveNodeRequest;
use jaco_kit::Clock;
use jaco_model::{ErrorCode, Fault};
use std::io::IsTerminal;
use std::time::Duration;

/// remove a node from the cluster after moving its replicas
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "remove")]
pub(crate) struct Remove {
    /// hostname
    #[argh(positional, arg_name = "HOST")]
    host: String,
    /// remove it immediately, without moving its replicas, and abandon data that only it holds
    #[argh(switch)]
    force: bool,
    /// return once the removal has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// time to wait for the removal; 0 waits forever (default: 5m)
    #[argh(option, default = "String::from(\"5m\")")]
    deadline: String,
}

const POLL_INTERVAL_MS: u64 = 200;

pub(super) fn remove(globals: &Globals, client: &Client, verb: &Remove) -> Outcome {
    let limit = parse_duration_flag("--deadline", &verb.deadline)?;
    let host = &verb.host;
    if verb.force && !globals.yes && std::io::stdin().is_terminal() {
        ask_to_remove(&format!("Remove {host} without moving its replicas first?"))?;
    }
    let body = RemoveNodeRequest { force: verb.force };
    let mut response = client.call(RemoveNode { name: host.clone(), body })?;
    if !verb.detach {
        let clock = Clock::new();
        loop {
            // If the local node is being removed, its error code signals completion.
            response.removed = match members(client) {
                Ok(nodes) => nodes.iter().all(|node| node.hostname != *host),
                Err(failure) => {
                    failure.is(ErrorCode::NodeFenced) || failure.is(ErrorCode::ClusterUninitialized)
                }
            };
            if response.removed || (limit.0 > 0 && clock.mono().0 >= limit.0) {
                break;
            }
            client.pause(Duration::from_millis(POLL_INTERVAL_MS));
        }
        if !response.removed {
            let message = format!("{host} has not left yet; the removal continues");
            let fault = Fault::new(ErrorCode::WaitTimeout, message);
            return Err(fault.with("waiting_for", "removal").into());
        }
    }
    let done = if response.removed { "Removed" } else { "Removing" };
    let title = "Its volumes stay on it (see `jaco volume ls`), and so do these retired copies";
    let copies = list(title, &response.abandoned_copies);
    show(globals, &response, || format!("{done} node {host}\n{copies}"));
    notice(globals, &advice_on_tokens(&format!("A copy of the data of {host}")));
    Ok(())
}
