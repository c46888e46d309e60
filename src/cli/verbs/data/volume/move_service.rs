//! `jaco move`: moves the services that share data to another node, with that data.

mod several;

pub(super) use several::Moves;

use super::group::{Group, Subject, cancel_each};
use super::switch::require_terminal_or_yes;
use crate::connect::client::Client;
use crate::output::prompt::require_yes;
use crate::output::{eprint_line, notice, show};
use crate::output::{visitors, work};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::moves::{self, Move, parse_max_downtime};
use crate::wait::operations;
use crate::wait::progress::parse_timeout;
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{DataGroupView, MovePlanView, MoveRequest, OperationView, Warning};
use jaco_endpoints::{CancelMove, PlanMove};
use jaco_model::entity::MoveOptions;
use jaco_model::{ByteSize, ErrorCode, Fault, Millis, prose};

/// move a service to another node, with its data
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "move")]
pub(crate) struct MoveService {
    /// a service such as db or shop/db, with those that share its data, or a deployment such as
    /// shop/
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// the new node; without it, that of the standby, or else the one with the most free disk space
    #[argh(option, arg_name = "NODE")]
    to: Option<String>,
    /// if each replica has its own data, the number of the replica
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// give up instead of keeping the services stopped for longer (default: 60s)
    #[argh(option, arg_name = "DURATION")]
    max_downtime: Option<String>,
    /// leave behind the changes that containers have made to uploaded files
    #[argh(switch)]
    discard_writes: bool,
    /// only check the move, and print the size of the data
    #[argh(switch)]
    dry_run: bool,
    /// cancel the running move instead of starting one
    #[argh(switch)]
    cancel: bool,
    /// return as soon as the move has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// wait this long for each service to start on the new node; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &MoveService) -> Outcome {
    // `--dry-run --cancel` must not cancel anything. The other flags stay on a recalled line.
    if verb.cancel && verb.dry_run {
        return Err(Failure::usage("--cancel cannot be combined with --dry-run"));
    }
    match Subject::resolve(globals, client, &verb.service, verb.replica.as_deref())? {
        subject if verb.cancel => cancel_each(globals, subject, |group: Group| {
            let (name, body) = group.into_request();
            client.call(CancelMove { name, body })
        }),
        Subject::Service(group) if verb.dry_run => dry_run(globals, client, verb, &group),
        Subject::Service(group) => start_and_watch(globals, client, verb, &group),
        Subject::Deployment { name, groups } => move_all(globals, client, verb, &name, &groups),
    }
}

fn move_all(
    globals: &Globals,
    client: &Client,
    verb: &MoveService,
    name: &str,
    groups: &[DataGroupView],
) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let mut requests = Vec::new();
    for view in groups.iter().filter(|view| view.moves_with_deployment) {
        let group = Group::of(name, view);
        let request = request(verb, &group)?;
        requests.push((group, request));
    }
    if requests.is_empty() {
        return Err(nothing_to_move(name).into());
    }
    let moves = Moves::plan(globals, client, name, requests)?;
    if verb.dry_run {
        moves.preview(globals);
        return Ok(());
    }
    moves.run(globals, client, verb.detach, limit)
}

fn nothing_to_move(name: &str) -> Fault {
    let hint = "a service has data once it has started, and that of a global one stays on its node";
    Fault::new(ErrorCode::NotFound, format!("{name} has no data that could move"))
        .with("hint", hint)
}

fn dry_run(globals: &Globals, client: &Client, verb: &MoveService, group: &Group) -> Outcome {
    let plan = plan(globals, client, group, request(verb, group)?)?;
    show(globals, &plan, || preview(&plan));
    Ok(())
}

fn preview(plan: &MovePlanView) -> String {
    moves::preview(plan) + &work::preview(&plan.work) + &visitors::preview(&plan.visitors)
}

fn request(verb: &MoveService, group: &Group) -> Result<MoveRequest, Failure> {
    Ok(MoveRequest {
        service: group.service.clone(),
        replica: group.replica.clone(),
        to: verb.to.clone(),
        max_downtime_ms: parse_max_downtime(verb.max_downtime.as_deref())?,
        discard_writes: verb.discard_writes,
    })
}

/// Gets the plan, and prints its warnings.
fn plan(
    globals: &Globals,
    client: &Client,
    group: &Group,
    body: MoveRequest,
) -> Result<MovePlanView, Failure> {
    let plan = client.call_promptly(PlanMove { name: group.deployment.clone(), body })?;
    plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
    Ok(plan)
}

fn start_and_watch(
    globals: &Globals,
    client: &Client,
    verb: &MoveService,
    group: &Group,
) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let operation = start(globals, client, group, request(verb, group)?)?;
    watch_started(globals, client, group, operation, verb.detach, limit)
}

/// Announces a move that has started, and unless `detaches` waits for its end and its services.
pub(super) fn watch_started(
    globals: &Globals,
    client: &Client,
    group: &Group,
    operation: OperationView,
    detaches: bool,
    limit: Millis,
) -> Outcome {
    if operation.id == OperationView::NO_ID {
        show(globals, &operation, || moves::already_there(&operation.group, &operation.node));
        return Ok(());
    }
    if detaches {
        show(globals, &operation, || operations::headline(&operation) + "\n");
        if globals.output == Format::Table {
            notice(globals, &ways_on(group, &operation.node));
        }
        return Ok(());
    }
    notice(globals, &operations::headline(&operation));
    watch(globals, client, group, Move::new(operation), limit)
}

