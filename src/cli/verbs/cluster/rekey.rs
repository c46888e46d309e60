//! `jaco cluster rekey`: removes hosts, has the cluster replace its keys, and waits for that.

mod text;

use crate::connect::client::Client;
use crate::connect::contexts::forget_node;
use crate::connect::server::Server;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::work;
use crate::output::{eprint_line, notice, show};
use crate::time::parse_duration_flag;
use crate::verbs::cluster::node::remove::await_removal;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RekeyPlanView, RekeyRequest, RekeyView, RemoveNodeRequest};
use jaco_endpoints::{GetRekey, PlanRekey, RekeyCluster, RemoveNode};
use jaco_model::{ErrorCode, Fault, Millis};

/// replace the cluster's keys after a theft or a leak
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rekey")]
pub(super) struct Rekey {
    /// remove this node first, and give up data that only it has; may be repeated
    #[argh(option, arg_name = "NODE")]
    remove: Vec<String>,
    /// keep this node although it is not ready, and give it the new keys when it returns; may be
    /// repeated
    #[argh(option, arg_name = "NODE")]
    keep: Vec<String>,
    /// only show what would happen, and what you would have to change yourself
    #[argh(switch)]
    dry_run: bool,
    /// only show the progress of the last rekey, and what you have to change yourself
    #[argh(switch)]
    status: bool,
    /// return as soon as the CA is replaced and the tokens are revoked
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 5m)
    #[argh(option, arg_name = "DURATION")]
    deadline: Option<String>,
}

const PACE: Pace = Pace::every_ms(250);

pub(super) fn run(globals: &Globals, client: &Client, verb: Rekey) -> Outcome {
    if verb.status {
        return status(globals, client, &verb);
    }
    let limit = parse_duration_flag("--deadline", verb.deadline.as_deref().unwrap_or("5m"))?;
    let mut body = RekeyRequest { remove: verb.remove, keep: verb.keep, members: Vec::new() };
    let plan = without_tls(client, || fetch_plan(client, &body))?;
    if verb.dry_run {
        show(globals, &plan, || text::plan(&plan) + &text::steps(globals, &plan.steps));
        plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
        return Ok(());
    }
    confirm(globals, client, &plan)?;

    let waiter = Waiter::new(PACE, limit);
    for removal in &plan.removed {
        remove(globals, client, &removal.host, limit).inspect_err(|_| {
            notice(globals, "No key was replaced yet. Run the command again.");
        })?;
    }
    body.members = plan.members.into_iter().map(|member| member.id).collect();
    let mut view = without_tls(client, || client.call(RekeyCluster { body }))?;
    if !verb.detach {
        notice(
            globals,
            "The CA is replaced and the tokens are revoked. Waiting for the other keys.",
        );
        view = wait(client, view, waiter)?;
    }
    show(globals, &view, || text::status(globals, &view));
    if view.settled || verb.detach {
        return Ok(());
    }
    let fault = Fault::new(ErrorCode::WaitTimeout, "the rekey is not finished yet; it continues");
    Err(fault.with("waiting_for", "rekey").with("hint", "jaco cluster rekey --status").into())
}

fn status(globals: &Globals, client: &Client, verb: &Rekey) -> Outcome {
    let names_hosts = !verb.remove.is_empty() || !verb.keep.is_empty();
    if names_hosts || verb.dry_run || verb.detach || verb.deadline.is_some() {
        return Err(Failure::usage("--status only shows the last rekey, and takes no other flag"));
    }
    let view = without_tls(client, || client.call(GetRekey {}))?;
    show(globals, &view, || text::status(globals, &view));
    Ok(())
}

/// Makes a call, unless its server is a TLS port. The daemon refuses that too, but a thief would not.
fn without_tls<T>(
    client: &Client,
    call: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let check = || {
        if !matches!(client.server(), Server::Tls(_)) {
            return Ok(());
        }
        let message = "a rekey does not work with a token, because the holder of the old CA could \
                       forge the answers";
        let hint = "pass --server ssh://USER@HOST, or run the command on a node";
        Err(Fault::new(ErrorCode::Forbidden, message).with("hint", hint))
    };
    check()?;
    let outcome = call();
    // The client may have gone on to another server.
    check()?;
    outcome
}

/// Waits for an election, but not for a node that is down.
fn fetch_plan(client: &Client, body: &RekeyRequest) -> Result<RekeyPlanView, Failure> {
    match client.call_once(PlanRekey { body: body.clone() }) {
        Err(failure) if failure.is(ErrorCode::NoLeader) || failure.is(ErrorCode::QuorumLost) => {
            client.call(PlanRekey { body: body.clone() })
        }
        outcome => outcome,
    }
}

fn confirm(globals: &Globals, client: &Client, plan: &RekeyPlanView) -> Outcome {
    if !globals.quiet || !globals.yes {
        eprint_line(text::plan(plan).trim_end());
    }
    plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
    if globals.yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(Failure::usage("cluster rekey needs --yes without a terminal"));
    }
    for removal in &plan.removed {
        let volumes = client.call(jaco_endpoints::ListVolumes {})?;
        if let Some(warning) = super::node::remove::diverged_warning(&removal.host, &volumes) {
            eprint_line(&format!("{warning}They are given up with {}.", removal.host));
        }
    }
    require_yes("Replace the keys? This cannot be undone.")
        .inspect_err(|_| eprint_line("Nothing was changed."))
}

fn remove(globals: &Globals, client: &Client, host: &str, limit: Millis) -> Outcome {
    let cluster = client.recent_cluster().unwrap_or_default();
    let body = RemoveNodeRequest { force: true };
    match client.call(RemoveNode { name: host.to_owned(), body }) {
        Ok(removal) => work::announce(globals, &removal.work),
        // A removal from an earlier run has ended since the plan.
        Err(failure) if failure.is(ErrorCode::NotFound) => {}
        Err(failure) => return Err(failure),
    }
    await_removal(globals, client, host, limit)?;
    notice(globals, &format!("Removed node {host}"));
    forget_node(globals, client.context(), &cluster, host);
    Ok(())
}

/// Returns the last view once nothing is left to wait for, or at the deadline.
fn wait(client: &Client, mut view: RekeyView, waiter: Waiter) -> Result<RekeyView, Failure> {
    if !view.settled {
        waiter.until(client, || {
            view = without_tls(client, || client.call_once(GetRekey {}))?;
            Ok(view.settled.then_some(()))
        })?;
    }
    Ok(view)
}
