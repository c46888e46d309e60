//! Reboots the members of a cluster, one after the other (ADR 0138).
//!
//! ```text
//! mark      the progress of a host, in labels of its node
//! cluster   the views of the cluster, and what it lacks to be whole    pure
//! plan      the refusals, the hosts, their order and the question      pure
//! step      the next step of one host                                  pure
//! machine   the commands on a host
//! turn      performs the steps of one host
//! wait      the waits
//! ```
//!
//! Each step follows from the cluster and the host's boot id, so a run completes an interrupted one.

mod cluster;
mod machine;
mod mark;
mod plan;
mod step;
#[cfg(test)]
mod tests;
mod turn;
mod wait;

pub(crate) use wait::await_return;

use super::Options;
use super::members::{self, Login, Member};
use super::system::System;
use crate::cluster_view::own_node;
use crate::connect::client::Client;
use crate::connect::server::Server;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{Table, eprint_line, notice};
use crate::release::Binary;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{ClusterView, NodeState};
use jaco_endpoints::{GetCluster, LabelNode};
use jaco_model::{ErrorCode, Fault, Millis, prose};
use machine::Machine;
use plan::Plan;
use serde::Serialize;
use turn::Turn;

const NAME_LOGINS: &str =
    "name each member's login with --server ssh://a,ssh://b, or name only the other nodes";

/// The hosts to reboot, and the limits.
#[derive(Debug, Default)]
pub(crate) struct Request {
    /// Empty for all members.
    pub(crate) nodes: Vec<String>,
    pub(crate) if_needed: bool,
    pub(crate) force: bool,
    pub(crate) dry_run: bool,
    /// The time for each step.
    pub(crate) limit: Millis,
}

/// The result of `cluster reboot`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Report {
    /// In the order of the reboots, and then those that were skipped.
    nodes: Vec<Row>,
    /// The sentences of the question.
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
struct Row {
    host: String,
    /// `rebooted`, `failed`, `pending` or `skipped`.
    state: String,
    /// The data groups that this run has switched over to their standbys.
    switched: Vec<String>,
    error: Option<String>,
}

impl Report {
    pub(crate) fn text(&self, globals: &Globals) -> String {
        Table::of(&self.nodes)
            .column("NODE", |node| &node.host)
            .column("STATE", |node| &node.state)
            .column("SWITCHED", |node| {
                if node.switched.is_empty() { "-".to_owned() } else { node.switched.join(",") }
            })
            .fit(globals.width())
    }
}

impl Row {
    fn new(host: &str, state: &str) -> Row {
        Row { host: host.to_owned(), state: state.to_owned(), switched: Vec::new(), error: None }
    }
}

/// Reboots the hosts, and stops at the first step that fails. Nothing changes until all checks have
/// passed. After that, a failure is returned with the results.
pub(crate) fn run(
    globals: &Globals,
    client: &Client,
    request: &Request,
) -> Result<(Report, Outcome), Failure> {
    let view = checked_cluster(globals, client, request)?;
    let names = names_to_log_in(client, &view, request)?;
    if names.is_empty() {
        notice(globals, "No host needs a reboot.");
        return Ok((Report::default(), Ok(())));
    }
    let options = Options::default();
    let login =
        Login { globals, options: &options, nodes: &names, choose: &installed, hint: NAME_LOGINS };
    let (members, _) = members::connect(client, &login)?;
    let machines = members.iter().map(Machine::inspect).collect::<Result<Vec<_>, _>>()?;
    let client = &client_through(globals, &members)?;
    let cluster = wait::fetch(client)?;
    let groups = wait::fetch_groups(client, &cluster)?;
    let hosts = Vec::from_iter(machines.iter().map(|machine| &machine.facts));
    let plan = Plan::new(&cluster, &groups, &hosts, request)?;
    announce(globals, &plan);

    let mut waiting = plan.order.clone();
    let mut report = Report { nodes: Vec::new(), warnings: plan.warnings.clone() };
    let mut outcome = Ok(());
    if request.dry_run {
        plan.warnings.iter().for_each(|warning| notice(globals, &format!("warning: {warning}")));
    } else {
        confirm(globals, &plan)?;
        store_marks(client, &plan)?;
        let turn = Turn { globals, client, request };
        outcome = take_turns(&turn, &machines, &mut waiting, &mut report);
    }
    report.nodes.extend(waiting.iter().map(|host| Row::new(host, "pending")));
    report.nodes.extend(plan.skipped.iter().map(|host| Row::new(host, "skipped")));
    Ok((report, outcome))
}

