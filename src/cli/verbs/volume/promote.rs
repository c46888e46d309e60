//! `jaco promote`: replaces the data of a service by one of its retired copies.

use super::group::Group;
use super::switch::{OldData, Switch, require_terminal_or_yes};
use crate::client::Client;
use crate::progress::parse_timeout;
use crate::reconnect::or_too_old;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::PlanPromotion;
use jaco_endpoints::view::{PromoteRequest, PromotionPlanView};

/// return a service to its data from before a restore or move
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "promote")]
pub(crate) struct Promote {
    /// a service such as db or shop/db; services that share its data are included
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// the number of the copy to return to, as `jaco volume ls` shows it
    #[argh(option, arg_name = "N")]
    copy: u32,
    /// if each replica has its own data, the number of the replica, or its node for a global
    /// service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// the node that has the copy, if several have one with this number
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// do not rerun the jobs, such as migrations, that have succeeded since the copy was replaced
    #[argh(switch)]
    skip_jobs: bool,
    /// return as soon as the switch to the copy has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// wait this long for each service and job to start on the copy; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Promote) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let Group { deployment, service, replica } =
        Group::parse(globals, &verb.service, verb.replica.as_deref())?;
    require_terminal_or_yes(globals, "promote")?;
    let Promote { copy, skip_jobs, detach, .. } = *verb;
    let request = PromoteRequest { service, replica, copy, node: verb.node.clone(), skip_jobs };
    let plan = client
        .call(PlanPromotion { name: deployment.clone(), body: request.clone() })
        .map_err(|failure| or_too_old(client, "promote a copy", failure))?;
    let PromotionPlanView { group, services, node, copies, data_as_of, restart, warnings } = &plan;
    let switch = Switch {
        deployment: &deployment,
        services,
        restart,
        old_data: OldData::Kept,
        detach,
        limit,
    };
    let question = format!(
        "Replace the data of {group} by {} on {node}, as of {data_as_of}?",
        copies.join(", ")
    );
    switch.confirm(globals, &question, warnings)?;
    let body = PromoteRequest { node: Some(node.clone()), ..request };
    let operation = client.call(jaco_endpoints::Promote { name: deployment.clone(), body })?;
    let result = format!("Promoted copy {copy} of {group} on {node}, as of {data_as_of}");
    switch.follow(globals, client, operation, &result)
}
