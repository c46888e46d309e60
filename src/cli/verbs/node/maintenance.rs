//! Node maintenance: `jaco node cordon`, `uncordon`, `drain` and `label`.

use super::list::member;
use crate::client::Client;
use crate::output::{notice, pairs, show};
use crate::time::parse_duration_flag;
use crate::work::{self, Remaining};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    DrainNodeRequest, LabelNodeRequest, NodeCondition, NodeState, NodeView, RestartRequest,
};
use jaco_endpoints::{
    CordonNode, DrainNode, LabelNode, ListReplicas, ReplicasQuery, Restart, UncordonNode,
};
use jaco_kit::Clock;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// keep new replicas off a node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cordon")]
pub(crate) struct Cordon {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
}

/// let a node run new replicas again
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "uncordon")]
pub(crate) struct Uncordon {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
}

/// move everything off a node, as before a reboot
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "drain")]
pub(crate) struct Drain {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
    /// end running jobs, and stop the replicas that cannot move until you uncordon the node
    #[argh(switch)]
    force: bool,
    /// return as soon as the drain has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 5m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"5m\")")]
    deadline: String,
}

/// set or remove the labels of a node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "label")]
pub(crate) struct Label {
    /// the name of the node, as `jaco node ls` shows it
    #[argh(positional, arg_name = "NODE")]
    host: String,
    /// one or more of KEY=VALUE to set a label, or KEY- to remove one
    #[argh(positional, arg_name = "LABEL")]
    labels: Vec<String>,
    /// at once move the replicas whose placement constraints the node no longer meets
    #[argh(switch)]
    apply_now: bool,
}

pub(super) fn cordon(globals: &Globals, client: &Client, verb: &Cordon) -> Outcome {
    let node = client.call(CordonNode { name: verb.host.clone() })?;
    show(globals, &node, || format!("Cordoned node {}\n", verb.host));
    Ok(())
}

pub(super) fn uncordon(globals: &Globals, client: &Client, verb: &Uncordon) -> Outcome {
    let node = client.call(UncordonNode { name: verb.host.clone() })?;
    show(globals, &node, || format!("Uncordoned node {}\n", verb.host));
    if node.status != NodeState::Ready {
        notice(
            globals,
            &format!("{} is {}, and gets replicas once it is ready", verb.host, node.status),
        );
    }
    Ok(())
}

pub(super) fn drain(globals: &Globals, client: &Client, verb: &Drain) -> Outcome {
    let limit = parse_duration_flag("--deadline", &verb.deadline)?;
    let host = &verb.host;
    let body = DrainNodeRequest { force: verb.force, ..Default::default() };
    let work = client.call(DrainNode { name: host.clone(), body })?.work;
    work::announce(globals, &work);
    let clock = Clock::new();
    let mut remaining = Remaining::default();
    // The response is from before the commit, so only a later look can find the node drained.
    let mut node = member(client, host)?;
    while !verb.detach && !is_drained(&node) {
        if !node.conditions.contains(&NodeCondition::Draining) {
            return Err(cancelled(host).into());
        }
        remaining.show(globals, &node);
        if limit.0 > 0 && clock.mono().0 >= limit.0 {
            return Err(drain_timeout_error(client, &node, verb.force)?.into());
        }
        client.pause(POLL_INTERVAL);
        node = member(client, host)?;
    }
    let is_down = node.status == NodeState::Down;
    let done = if is_drained(&node) { "Drained" } else { "Draining" };
    show(globals, &NodeView { work, ..node }, || format!("{done} node {host}\n"));
    if is_down {
        notice(
            globals,
            &format!("{host} is down; containers that still run there stop when it is back"),
        );
    }
    Ok(())
}

fn is_drained(node: &NodeView) -> bool {
    node.conditions.contains(&NodeCondition::Drained)
}

fn cancelled(host: &str) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("the drain of {host} was cancelled"))
        .with("operation", "uncordon")
}

/// Builds the drain timeout error, which lists the remaining work.
fn drain_timeout_error(
    client: &Client,
    node: &NodeView,
    is_forced: bool,
) -> Result<Fault, Failure> {
    let host = &node.hostname;
    let message = format!("{host} is not empty yet; it stays cordoned and the drain continues");
    let hint = if is_forced {
        "`jaco status` shows why"
    } else {
        "`jaco status` shows why; --force ends runs, and stops replicas that cannot move"
    };
    let fault = Fault::new(ErrorCode::DrainTimeout, message).with("host", host).with("hint", hint);
    if !node.remaining.is_empty() {
        return Ok(work::with_remaining(fault, node));
    }
    // A daemon before 0.7 lists only replicas.
    let query = ReplicasQuery { node: Some(host.clone()), ..Default::default() };
    let rows = client.call(ListReplicas { query })?;
    let left: Vec<&str> = rows.iter().map(|row| row.id.as_str()).collect();
    Ok(fault.with("remaining", left.join(", ")))
}

pub(super) fn label(globals: &Globals, client: &Client, verb: &Label) -> Outcome {
    let mut request = LabelNodeRequest::default();
    for label in &verb.labels {
        match (label.split_once('='), label.strip_suffix('-')) {
            (Some((key, value)), _) if !key.is_empty() => {
                request.set.insert(key.to_owned(), value.to_owned());
            }
            (None, Some(key)) if !key.is_empty() => {
                request.remove.insert(key.to_owned());
            }
            _ => return Err(Failure::usage(format!("{label} is neither KEY=VALUE nor KEY-"))),
        }
    }
    if verb.labels.is_empty() && !verb.apply_now {
        return Err(Failure::usage("label needs at least one KEY=VALUE or KEY-"));
    }
    let node = client.call(LabelNode { name: verb.host.clone(), body: request })?;
    let labels = if node.labels.is_empty() { "none".to_owned() } else { pairs(&node.labels, ", ") };
    show(globals, &node, || format!("Labels of {}: {labels}\n", verb.host));
    for replica in &node.constraint_violated {
        if verb.apply_now {
            let body = RestartRequest { target: replica.clone(), in_place: false };
            work::announce(globals, &client.call(Restart { body })?.work);
            notice(globals, &format!("Moving {replica}, unless its data is on {}", verb.host));
        } else {
            let advice = "--apply-now moves it, unless its data is there";
            notice(globals, &format!("{replica} no longer fits {}; {advice}", verb.host));
        }
    }
    Ok(())
}
