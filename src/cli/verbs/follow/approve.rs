//! `jaco follow approve`: lets one commit or image go on, and waits like `apply`.

use super::wait::{Waiter, current_revision};
use crate::client::Client;
use crate::output::{notice, show};
use crate::progress::parse_timeout;
use crate::reconnect::or_too_old;
use crate::{Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::ApproveRequest;
use jaco_endpoints::{ApproveFollow, ListFollows};

/// deploy a commit or image that a follow has stopped at
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "approve")]
pub(super) struct Approve {
    /// the name of the deployment
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: String,
    /// the commit or the image's digest, as `jaco follow ls` shows it
    #[argh(positional, arg_name = "ID")]
    id: String,
    /// return as soon as the cluster has accepted the command
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Approve) -> Outcome {
    let Approve { deployment: name, id, .. } = verb;
    let waiter = Waiter::new(globals, client, parse_timeout(&verb.timeout)?);
    let revision_before = current_revision(client, name)?;
    let call = ApproveFollow { name: name.clone(), body: ApproveRequest { id: id.clone() } };
    let mut approved =
        client.call(call).map_err(|failure| or_too_old(client, "know approvals", failure))?;
    approved.retain(|follow| follow.has_head(id));
    if globals.output == Format::Table {
        notice(globals, &format!("Approved {id} for {name}"));
    }

    let mut outcome = Ok(());
    if !verb.detach {
        let mut follows = waiter.check(name)?;
        follows.retain(|follow| approved.iter().any(|own| own.source == follow.source));
        if globals.output == Format::Table && !follows.iter().any(|follow| follow.has_head(id)) {
            notice(
                globals,
                "A newer version has come meanwhile, and the follow goes on with that.",
            );
        }
        outcome = waiter.update(name, &follows, revision_before);
    }
    if globals.output != Format::Table {
        let mut follows = client.call(ListFollows {})?;
        follows.retain(|follow| follow.deployment == *name);
        show(globals, &follows, String::new);
    }
    outcome
}
