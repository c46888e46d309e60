//! `jaco plan`: previews an apply.

use super::apply::positions::place_in_files;
use super::apply::{for_cluster, questions, resolve_image};
use crate::build::{MissingImage, WhenMissing};
use crate::connect::client::Client;
use crate::output::{guards, local_backups, overrides, standbys, visitors, work};
use crate::output::{list, notice, show};
use crate::project::input_flags::with_input_flags;
use crate::project::manifest::{Checked, load_valid, warn_from_server};
use crate::project::upload;
use crate::verbs::observe::survival;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    ChangeView, PlanRequest, PlanView, PlannedEntry, PlannedProjectData, PreviewView,
    ReplicaAction, RouteAction, RouteChange, ScheduleView,
};
use jaco_model::{ErrorCode, Fault};

with_input_flags! {
    /// show what an apply would change, without changing it
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "plan")]
    pub(crate) struct Plan {
        /// a project directory, a compose file, a jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// when to look up which image a tag points to: always, never, or changed for the tags that
        /// you have edited (default: always)
        #[argh(option, arg_name = "WHEN", default = "String::from(\"always\")")]
        resolve_image: String,
        /// plan for an apply with this flag: always or missing
        #[argh(option, arg_name = "WHEN")]
        pull: Option<String>,
        /// plan as if this node were gone; may be repeated
        #[argh(option, arg_name = "NODE")]
        without_node: Vec<String>,
        /// exit with code 5 if something would change
        #[argh(switch)]
        exit_code: bool,
        /// exit with code 5 if downtime is expected or cannot be estimated
        #[argh(switch)]
        fail_if_downtime: bool,
        /// plan for `jaco apply --adopt-volumes`
        #[argh(switch)]
        adopt_volumes: bool,
        /// plan for `jaco apply --new-volumes`
        #[argh(switch)]
        new_volumes: bool,
        /// plan for `jaco apply --restore-from @local`
        #[argh(option, arg_name = "SOURCE")]
        restore_from: Option<String>,
        /// plan for `jaco apply --upgrade-data`
        #[argh(switch)]
        upgrade_data: bool,
    }
}

/// Exit code when the condition of `--exit-code` or `--fail-if-downtime` is met.
pub(crate) const EXIT_CHECK_FAILED: u8 = 5;

pub(crate) fn run(globals: &Globals, verb: Plan) -> Outcome {
    let volumes = upload::volume_choice([verb.adopt_volumes, verb.new_volumes, false])?;
    let checked = load_valid(globals, &verb.input_flags(globals, verb.path.as_ref()))?;
    let client = Client::new(globals)?;
    for node in &verb.without_node {
        notice(globals, &format!("This plan assumes that {node} is down."));
    }
    let resolve_image = resolve_image(&verb.resolve_image, verb.pull.as_deref())?;
    let body = PlanRequest {
        documents: upload::project(&client, &checked, volumes)?,
        without_nodes: verb.without_node,
        resolve_image: for_cluster(&client, resolve_image)?,
        upgrade_data: verb.upgrade_data,
        restore_from: verb.restore_from,
        ..PlanRequest::default()
    };
    let builds = Builds { images: Vec::new(), when_missing: WhenMissing::Build };
    let preview = print(globals, &client, &checked, body, builds)?;
    let plan = &preview.plan;
    if verb.exit_code && changes_something(plan) || verb.fail_if_downtime && risks_downtime(plan) {
        return Err(Failure::Silent(EXIT_CHECK_FAILED));
    }
    Ok(())
}

fn changes_something(plan: &PlanView) -> bool {
    plan.to_revision != plan.from_revision || !plan.started.is_empty() || changes_replicas(plan)
}

fn changes_replicas(plan: &PlanView) -> bool {
    plan.changes.iter().any(|change| change.action != ReplicaAction::Keep)
}

fn risks_downtime(plan: &PlanView) -> bool {
    plan.expected_downtime_seconds.is_none_or(|seconds| seconds > 0.0)
}

/// The builds that the previewed apply would run.
pub(crate) struct Builds {
    pub(crate) images: Vec<String>,
    pub(crate) when_missing: WhenMissing,
}

/// Requests a plan, prints it and returns it. It builds nothing, because a build moves local tags.
/// Fails after the printing if the revision is too large.
pub(crate) fn print(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    body: PlanRequest,
    mut builds: Builds,
) -> Result<PreviewView, Failure> {
    let mut preview = request(globals, client, checked, body, &mut builds)?;
    if !builds.images.is_empty() {
        preview.plan.warnings.push(unbuilt_warning(&builds.images));
    }
    print_notes(globals, checked, &preview);
    show(globals, &preview, || list("Would build", &builds.images) + &text(&preview));
    check_limits(&preview)?;
    Ok(preview)
}

