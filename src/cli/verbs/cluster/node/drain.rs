//! `jaco node drain`: empties a node, and with `--with-data` first follows the moves of its data.

mod deadline;

use super::list::find;
use crate::connect::client::Client;
use crate::output::work::{self, Remaining};
use crate::output::{eprint_line, notice, show, visitors};
use crate::time::parse_duration_flag;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::moves::{self, Move, parse_max_downtime};
use crate::wait::operations::{self, Observation};
use crate::wait::{Pace, Waiter, canceled};
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use deadline::Deadline;
use jaco_endpoints::view::{
    DrainNodeRequest, DrainPlanView, ErrorBody, NodeCondition, NodeState, NodeView, OperationView,
};
use jaco_endpoints::{DrainNode, ListNodes, PlanDrain};
use jaco_model::{ErrorCode, Fault};
use tokio::time::Instant;

const PACE: Pace = Pace::every_ms(200);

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
    /// also move the services that have data on the node, with that data
    #[argh(switch)]
    with_data: bool,
    /// with --with-data, give up a move instead of keeping its services stopped for longer
    /// (default: 60s)
    #[argh(option, arg_name = "DURATION")]
    max_downtime: Option<String>,
    /// with --with-data, leave behind the changes that containers have made to uploaded files
    #[argh(switch)]
    discard_writes: bool,
    /// only check the drain, and print the data that would move
    #[argh(switch)]
    dry_run: bool,
    /// return as soon as the drain has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time, not counting the copying of data; 0 waits forever (default: 5m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"5m\")")]
    deadline: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Drain) -> Outcome {
    let limit = parse_duration_flag("--deadline", &verb.deadline)?;
    let body = request(verb)?;
    if verb.dry_run {
        return dry_run(globals, client, &verb.host, body);
    }
    let NodeView { work, mut moves, warnings, visitors, .. } =
        client.call_promptly(DrainNode { name: verb.host.clone(), body })?;
    warnings.iter().for_each(|warning| print_warning(globals, warning));
    work::announce(globals, &work);
    visitors::announce(globals, &visitors);
    let deadline = Deadline::new(limit, Instant::now());
    let mut wait = Wait { globals, client, verb, deadline };
    if verb.detach {
        moves.iter().for_each(|operation| notice(globals, &operations::headline(operation)));
    } else {
        wait.watch_moves(&mut moves)?;
    }
    let node = wait.await_empty_node()?;
    let host = &verb.host;
    let is_down = node.status == NodeState::Down;
    let done = if is_drained(&node) { "Drained" } else { "Draining" };
    let node = NodeView { work, moves, warnings, visitors, ..node };
    show(globals, &node, || format!("{done} node {host}\n"));
    if is_down {
        notice(
            globals,
            &format!("{host} is down; containers that still run there stop when it is back"),
        );
    }
    Ok(())
}

fn request(verb: &Drain) -> Result<DrainNodeRequest, Failure> {
    let Drain { force, with_data, discard_writes, .. } = *verb;
    let max_downtime_ms = parse_max_downtime(verb.max_downtime.as_deref())?;
    if !with_data && (max_downtime_ms.is_some() || discard_writes) {
        return Err(Failure::usage("--max-downtime and --discard-writes need --with-data"));
    }
    Ok(DrainNodeRequest { force, with_data, max_downtime_ms, discard_writes })
}

fn dry_run(globals: &Globals, client: &Client, host: &str, body: DrainNodeRequest) -> Outcome {
    let plan = client.call_promptly(PlanDrain { name: host.to_owned(), body })?;
    for warning in plan.moves.iter().flat_map(|planned| &planned.warnings).chain(&plan.warnings) {
        print_warning(globals, warning);
    }
    show(globals, &plan, || preview(&plan));
    Ok(())
}

fn preview(plan: &DrainPlanView) -> String {
    let moves = String::from_iter(plan.moves.iter().map(moves::preview));
    let effects = work::preview(&plan.work) + &visitors::preview(&plan.visitors);
    format!("{moves}{effects}Node {} can be drained\n", plan.host)
}

/// The wait for a drain that has begun.
struct Wait<'a> {
    globals: &'a Globals,
    client: &'a Client,
    verb: &'a Drain,
    deadline: Deadline,
}

