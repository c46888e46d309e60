//! `jaco plan`: previews an apply.

use crate::client::Client;
use crate::input_flags::{InputFlags, with_input_flags};
use crate::manifest::{load_valid, warn_from_server};
use crate::output::{list, show};
use crate::upload;
use crate::verbs::apply::resolve_image;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ChangeView, PlanRequest, PlanView, RouteChange, ScheduleView};
use jaco_endpoints::view::{ReplicaAction, RouteAction, VolumeChoice};

with_input_flags! {
    /// show what an apply would do
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "plan")]
    pub(crate) struct Plan {
        /// directory, compose file, jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// resolve image tags to digests: always, changed or never (default: always)
        #[argh(option, default = "String::from(\"always\")")]
        resolve_image: String,
        /// plan as if this node were gone; repeatable
        #[argh(option)]
        without_node: Vec<String>,
        /// exit 5 when something would change
        #[argh(switch)]
        exit_code: bool,
        /// exit 5 when downtime is expected or cannot be estimated
        #[argh(switch)]
        fail_if_downtime: bool,
        /// plan as `apply --adopt-volumes` would act
        #[argh(switch)]
        adopt_volumes: bool,
        /// plan as `apply --new-volumes` would act
        #[argh(switch)]
        new_volumes: bool,
    }
}

/// Exit code when the condition of `--exit-code` or `--fail-if-downtime` is met.
pub(super) const EXIT_CHECK_FAILED: u8 = 5;

pub(crate) fn run(globals: &Globals, verb: Plan) -> Outcome {
    let volumes = upload::volume_choice([verb.adopt_volumes, verb.new_volumes, false])?;
    let plan = request_plan(
        globals,
        &verb.input_flags(globals, verb.path.as_ref()),
        &verb.resolve_image,
        volumes,
        verb.without_node,
    )?;
    show(globals, &plan, || text(&plan));
    let is_new = plan.to_revision != plan.from_revision;
    let changes = plan.changes.iter().any(|change| change.action != ReplicaAction::Keep)
        || (is_new && !plan.unplaced.is_empty());
    let downtime = plan.expected_downtime_seconds.is_none_or(|seconds| seconds > 0.0);
    let check_failed = (verb.exit_code && changes) || (verb.fail_if_downtime && downtime);
    if check_failed { Err(Failure::Silent(EXIT_CHECK_FAILED)) } else { Ok(()) }
}

/// Runs `apply --dry-run`.
pub(crate) fn preview(
    globals: &Globals,
    flags: &InputFlags,
    resolve: &str,
    volumes: Option<VolumeChoice>,
) -> Outcome {
    let plan = request_plan(globals, flags, resolve, volumes, Vec::new())?;
    show(globals, &plan, || text(&plan));
    Ok(())
}

fn request_plan(
    globals: &Globals,
    flags: &InputFlags,
    resolve: &str,
    volumes: Option<VolumeChoice>,
    without_nodes: Vec<String>,
) -> Result<PlanView, Failure> {
    let checked = load_valid(globals, flags)?;
    let client = Client::new(globals)?;
    let mut request = PlanRequest {
        documents: upload::project(&client, &checked, volumes)?,
        without_nodes,
        resolve_image: resolve_image(resolve)?,
    };
    let plan: PlanView = loop {
        match client.call(jaco_endpoints::Plan { body: request.clone() }) {
            Ok(plan) => break plan,
            Err(failure) => {
                upload::missing_path(&client, &checked, &mut request.documents, failure)?
            }
        }
    };
    if checked.is_strict {
        crate::guards::check_strict(&plan.warnings)?;
    }
    warn_from_server(globals, &checked.outcome.problems, &plan.warnings);
    crate::overrides::announce(globals, &plan.deployment, &plan.started, &plan.overrides);
    Ok(plan)
}

fn text(plan: &PlanView) -> String {
    list("Schedules", plan.schedules.iter().map(next_times))
        + &list("Routes", plan.routes.iter().map(route_line))
        + &without_backup(&plan.without_backup)
        + &replica_changes(plan)
}

/// Names the data groups without a backup in one line.
fn without_backup(groups: &[Vec<String>]) -> String {
    if groups.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(groups.iter().map(|services| services.join("+"))).join(", ");
    format!("Data without a backup: {names} (see x-jaco.backup)\n")
}