/// Fails for files that exceed a limit, as for any that are invalid. Other objections leave a plan
/// its success: an answer, a flag or a change in the cluster settles them before the apply.
fn check_limits(preview: &PreviewView) -> Outcome {
    let code = ErrorCode::LimitExceeded;
    if preview.objections.iter().any(|objection| objection.code == code) {
        return Err(Failure::Silent(code.exit_code()));
    }
    Ok(())
}

fn unbuilt_warning(images: &[String]) -> Fault {
    let message = "a preview builds nothing, so it assumes that each build gives a new image";
    let fault = Fault::new(ErrorCode::ValidationFailed, message);
    fault.with("reason", "not_built").with("images", images.join(", "))
}

/// Returns the daemon's plan, with the questions that the client itself would ask before an apply.
/// Adds each missing image to `builds`.
fn request(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    mut body: PlanRequest,
    builds: &mut Builds,
) -> Result<PreviewView, Failure> {
    let mut preview = loop {
        let failure = match client.call(jaco_endpoints::Plan { body: body.clone() }) {
            Ok(preview) => break preview,
            Err(failure) => place_in_files(checked, failure),
        };
        match MissingImage::of(checked, &body.documents, &failure)? {
            Some(missing) => {
                let (assumed, image) = missing.assume(checked, builds.when_missing)?;
                assumed.add_to(&mut body.documents);
                builds.images.push(image);
            }
            None => upload::missing_path(client, checked, &mut body.documents, failure)?,
        }
    };
    if checked.is_strict {
        guards::check_strict(&preview.plan.warnings)?;
    }
    if globals.yes {
        drop_questions(&mut preview);
    } else {
        preview.objections.splice(0..0, questions::all(client, checked));
    }
    Ok(preview)
}

/// Removes the objections that `--yes` answers.
pub(crate) fn drop_questions(preview: &mut PreviewView) {
    preview.objections.retain(|objection| !is_question(objection));
}

fn is_question(objection: &Fault) -> bool {
    objection.confirmation().is_some()
}

/// Prints the warnings and the overrides of a plan, on standard error.
fn print_notes(globals: &Globals, checked: &Checked, preview: &PreviewView) {
    let plan = &preview.plan;
    warn_from_server(globals, checked, &plan.warnings);
    overrides::announce(globals, &plan.deployment, &plan.started, &plan.overrides);
}

pub(crate) fn text(preview: &PreviewView) -> String {
    let PreviewView { plan, objections, .. } = preview;
    list("Schedules", plan.schedules.iter().map(next_times))
        + &list("Routes", plan.routes.iter().map(route_line))
        + &preview.project_data.as_ref().map(project_data_line).unwrap_or_default()
        + &without_backup(&plan.without_backup)
        + &local_backup_lines(preview)
        + &list("Standbys", plan.promotions.iter().map(standbys::promotion_line))
        + &list("Entry", preview.entry.iter().map(entry_line))
        + &replica_changes(plan)
        + &visitors::preview(&preview.visitors)
        + &preview.survival.as_ref().map(survival::planned).unwrap_or_default()
        + &work::preview(&preview.work)
        + &objections.iter().map(objection_line).collect::<String>()
}

fn local_backup_lines(PreviewView { backup, left_out, .. }: &PreviewView) -> String {
    let mut lines = local_backups::announcement(backup.as_ref(), left_out);
    lines.extend(backup.iter().flat_map(local_backups::gaps));
    lines.into_iter().map(|line| line + "\n").collect()
}

fn project_data_line(data: &PlannedProjectData) -> String {
    let services =
        if data.services.is_empty() { "none yet".to_owned() } else { data.services.join(", ") };
    let standby = data.standby.iter().map(|failover| format!("standby: {failover}"));
    let backup = data.backup_target.iter().map(|target| format!("backup to {target}"));
    let keys = Vec::from_iter(standby.chain(backup)).join(", ");
    format!("Data of the project, on one node: {services} ({keys})\n")
}

fn entry_line(entry: &PlannedEntry) -> String {
    let sign = if entry.survives { "" } else { "! " };
    format!("{sign}{}", entry.message)
}

