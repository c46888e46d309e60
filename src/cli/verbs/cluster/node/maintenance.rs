//! Node maintenance: `jaco node cordon`, `uncordon` and `label`.

use crate::connect::client::Client;
use crate::output::work;
use crate::output::{notice, pairs, show};
use crate::verbs::deploy::apply::print_warning;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{LabelNodeRequest, NodeState, RestartRequest};
use jaco_endpoints::{CordonNode, LabelNode, Restart, UncordonNode};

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
    node.warnings.iter().for_each(|warning| print_warning(globals, warning));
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
    node.warnings.iter().for_each(|warning| print_warning(globals, warning));
    let labels = if node.labels.is_empty() { "none".to_owned() } else { pairs(&node.labels, ", ") };
    show(globals, &node, || format!("Labels of {}: {labels}\n", verb.host));
    for replica in &node.constraint_violated {
        if verb.apply_now {
            let body = RestartRequest { target: replica.clone(), in_place: false };
            let restarted = client.call(Restart { body })?;
            work::announce(globals, &restarted.work);
            for warning in &restarted.warnings {
                print_warning(globals, warning);
            }
            notice(
                globals,
                &format!(
                    "Moving {replica}, unless a named volume or its database keeps it on {}",
                    verb.host
                ),
            );
        } else {
            let advice = "unless a named volume or its database keeps it there, --apply-now or its \
                          next container moves it, without its anonymous volumes and host directories";
            notice(globals, &format!("{replica} no longer fits {}; {advice}", verb.host));
        }
    }
    Ok(())
}