impl Wait<'_> {
    /// Watches each move to its end, also after another has failed, as the cluster goes on too.
    fn watch_moves(&mut self, operations: &mut [OperationView]) -> Outcome {
        let mut faults = Vec::new();
        for operation in operations {
            notice(self.globals, &operations::headline(operation));
            let mut watched = Move::new(operation.clone());
            faults.extend(self.watch_move(&mut watched)?);
            *operation = watched.operation;
        }
        let Some(first) = faults.first().cloned() else { return Ok(()) };
        let errors = if faults.len() > 1 { faults } else { Vec::new() };
        Err(ErrorBody { error: first, errors }.into())
    }

    /// Returns the fault of the move, or of its services on the new node.
    fn watch_move(&mut self, watched: &mut Move) -> Result<Option<Fault>, Failure> {
        let Wait { globals, client, verb, deadline } = self;
        let check = |observation: Observation<'_>| {
            deadline.observe(observation, Instant::now());
            if deadline.has_passed(Instant::now()) {
                return Err(timeout_in_move(&verb.host, observation).into());
            }
            Ok(())
        };
        watched.await_end(globals, client, check).unwrap_or_else(|| Err(interrupted(verb)))?;
        deadline.resume(Instant::now());
        if let Some(fault) = watched.fault() {
            notice(globals, &format!("warning: {}", fault.message));
            return Ok(Some(fault.with("next", way_on(&verb.host))));
        }
        let started = watched.await_services(globals, client, deadline.left(Instant::now()));
        if globals.output == Format::Table {
            crate::print(&watched.result_of_drain());
        }
        match started {
            Ok(()) => Ok(None),
            Err(Failure::Fault(body)) if body.error.code != ErrorCode::WaitTimeout => {
                let host = &verb.host;
                notice(globals, &format!("the drain of {host} goes on; run it again to follow it"));
                Ok(Some(body.error))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Returns the node once it is drained, or at once with `--detach`.
    fn await_empty_node(&self) -> Result<NodeView, Failure> {
        let polled = self.client.until_interrupted(self.poll_node());
        let node = polled.unwrap_or_else(|| Err(interrupted(self.verb)))?;
        if self.verb.detach || is_drained(&node) {
            return Ok(node);
        }
        Err(drain_timeout_error(&node, self.verb.force).into())
    }

    /// Returns the last view of the node, which may be from the deadline. The response to the drain
    /// is from before its commit, so only a later look can find the node drained.
    async fn poll_node(&self) -> Result<NodeView, Failure> {
        let host = &self.verb.host;
        let mut remaining = Remaining::default();
        let mut waiter = Waiter::new(PACE, self.deadline.left(Instant::now()));
        loop {
            let is_late = waiter.is_late();
            match self.client.request(ListNodes {}).await {
                Ok(list) => {
                    waiter.end_outage();
                    let node = find(list.nodes, host)?;
                    if self.verb.detach || is_drained(&node) {
                        return Ok(node);
                    }
                    if !node.conditions.contains(&NodeCondition::Draining) {
                        return Err(ended_early(&node).into());
                    }
                    remaining.show(self.globals, &node);
                    work::check_unblocked(&node, "drain")?;
                    if is_late {
                        return Ok(node);
                    }
                }
                Err(failure) if is_late => return Err(failure),
                Err(failure) => waiter.outlast(failure)?,
            }
            waiter.pause().await;
        }
    }
}

/// Says how to go on after Ctrl-C.
fn interrupted(verb: &Drain) -> Failure {
    let host = &verb.host;
    eprint_line(&format!(
        "The drain continues. Run the command again to follow it, or end it with: jaco node \
         uncordon {host}"
    ));
    if verb.with_data {
        eprint_line("Each move goes on until you cancel it with: jaco move SERVICE --cancel");
    }
    canceled()
}

fn way_on(host: &str) -> String {
    format!("correct the cause and drain {host} again, or run `jaco node uncordon {host}`")
}

fn timeout_in_move(host: &str, observation: Observation<'_>) -> Fault {
    let mut message = format!("{host} is not empty yet; it stays cordoned and the drain continues");
    if let Observation::Operation(OperationView { group, phase, .. }) = observation {
        message += &format!(", and waits for the move of {group}, which is {phase}");
    }
    let hint = "run the command again to follow the drain; `jaco status` shows the move";
    Fault::new(ErrorCode::DrainTimeout, message).with_host(host).with("hint", hint)
}

fn is_drained(node: &NodeView) -> bool {
    node.conditions.contains(&NodeCondition::Drained)
}

/// `uncordon` ends a drain, and so does the failure of a move from the node, which leaves it cordoned.
fn ended_early(node: &NodeView) -> Fault {
    let host = &node.hostname;
    if node.schedulable {
        return Fault::new(ErrorCode::Conflict, format!("the drain of {host} was cancelled"))
            .with("operation", "uncordon");
    }
    let message = format!("the drain of {host} has ended before the node was empty");
    let fault = Fault::new(ErrorCode::Conflict, message).with("operation", "move");
    fault.with("hint", "`jaco status` shows the moves that have failed").with("next", way_on(host))
}

/// Builds the drain timeout error, which lists the remaining work.
fn drain_timeout_error(node: &NodeView, is_forced: bool) -> Fault {
    let host = &node.hostname;
    let message = format!("{host} is not empty yet; it stays cordoned and the drain continues");
    let hint = if is_forced {
        "`jaco status` shows why"
    } else {
        "`jaco status` shows why; --force ends runs, and stops replicas that cannot move"
    };
    let fault = Fault::new(ErrorCode::DrainTimeout, message).with_host(host).with("hint", hint);
    work::with_remaining(fault, node)
}