fn objection_line(objection: &Fault) -> String {
    let message = &objection.message;
    if is_question(objection) {
        return format!("Would ask first, or need --yes: {message}\n");
    }
    match objection.detail("hint") {
        Some(hint) => format!("Would be refused: {message} ({hint})\n"),
        None => format!("Would be refused: {message}\n"),
    }
}

/// Names the data groups without a target in one line.
fn without_backup(groups: &[Vec<String>]) -> String {
    if groups.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(groups.iter().map(|services| services.join("+"))).join(", ");
    format!("Data without a backup target: {names} (see x-jaco.backup)\n")
}

fn route_line(change: &RouteChange) -> String {
    let RouteChange { action, domain, path, guards, ends_maintenance } = change;
    let sign = match action {
        RouteAction::Add => '+',
        RouteAction::Remove => '-',
        RouteAction::Change | RouteAction::Other(_) => '~',
    };
    let outcome = match (ends_maintenance, guards.is_empty()) {
        (true, true) => "maintenance ends, and it is open to all visitors".to_owned(),
        (true, false) => format!("maintenance ends; {}", guards.join(", ")),
        (false, true) => "no access rule".to_owned(),
        (false, false) => guards.join(", "),
    };
    format!("{sign} {domain}{path}  {outcome}")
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
    let n_lost = plan.changes.iter().filter(|change| is_lost(change)).count();
    let lost = if n_lost == 0 { String::new() } else { format!(", {n_lost} unavailable") };
    if !changes_replicas(plan) && plan.unplaced.is_empty() && n_lost == 0 {
        return match plan.to_revision {
            same if same == plan.from_revision => "No changes\n".to_owned(),
            next => format!("No changes to replicas; other settings change in revision {next}\n"),
        };
    }
    let mut text = String::new();
    let mut service = "";
    for change in by_service(&plan.changes) {
        if change.service != service {
            service = &change.service;
            text.push_str(&format!("{service}:\n"));
        }
        text.push_str(&format!("  {}\n", line(change)));
    }
    for volume in &plan.volumes {
        match plan.volume_hosts.get(volume) {
            Some(hosts) => {
                text.extend(hosts.iter().map(|host| format!("+ volume {volume} on {host}\n")))
            }
            None => text.push_str(&format!("+ volume {volume}\n")),
        }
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
        if let Some(hint) = &replica.hint {
            text.push_str(&format!("    {hint}\n"));
        }
    }
    text.push_str(&format!(
        "Plan: {} to create, {} to recreate, {} to move, {} to remove, {} unchanged{lost}{}\n",
        count(ReplicaAction::Create),
        count(ReplicaAction::Recreate),
        count(ReplicaAction::Move),
        count(ReplicaAction::Remove),
        count(ReplicaAction::Keep) - n_lost,
        downtime(plan.expected_downtime_seconds),
    ));
    text
}

/// Puts the changes of each service together, in the order in which the services begin.
fn by_service(changes: &[ChangeView]) -> Vec<&ChangeView> {
    let mut sorted: Vec<&ChangeView> = changes.iter().collect();
    sorted.sort_by_key(|change| changes.iter().position(|first| first.service == change.service));
    sorted
}

/// Returns true if the replica stays on a node that the plan assumes to be down. No other replica
/// that is kept has a reason.
fn is_lost(change: &ChangeView) -> bool {
    change.action == ReplicaAction::Keep && !change.reasons.is_empty()
}