/// Asks unless `--yes` has answered. Then starts the move, or gets the one in progress.
pub(super) fn start(
    globals: &Globals,
    client: &Client,
    group: &Group,
    mut body: MoveRequest,
) -> Result<OperationView, Failure> {
    let mut printed = Vec::new();
    if !globals.yes {
        let plan = plan(globals, client, group, body.clone())?;
        confirm(globals, &plan, &body)?;
        // The free space may change during the question, but not the node that was shown.
        body.to = Some(plan.to);
        printed = plan.warnings;
    }
    send(globals, client, group, body, &printed)
}

/// Starts a move or gets the one in progress, and prints its warnings except those in `printed`.
fn send(
    globals: &Globals,
    client: &Client,
    group: &Group,
    body: MoveRequest,
    printed: &[Warning],
) -> Result<OperationView, Failure> {
    let name = group.deployment.clone();
    let starting = client.request_promptly(jaco_endpoints::MoveService { name, body });
    let Some(operation) = client.until_interrupted(starting).transpose()? else {
        eprint_line(&ways_after_unanswered_start(group));
        return Err(Failure::Silent(ErrorCode::Canceled.exit_code()));
    };
    let new = operation.warnings.iter().filter(|warning| !printed.contains(warning));
    new.for_each(|warning| print_warning(globals, warning));
    if let Some(moving) = &operation.moving
        && globals.yes
    {
        work::announce(globals, &moving.work);
        visitors::announce(globals, &operation.visitors);
    }
    Ok(operation)
}

/// Asks whether to start a move, if the request would start one.
fn confirm(globals: &Globals, plan: &MovePlanView, request: &MoveRequest) -> Outcome {
    if plan.in_progress.is_some() || plan.from == plan.to {
        return Ok(());
    }
    require_terminal_or_yes(globals, "move")?;
    work::warn_before_question(&plan.work);
    require_yes(&question(plan, request)).inspect_err(|_| eprint_line("Nothing was changed."))
}

fn question(plan: &MovePlanView, request: &MoveRequest) -> String {
    let MovePlanView { group, services, from, to, size, .. } = plan;
    let limit = request.max_downtime_ms.map_or(MoveOptions::MAX_DOWNTIME, Millis);
    let mut text = format!("Move {group} with {} of data from {from} to {to}?", ByteSize(*size));
    if !services.is_empty() {
        let services = prose::list(services);
        text += &format!(" After the copying, this stops {services} for up to {limit}.");
    }
    text += &visitors::in_question(&plan.visitors);
    format!("{text} The old copy stays on {from}.")
}

fn watch(
    globals: &Globals,
    client: &Client,
    group: &Group,
    mut watched: Move,
    limit: Millis,
) -> Outcome {
    let Some(outcome) = watched.await_end(globals, client, |_| Ok(())) else {
        eprint_line(&ways_after_interrupt(group, &watched.operation.node));
        return Err(Failure::Silent(ErrorCode::Canceled.exit_code()));
    };
    outcome?;
    if let Some(fault) = watched.fault() {
        if globals.output != Format::Table {
            show(globals, &watched.operation, String::new);
        }
        return Err(fault.into());
    }
    let started = watched.await_services(globals, client, limit);
    // The data has moved, also if a service then fails on the new node.
    show(globals, &watched.operation, || watched.result());
    started
}

fn ways_after_interrupt(group: &Group, node: &str) -> String {
    format!("The move continues.\n{}", ways_on(group, node))
}

/// The daemon may have accepted a request whose response the command has not waited for.
fn ways_after_unanswered_start(group: &Group) -> String {
    let command = move_command(group);
    format!("The move may have begun.\nTo see it: jaco status\nTo cancel it: {command} --cancel")
}

/// The command that follows names the node, so that it starts no other move once this one has ended.
fn ways_on(group: &Group, node: &str) -> String {
    let command = move_command(group);
    format!("To follow it: {command} --to {node}\nTo cancel it: {command} --cancel")
}

fn move_command(group: &Group) -> String {
    let replica = group.replica.as_ref().map(|replica| format!(" --replica {replica}"));
    format!("jaco move {}/{}{}", group.deployment, group.service, replica.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::VisitorsView;

    #[test]
    fn the_question_names_the_size_the_nodes_and_the_services_that_stop() {
        let plan = MovePlanView {
            group: "shop/db".into(),
            services: vec!["db".into(), "exporter".into()],
            from: "a".into(),
            to: "b".into(),
            size: 48_000_000,
            visitors: vec![VisitorsView { message: "Visitors wait.".into(), ..Default::default() }],
            ..MovePlanView::default()
        };
        assert_eq!(
            question(&plan, &MoveRequest::default()),
            "Move shop/db with 46 MiB of data from a to b? After the copying, this stops db and \
             exporter for up to 1m. Visitors wait. The old copy stays on a."
        );
    }

    #[test]
    fn an_interrupted_start_says_that_the_move_may_have_begun() {
        let group = Group { deployment: "shop".into(), service: "db".into(), replica: None };
        assert_eq!(
            ways_after_unanswered_start(&group),
            "The move may have begun.\nTo see it: jaco status\n\
             To cancel it: jaco move shop/db --cancel"
        );
    }

    #[test]
    fn an_interrupted_command_names_the_replica_and_the_new_node() {
        let replica = Some("0".to_owned());
        let group = Group { deployment: "shop".into(), service: "db".into(), replica };
        assert_eq!(
            ways_after_interrupt(&group, "b"),
            "The move continues.\nTo follow it: jaco move shop/db --replica 0 --to b\n\
             To cancel it: jaco move shop/db --replica 0 --cancel"
        );
    }
}
