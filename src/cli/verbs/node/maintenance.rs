//! Node maintenance: `jaco node cordon`, `uncordon`, `drain` and `label`.

use super::list::member;
use crate::client::Client;
use crate::output::{notice, pairs, show};
use crate::time::parse_duration_flag;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{DrainNodeRequest, LabelNodeRequest, NodeCondition, RestartRequest};
use jaco_endpoints::{
    CordonNode, DrainNode, LabelNode, ListReplicas, ReplicasQuery, Restart, UncordonNode,
};
use jaco_kit::Clock;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// stop scheduling new replicas on a node; existing replicas keep running
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cordon")]
pub(crate) struct Cordon {
    /// hostname
    #[argh(positional, arg_name = "HOST")]
    host: String,
}

/// allow scheduling on a node again, and cancel any drain
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "uncordon")]
pub(crate) struct Uncordon {
    /// hostname
    #[argh(positional, arg_name = "HOST")]
    host: String,
}

/// move all replicas off a node for maintenance, starting replacements first
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "drain")]
pub(crate) struct Drain {
    /// hostname
    #[argh(positional, arg_name = "HOST")]
    host: String,
    /// stop replicas that cannot move, such as those with local data, until `uncordon`
    #[argh(switch)]
    force: bool,
    /// return once the drain has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// time to wait for the drain; 0 waits forever (default: 5m)
    #[argh(option, default = "String::from(\"5m\")")]
    deadline: String,
}

/// set labels for placement with KEY=VALUE, remove them with KEY-
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "label")]
pub(crate) struct Label {
    /// hostname
    #[argh(positional, arg_name = "HOST")]
    host: String,
    /// KEY=VALUE or KEY-
    #[argh(positional, arg_name = "LABEL")]
    labels: Vec<String>,
    /// move replicas whose constraints the node no longer satisfies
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
    Ok(())
}

pub(super) fn drain(globals: &Globals, client: &Client, verb: &Drain) -> Outcome {
    let limit = parse_duration_flag("--deadline", &verb.deadline)?;
    let host = &verb.host;
    let body = DrainNodeRequest { force: verb.force };
    let mut node = client.call(DrainNode { name: host.clone(), body })?;
    let clock = Clock::new();
    let mut last_printed = u32::MAX;
    while !verb.detach && node.replicas > 0 {
        if node.replicas != last_printed {
            notice(globals, &format!("  {} on {host}", count(node.replicas)));
            last_printed = node.replicas;
        }
        if limit.0 > 0 && clock.mono().0 >= limit.0 {
            return Err(drain_timeout_error(client, host)?.into());
        }
        client.pause(POLL_INTERVAL);
        node = member(client, host)?;
        let is_drain = |condition: &NodeCondition| {
            matches!(condition, NodeCondition::Draining | NodeCondition::Drained)
        };
        if !node.conditions.iter().any(is_drain) {
            let fault =
                Fault::new(ErrorCode::Conflict, format!("the drain of {host} was cancelled"));
            return Err(fault.with("operation", "uncordon").into());
        }
    }
    let done = if node.replicas == 0 { "Drained" } else { "Draining" };
    show(globals, &node, || format!("{done} node {host}\n"));
    Ok(())
}

fn count(replicas: u32) -> String {
    if replicas == 1 { "1 replica".to_owned() } else { format!("{replicas} replicas") }
}

/// Builds the drain timeout error, which lists the remaining replicas.
fn drain_timeout_error(client: &Client, host: &str) -> Result<Fault, Failure> {
    let query = ReplicasQuery { node: Some(host.to_owned()), ..Default::default() };
    let rows = client.call(ListReplicas { query })?;
    let left: Vec<&str> = rows.iter().map(|row| row.id.as_str()).collect();
    let message = format!("{host} is not empty yet; it stays cordoned and the drain continues");
    let fault = Fault::new(ErrorCode::DrainTimeout, message).with("host", host);
    Ok(fault
        .with("remaining", left.join(", "))
        .with("hint", "`jaco status` shows why; --force stops replicas that cannot move"))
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
    show(globals, &node, || format!("Labels of {}: {}\n", verb.host, pairs(&node.labels, ", ")));
    for replica in &node.constraint_violated {
        if verb.apply_now {
            let body = RestartRequest { target: replica.clone(), in_place: false };
            client.call(Restart { body })?;
            notice(globals, &format!("Moving {replica}, unless its data is on {}", verb.host));
        } else {
            let advice = "--apply-now moves it, unless its data is there";
            notice(globals, &format!("{replica} no longer fits {}; {advice}", verb.host));
        }
    }
    Ok(())
}