fn line(change: &ChangeView) -> String {
    if is_lost(change) {
        let host = change.host.as_deref().unwrap_or("its node");
        return format!("! {}  unavailable while {host} is down", change.replica);
    }
    let sign = match change.action {
        ReplicaAction::Create => '+',
        ReplicaAction::Recreate => '~',
        ReplicaAction::Move => '>',
        ReplicaAction::Remove => '-',
        ReplicaAction::Keep | ReplicaAction::Other(_) => '=',
    };
    let mut line = format!("{sign} {}  {}", change.replica, change.action);
    if let Some(host) = change.to_host.as_ref().or(change.host.as_ref()) {
        let preposition = if change.to_host.is_some() { "to" } else { "on" };
        line.push_str(&format!(" {preposition} {host}"));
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

/// Without a figure it says nothing of the length, which the sentence about visitors may estimate.
fn downtime(seconds: Option<f64>) -> String {
    match seconds {
        Some(seconds) => format!(", downtime {seconds:.0}s"),
        None => ", with downtime".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_would_not_survive_is_marked() {
        let shown = |survives| {
            let entry = Some(PlannedEntry { survives, message: "outcome".to_owned() });
            text(&PreviewView { entry, ..PreviewView::default() })
        };
        assert_eq!(shown(true), "Entry:\n  outcome\nNo changes\n");
        assert_eq!(shown(false), "Entry:\n  ! outcome\nNo changes\n");
    }

    #[test]
    fn a_downtime_without_a_figure_is_not_called_unknown() {
        let change = ChangeView { action: ReplicaAction::Recreate, ..ChangeView::default() };
        let shown = replica_changes(&PlanView { changes: vec![change], ..PlanView::default() });
        assert!(shown.contains("recreate  with downtime\n"), "{shown}");
        assert!(shown.ends_with("0 unchanged, with downtime\n"), "{shown}");
    }

    #[test]
    fn a_volume_on_several_nodes_takes_a_line_for_each() {
        let plan = PlanView {
            changes: vec![ChangeView { action: ReplicaAction::Create, ..ChangeView::default() }],
            volumes: vec!["db".to_owned(), "up".to_owned()],
            volume_hosts: [("up".to_owned(), vec!["a".to_owned(), "b".to_owned()])].into(),
            ..PlanView::default()
        };
        let shown = replica_changes(&plan);
        assert!(shown.contains("+ volume db\n+ volume up on a\n+ volume up on b\n"), "{shown}");
    }

    #[test]
    fn data_without_a_backup_takes_one_line() {
        let groups = vec![vec!["db".to_owned()], vec!["web".to_owned(), "worker".to_owned()]];
        let plan = PlanView { without_backup: groups, ..PlanView::default() };
        let line = "Data without a backup target: db, web+worker (see x-jaco.backup)";
        assert_eq!(
            text(&PreviewView { plan, ..PreviewView::default() }),
            format!("{line}\nNo changes\n")
        );
        assert_eq!(text(&PreviewView::default()), "No changes\n");
    }

    #[test]
    fn the_last_lines_say_what_would_stop_the_apply() {
        let fault = |message| Fault::new(ErrorCode::InUse, message).with("hint", "stop it");
        let objections = vec![fault("a writes"), fault("b writes").with("confirm", "share_data")];
        let mut preview = PreviewView { objections, ..PreviewView::default() };
        let refusal = "No changes\nWould be refused: a writes (stop it)\n";
        assert_eq!(text(&preview), format!("{refusal}Would ask first, or need --yes: b writes\n"));
        drop_questions(&mut preview);
        assert_eq!(text(&preview), refusal);
    }

    #[test]
    fn only_an_objection_that_nothing_settles_fails_the_plan() {
        let opposed = |code| PreviewView {
            objections: vec![Fault::new(code, "no")],
            ..PreviewView::default()
        };
        let too_large = check_limits(&opposed(ErrorCode::LimitExceeded));
        std::assert_matches!(too_large, Err(Failure::Silent(1)));
        check_limits(&opposed(ErrorCode::InUse)).unwrap();
    }

    #[test]
    fn a_new_revision_is_a_change_even_if_it_replaces_no_container() {
        let plan = |to_revision| PlanView { from_revision: 1, to_revision, ..PlanView::default() };
        assert!(changes_something(&plan(2)));
        assert!(!changes_something(&plan(1)));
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

    #[test]
    fn a_service_has_one_heading_and_a_move_names_its_destination() {
        let moved = |service: &str, index: u32| ChangeView {
            service: service.to_owned(),
            replica: format!("shop-{service}-{index}"),
            action: ReplicaAction::Move,
            host: Some("a".to_owned()),
            to_host: Some("b".to_owned()),
            ..ChangeView::default()
        };
        let changes = vec![moved("web", 0), moved("api", 0), moved("web", 1)];
        let shown = replica_changes(&PlanView { changes, ..PlanView::default() });
        assert!(shown.starts_with("web:\n  > shop-web-0  move to b"), "{shown}");
        assert_eq!(shown.matches("web:\n").count(), 1, "{shown}");
    }

    #[test]
    fn a_replica_that_is_lost_with_its_node_is_not_called_unchanged() {
        let lost = ChangeView {
            service: "db".to_owned(),
            replica: "shop-db-0".to_owned(),
            action: ReplicaAction::Keep,
            host: Some("a".to_owned()),
            reasons: vec!["lost with its node".to_owned()],
            ..ChangeView::default()
        };
        let shown = replica_changes(&PlanView { changes: vec![lost], ..PlanView::default() });
        assert!(shown.contains("  ! shop-db-0  unavailable while a is down\n"), "{shown}");
        assert!(shown.contains(" 0 unchanged, 1 unavailable,"), "{shown}");
    }
}