/// Returns the cluster once all its nodes are up. Only the host of an earlier run is waited for.
fn checked_cluster(
    globals: &Globals,
    client: &Client,
    request: &Request,
) -> Result<ClusterView, Failure> {
    let mut view = client.call(GetCluster {})?;
    if !view.initialized {
        let message = "the server is not in a cluster";
        return Err(Fault::new(ErrorCode::ClusterUninitialized, message).into());
    }
    members::wanted(&view, &request.nodes)?;
    let rebooting = mark::begun(&view).find(|node| node.state != NodeState::Ready);
    if let Some(host) = rebooting.map(|node| node.hostname.clone()) {
        await_return(globals, client, &host, request.limit)?;
        view = client.call(GetCluster {})?;
    }
    plan::refuse_missing_node(&view)?;
    plan::refuse_unfinished_host(&view, &request.nodes)?;
    Ok(view)
}

/// Returns the requested nodes. A command on a node needs no login there to refuse or to skip it.
fn names_to_log_in(
    client: &Client,
    view: &ClusterView,
    request: &Request,
) -> Result<Vec<String>, Fault> {
    let mut nodes = members::wanted(view, &request.nodes)?;
    if !client.is_remote()
        && let Some(own) = own_node(view, "")
        && nodes.contains(&own)
    {
        let is_wanted = !request.if_needed
            || mark::Mark::of(own).is_some()
            || jaco_kit::reboot_reason().is_some();
        if is_wanted {
            return Err(plan::runs_on_host(view, &own.hostname));
        }
        nodes.retain(|node| *node != own);
    }
    Ok(nodes.into_iter().map(|node| node.hostname.clone()).collect())
}

fn installed<'b>(host: &str, system: &System) -> Result<Option<&'b Binary>, Fault> {
    let hint = "drain the node, reboot its host yourself, and uncordon it";
    system.require_service(host).map_err(|fault| fault.with("hint", hint))?;
    Ok(None)
}

/// Returns a client that goes on through another member while its server reboots.
fn client_through(globals: &Globals, members: &[Member<'_>]) -> Result<Client, Failure> {
    let mut target = globals.target()?;
    // The further servers are no part of the context.
    target.context = None;
    for member in members {
        let server = Server::Ssh(member.host.destination().clone());
        if !target.servers.contains(&server) {
            target.servers.push(server);
        }
    }
    Client::new(&globals.with_target(target))
}

fn announce(globals: &Globals, plan: &Plan) {
    if plan.order.is_empty() {
        notice(globals, "No host needs a reboot.");
    } else if plan.is_repeat {
        notice(globals, &format!("An earlier run is unfinished. Left: {}", plan.order.join(", ")));
    } else {
        notice(globals, &format!("Order: {}", plan.order.join(", ")));
    }
}

/// Asks once, and only if the reboots have a cost.
fn confirm(globals: &Globals, plan: &Plan) -> Outcome {
    if plan.warnings.is_empty() {
        return Ok(());
    }
    if globals.yes {
        plan.warnings.iter().for_each(|warning| notice(globals, &format!("warning: {warning}")));
        return Ok(());
    }
    if !has_terminal() {
        let code = if plan.costs_majority { ErrorCode::WouldLoseQuorum } else { ErrorCode::Usage };
        let message = format!("{} Confirm with --yes.", plan.warnings.join(" "));
        return Err(Fault::new(code, message).into());
    }
    plan.warnings.iter().for_each(|warning| eprint_line(warning));
    require_yes(&format!("Reboot {}?", prose::list(&plan.order)))
        .inspect_err(|_| eprint_line("Nothing was changed."))
}

fn store_marks(client: &Client, plan: &Plan) -> Outcome {
    // From here on, Ctrl-C takes effect only in a wait, which says in which state it leaves the host.
    let caught = client.until_interrupted(async { Ok(()) });
    caught.unwrap_or_else(|| Err(crate::wait::canceled()))?;
    for (host, request) in &plan.label_requests {
        client.call(LabelNode { name: host.clone(), body: request.clone() })?;
    }
    Ok(())
}

/// Takes one host after the other out of `waiting`.
fn take_turns(
    turn: &Turn<'_>,
    machines: &[Machine<'_>],
    waiting: &mut Vec<String>,
    report: &mut Report,
) -> Outcome {
    while !waiting.is_empty() {
        // Leadership and data may have moved.
        let cluster = wait::fetch(turn.client)?;
        let host = plan::take_next(&cluster, waiting);
        let machine = machines.iter().find(|machine| machine.facts.name == host);
        let machine = machine.expect("the plan has only the hosts that it was given");
        let mut row = Row::new(&host, "rebooted");
        let outcome = turn.take(machine, &mut row.switched);
        if let Err(failure) = &outcome {
            "failed".clone_into(&mut row.state);
            row.error = failure.fault().map(|fault| fault.message.clone());
        }
        report.nodes.push(row);
        outcome?;
    }
    Ok(())
}