fn route_line(RouteChange { action, domain, path, guards }: &RouteChange) -> String {
    let sign = match action {
        RouteAction::Add => '+',
        RouteAction::Remove => '-',
        RouteAction::Change | RouteAction::Other(_) => '~',
    };
    let guards = if guards.is_empty() { "no guard".to_owned() } else { guards.join(", ") };
    format!("{sign} {domain}{path}  {guards}")
}

fn next_times(row: &ScheduleView) -> String {
    let ScheduleView { schedule, expression, timezone, next, .. } = row;
    let times = if row.paused { "paused".to_owned() } else { next.join(", ") };
    format!("{schedule} ({expression}, {timezone}): {times}")
}

/// Formats one line per replica, then the replicas that cannot be placed, then a summary.
fn replica_changes(plan: &PlanView) -> String {
    let count = |action: ReplicaAction| {
        plan.changes.iter().filter(|change| change.action == action).count()
    };
    let moving = plan.changes.iter().any(|change| change.action != ReplicaAction::Keep);
    if !moving && plan.unplaced.is_empty() {
        return match plan.to_revision {
            same if same == plan.from_revision => "No changes\n".to_owned(),
            next => format!("No changes to replicas; other settings change in revision {next}\n"),
        };
    }
    let mut text = String::new();
    let mut service = "";
    for change in &plan.changes {
        if change.service != service {
            service = &change.service;
            text.push_str(&format!("{service}:\n"));
        }
        text.push_str(&format!("  {}\n", line(change)));
    }
    for volume in &plan.volumes {
        text.push_str(&format!("+ volume {volume}\n"));
    }
    for path in &plan.uploads {
        text.push_str(&format!("^ upload {path} (mounted as a copy)\n"));
    }
    for replica in &plan.unplaced {
        text.push_str(&format!("! {} cannot be placed\n", replica.replica));
        if replica.nodes.is_empty() && !replica.message.is_empty() {
            text.push_str(&format!("    {}\n", replica.message));
        }
        for (node, reason) in &replica.nodes {
            text.push_str(&format!("    {node}: {reason}\n"));
        }
    }
    text.push_str(&format!(
        "Plan: {} to create, {} to recreate, {} to move, {} to remove, {} unchanged{}\n",
        count(ReplicaAction::Create),
        count(ReplicaAction::Recreate),
        count(ReplicaAction::Move),
        count(ReplicaAction::Remove),
        count(ReplicaAction::Keep),
        downtime(plan.expected_downtime_seconds),
    ));
    text
}

fn line(change: &ChangeView) -> String {
    let sign = match change.action {
        ReplicaAction::Create => '+',
        ReplicaAction::Recreate => '~',
        ReplicaAction::Move => '>',
        ReplicaAction::Remove => '-',
        ReplicaAction::Keep | ReplicaAction::Other(_) => '=',
    };
    let mut line = format!("{sign} {}  {}", change.replica, change.action);
    if let Some(host) = change.to_host.as_ref().or(change.host.as_ref()) {
        line.push_str(&format!(" on {host}"));
    }
    if let Some(order) = &change.order {
        line.push_str(&format!("  {order}"));
    }
    if !change.reasons.is_empty() {
        line.push_str(&format!("  {}", change.reasons.join(", ")));
    }
    if matches!(change.action, ReplicaAction::Recreate | ReplicaAction::Move) {
        line.push_str(&downtime(change.expected_downtime_seconds).replace(',', " "));
    }
    line
}

fn downtime(seconds: Option<f64>) -> String {
    match seconds {
        Some(seconds) => format!(", downtime {seconds:.0}s"),
        None => ", downtime unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_without_a_backup_takes_one_line() {
        let groups = vec![vec!["db".to_owned()], vec!["web".to_owned(), "worker".to_owned()]];
        let plan = PlanView { without_backup: groups, ..PlanView::default() };
        let line = "Data without a backup: db, web+worker (see x-jaco.backup)";
        assert_eq!(text(&plan), format!("{line}\nNo changes\n"));
        assert_eq!(text(&PlanView::default()), "No changes\n");
    }

    #[test]
    fn a_schedule_shows_its_next_times_unless_it_is_paused() {
        let mut row = ScheduleView {
            schedule: "shop/backup".into(),
            expression: "@daily".into(),
            timezone: "UTC".into(),
            next: vec!["one".into(), "two".into()],
            ..ScheduleView::default()
        };
        assert_eq!(next_times(&row), "shop/backup (@daily, UTC): one, two");
        row.paused = true;
        assert_eq!(next_times(&row), "shop/backup (@daily, UTC): paused");
    }
}
