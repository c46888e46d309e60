//! `jaco status`: the current state of deployments, replicas, routes and certificates.

use super::ps::{row_name, state_cell};
use crate::connect::client::Client;
use crate::connect::stream::read_items;
use crate::output::{
    Table, data_age, notice, one_line, paragraphs, print, screen, short_id, short_time, show,
    state, yaml,
};
use crate::wait::{self, failed_revision};
use crate::{Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    BackupRow, CertificateView, DeploymentRow, DeploymentState, Problem, ProblemCode, ProblemRow,
    ReplicaRow, RouteRow, StatusView, Warning, WrittenFileRow,
};
use jaco_endpoints::{GetStatus, StatusQuery};
use jaco_model::exit::Exit;
use jaco_model::view::ProblemKind;
use std::collections::BTreeMap;

/// show what runs, and what is wrong
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "status")]
pub(crate) struct Status {
    /// a deployment, service or replica (default: everything)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
    /// keep showing changes until you press Ctrl-C
    #[argh(switch, short = 'w')]
    watch: bool,
    /// also show stopped replicas
    #[argh(switch, short = 'a')]
    all: bool,
    /// ask the leader first, so that the very latest changes are included
    #[argh(switch)]
    consistent: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Status) -> Outcome {
    let Status { target, all, watch, consistent } = verb;
    let target = project::filter(globals, client, target.as_deref())?;
    let call = GetStatus { query: StatusQuery { target, all, watch, consistent } };
    if !watch {
        let mut view = client.call(call)?;
        // Fetching logs may wait for other nodes, so it is skipped for several deployments.
        if let [only] = view.deployments.as_mut_slice() {
            client.block_on(failed_revision::add_log_tail(client, &mut only.failure));
        }
        show(globals, &view, || text(globals, &view));
        for alarm in alarms(&view.certs) {
            notice(globals, &format!("warning: {alarm}"));
        }
        return Ok(());
    }
    if globals.redraws() {
        let render = |view: &StatusView| text(globals, view);
        return screen::watch(client, render, async |show| {
            read_items(globals, client, "status", call, |view, _| show(view)).await
        });
    }
    let mut first = true;
    let read = read_items(globals, client, "status", call, |view: StatusView, _| {
        snapshot(globals, &view, first);
        first = false;
    });
    client.until_interrupted(read).unwrap_or_else(|| Err(wait::canceled()))
}

/// Prints one update of `--watch`.
fn snapshot(globals: &Globals, view: &StatusView, first: bool) {
    match globals.output {
        Format::Json => show(globals, view, String::new),
        Format::Yaml => print(&format!("---\n{}", yaml(view))),
        Format::Table => {
            let line = if first { "" } else { "---\n" };
            print(&format!("{line}{}", text(globals, view)));
        }
    }
}

/// Renders each table under its title.
fn text(globals: &Globals, view: &StatusView) -> String {
    let mut text = paragraphs(globals, &stale_text(&view.warnings));
    text += &format!("Deployments:\n{}", deployments(globals, &view.deployments));
    text += &format!("\nReplicas:\n{}", replicas(globals, view));
    if !view.routes.is_empty() || globals.width().is_none() {
        text += &format!("\nRoutes:\n{}", routes(globals, view));
    }
    text += &paragraphs(globals, &maintenance(&view.routes));
    if !view.certs.is_empty() {
        text += &format!("\nCerts:\n{}", certs(globals, &view.certs));
    }
    if !view.schedules.is_empty() {
        text +=
            &format!("\nSchedules:\n{}", crate::verbs::jobs::cron::table(globals, &view.schedules));
    }
    text += &paragraphs(globals, &crate::verbs::follow::table::section(globals, &view.follows));
    text += &paragraphs(globals, &wait::moves::status::section(&view.deployments));
    text += &paragraphs(globals, &crate::output::standbys::section(&view.deployments));
    text += &paragraphs(globals, &super::survival::section(&view.deployments));
    let now = jaco_model::WallMs(crate::time::now());
    text += &paragraphs(globals, &crate::output::frequent_backups::section(&view.deployments, now));
    text += &paragraphs(globals, &crate::output::local_backups::section(&view.deployments));
    text += &paragraphs(globals, &problem_section("Diverged copies", &view.diverged_copies));
    text += &paragraphs(globals, &written_files(&view.written_files));
    text += &backups(globals, &view.backups);
    text += &paragraphs(globals, &problem_section("Backups of volumes", &view.backup_problems));
    text += &paragraphs(globals, &crate::output::overrides::section(&view.deployments));
    text += &paragraphs(globals, &other_problems(view));
    text += &paragraphs(globals, &reasons(globals, view));
    let failures: String =
        view.deployments.iter().map(|row| failed_revision::text(globals, &row.failure)).collect();
    if !failures.is_empty() {
        text += &format!("\nFailures:\n{failures}");
    }
    text
}

fn deployments(globals: &Globals, rows: &[DeploymentRow]) -> String {
    Table::of(rows)
        .column("DEPLOYMENT", |deployment| &deployment.name)
        .column("REVISION", |deployment| deployment.applied_revision)
        .optional("PREVIOUS", |deployment| deployment.previous_revision)
        .column("STATUS", |deployment| state(globals, &deployment.status))
        .column("DETAILS", |deployment| details_and_rollout(globals, deployment))
        .column("REPLICAS", |deployment| format!("{}/{}", deployment.running, deployment.wanted))
        .spare(&["PREVIOUS"])
        .whole("DETAILS")
        .fit(globals.width())
}

fn replicas(globals: &Globals, view: &StatusView) -> String {
    let reason_cell = |replica: &ReplicaRow| {
        let message = replica.message.as_deref();
        if globals.width().is_some() && message.is_some_and(|text| is_in_failures(view, text)) {
            return "see the failure below".to_owned();
        }
        reason(replica.code.as_deref(), message, &replica.details)
    };
    Table::of(&view.replicas)
        .column("REPLICA_ID", row_name(globals, &view.replicas, false))
        .column("STATE", |replica| state_cell(globals, replica))
        .column("HOST", |replica| &replica.host)
        .column("CONTAINER_ID", |replica| short_id(globals, &replica.container_id))
        .optional("LAST_HEALTH_AT", |replica| replica.last_health_at.as_ref())
        .column("REASON", reason_cell)
        .piped_only(&["LAST_HEALTH_AT"])
        .spare(&["CONTAINER_ID"])
        .fit(globals.width())
}

/// Returns true if `message` ends with the cause of a failed revision, which has its own section.
fn is_in_failures(view: &StatusView, message: &str) -> bool {
    let mut causes = view.deployments.iter().filter_map(|row| row.failure.get("message"));
    causes.any(|cause| message.ends_with(cause.as_str()))
}

fn routes(globals: &Globals, view: &StatusView) -> String {
    Table::of(&view.routes)
        .column("DOMAIN", |route| &route.domain)
        .column("PATH", |route| &route.path)
        .column("DEPLOYMENT", |route| &route.deployment)
        .column("SERVICE", |route| &route.service)
        .optional("PORT", |route| route.port)
        .column("TLS", |route| &route.tls)
        .column("READY", |route| ready_cell(route, &view.problems))
        .spare(&["PORT", "DEPLOYMENT"])
        .fit(globals.width())
}

/// All replicas of a route can get requests although its service is not well, as between two crashes.
fn ready_cell(route: &RouteRow, problems: &[ProblemRow]) -> String {
    let RouteRow { deployment, service, ready_replicas: ready, total_replicas: total, .. } = route;
    let subject = format!("{deployment}/{service}");
    let kinds = ProblemKind::OF_SERVICES.map(ProblemCode::from);
    match problems.iter().find(|row| row.subject == subject && kinds.contains(&row.kind)) {
        Some(problem) if ready == total => format!("{ready}/{total} ({})", problem.kind),
        _ => format!("{ready}/{total}"),
    }
}

fn maintenance(routes: &[RouteRow]) -> String {
    let line = |RouteRow { domain, path, deployment, .. }: &RouteRow| {
        format!("{deployment}: visitors of {domain}{path} get the maintenance page\n")
    };
    let lines: String = routes.iter().filter(|route| route.in_maintenance).map(line).collect();
    if lines.is_empty() { lines } else { format!("\nMaintenance:\n{lines}") }
}

/// Formats the warnings about defects, ports and a rekey, and those of a node without a leader.
pub(crate) fn stale_text(warnings: &[Warning]) -> String {
    let line = |warning: &Warning| match warning.condition().and(warning.detail("hint")) {
        Some(remedy) => format!("warning: {}; {remedy}\n", warning.message),
        None => format!("warning: {warning}; what it shows may be out of date\n"),
    };
    // The problem of a schedule is in its table.
    warnings.iter().filter(|warning| warning.schedule().is_none()).map(line).collect()
}

/// Lists the reason for the state of each deployment. A terminal gets only those that the replicas
/// do not show.
fn reasons(globals: &Globals, view: &StatusView) -> String {
    let is_shown = |message: &String| {
        globals.width().is_some()
            && view.replicas.iter().any(|replica| replica.message.as_ref() == Some(message))
    };
    let line = |row: &DeploymentRow| {
        let subject = row.details.get("replica").unwrap_or(&row.name);
        // A paused rollout is reported as a failed revision.
        let code = row.code.as_ref()?;
        let message = row.message.as_ref().filter(|message| !is_shown(message))?;
        (row.state != DeploymentState::Paused || row.failure.is_empty())
            .then(|| format!("{subject}: {code}: {}\n", one_line(message)))
    };
    let lines: String = view.deployments.iter().filter_map(line).collect();
    if lines.is_empty() { lines } else { format!("\nReasons:\n{lines}") }
}

/// Lists the files that keep replicas on their nodes.
fn written_files(rows: &[WrittenFileRow]) -> String {
    let line = |WrittenFileRow { deployment, path, host, volume, replicas }: &WrittenFileRow| {
        let consequence = if replicas.is_empty() {
            format!("no replica mounts it; `jaco volume rm {volume}` gives it up")
        } else {
            format!("keeps {} there", replicas.join(", "))
        };
        format!("{deployment}: {path} on {host}: {consequence}\n")
    };
    let title = if rows.is_empty() { "" } else { "\nWritten files:\n" };
    title.to_owned() + &rows.iter().map(line).collect::<String>()
}

fn backups(globals: &Globals, rows: &[BackupRow]) -> String {
    let table = Table::of(rows)
        .column("HOST", |backup| &backup.host)
        .column("SCHEDULE", |backup| &backup.schedule)
        .optional("LAST_SUCCESS", |backup| Some(data_age(globals, backup.last_success.as_ref()?)))
        .optional("ERROR", |backup| backup.error.as_ref());
    // Scripts may look for the short title.
    let title = if globals.width().is_some() { "Backups of the cluster" } else { "Backups" };
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{title}:\n{}", table.fit(globals.width()))
    }
}

fn problem_section(title: &str, problems: &[Problem]) -> String {
    let lines = problems.iter().map(|problem| {
        let hint = problem.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
        format!("{}: {}{hint}\n", problem.kind.as_str(), problem.summary)
    });
    let lines = String::from_iter(lines);
    if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
}

/// Lists the problems that have no section of their own.
fn other_problems(view: &StatusView) -> String {
    let shown = view.backup_problems.iter().chain(&view.diverged_copies);
    let shown = Vec::from_iter(shown.map(ProblemRow::from));
    let mut lines = String::new();
    for problem in &view.problems {
        if !shown.iter().any(|row| row.kind == problem.kind && row.subject == problem.subject) {
            lines += &format!("{}: {} ({})\n", problem.kind, problem.summary, problem.remedy());
        }
    }
    if lines.is_empty() { lines } else { format!("\nProblems:\n{lines}") }
}

fn certs(globals: &Globals, rows: &[CertificateView]) -> String {
    Table::of(rows)
        .column("DOMAIN", |cert| &cert.domain)
        .column("ENVIRONMENT", |cert| &cert.environment)
        .optional("NOT_AFTER", |cert| Some(short_time(globals, cert.not_after.as_ref()?)))
        .optional("LAST_RENEWAL_AT", |cert| {
            Some(short_time(globals, cert.last_renewal_at.as_ref()?))
        })
        .column("STATE", |cert| state(globals, &cert.state))
        .column("REASON", certificate_reason)
        .spare(&["LAST_RENEWAL_AT", "ENVIRONMENT"])
        .fit(globals.width())
}

/// Formats the REASON column: the covering wildcard, the last error and the next attempt.
fn certificate_reason(row: &CertificateView) -> String {
    let wildcard = row.served_by.as_ref().map(|wildcard| format!("served by {wildcard}"));
    let next = row.next_attempt_at.as_ref().map(|at| format!("; next attempt at {at}"));
    let error = row.last_error.as_ref().map(|error| error.clone() + &next.unwrap_or_default());
    [wildcard, error].into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Returns a warning for each certificate that needs attention.
pub(crate) fn alarms(certs: &[CertificateView]) -> impl Iterator<Item = String> {
    certs.iter().filter_map(|row| {
        let alarm = row.alarm.as_ref()?;
        Some(format!("certificate of {}: {alarm} (jaco why cert {})", row.domain, row.domain))
    })
}

fn details_and_rollout(globals: &Globals, row: &DeploymentRow) -> String {
    let mut facts = row.status_details.clone();
    // The message is in one of the sections below.
    if globals.width().is_some() {
        facts.remove("message");
    }
    let mut details = details(&facts);
    if let Some(rollout) = &row.rollout {
        let step = format!("rollout={}/{}", rollout.step, rollout.total);
        details = if details.is_empty() { step } else { format!("{details} {step}") };
    }
    details
}

/// Formats the bare reason first, then the other details as `key=value`.
fn details(details: &BTreeMap<String, String>) -> String {
    let reason = details.get("reason").cloned();
    let others = details.iter().filter(|(key, _)| *key != "reason");
    let others = others.map(|(key, value)| format!("{key}={value}"));
    reason.into_iter().chain(others).collect::<Vec<_>>().join(" ")
}

/// Formats `<code>`, `<code> (exit N)`, `<code>: <message>`, or a message that has no code.
pub(crate) fn reason(
    code: Option<&str>,
    message: Option<&str>,
    details: &BTreeMap<String, String>,
) -> String {
    let Some(code) = code else { return message.map(one_line).unwrap_or_default() };
    let plain_exit = if Exit::is_plain(details) { details.get("exit_code") } else { None };
    match (plain_exit, message) {
        (Some(exit), _) => format!("{code} (exit {exit})"),
        (None, Some(message)) if !message.is_empty() => format!("{code}: {}", one_line(message)),
        (None, _) => code.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_route_whose_replicas_all_run_names_the_problem_of_its_service() {
        let route = RouteRow {
            deployment: "shop".into(),
            service: "web".into(),
            ready_replicas: 1,
            total_replicas: 1,
            ..RouteRow::default()
        };
        let down = |subject: &str| ProblemRow {
            kind: ProblemCode::ServiceDown,
            subject: subject.to_owned(),
            deployment: None,
            summary: String::new(),
            hint: None,
            command: String::new(),
        };
        assert_eq!(ready_cell(&route, &[down("shop/db")]), "1/1");
        assert_eq!(ready_cell(&route, &[down("shop/web")]), "1/1 (service_down)");
    }

    fn view() -> StatusView {
        let shop = DeploymentRow {
            name: "shop".into(),
            applied_revision: 4,
            previous_revision: Some(3),
            status: "pending".into(),
            status_details: map(&[("missing", "node-2"), ("reason", "unschedulable")]),
            wanted: 2,
            running: 1,
            ..DeploymentRow::default()
        };
        let web = ReplicaRow {
            id: "shop-web-0".into(),
            state: "running".into(),
            host: "node-1".into(),
            container_id: "0123456789abcdef".into(),
            last_health_at: Some("2026-01-02T03:04:05Z".into()),
            ..ReplicaRow::default()
        };
        let job = ReplicaRow {
            id: "shop-job-0".into(),
            state: "failed".into(),
            host: "node-1".into(),
            code: Some("container_exited".into()),
            message: Some("it ended".into()),
            details: map(&[("exit_code", "3")]),
            ..ReplicaRow::default()
        };
        StatusView { deployments: vec![shop], replicas: vec![web, job], ..StatusView::default() }
    }

    #[test]
    fn tables_have_titles() {
        assert_eq!(
            text(&Globals::plain(), &view()),
            "\
Deployments:
DEPLOYMENT  REVISION  PREVIOUS  STATUS   DETAILS                       REPLICAS
shop        4         3         PENDING  unschedulable missing=node-2  1/2

Replicas:
REPLICA_ID  STATE    HOST    CONTAINER_ID      LAST_HEALTH_AT        REASON
shop-web-0  RUNNING  node-1  0123456789abcdef  2026-01-02T03:04:05Z  -
shop-job-0  FAILED   node-1  -                 -                     container_exited (exit 3)

Routes:
DOMAIN  PATH  DEPLOYMENT  SERVICE  PORT  TLS  READY
"
        );
    }

    #[test]
    fn an_exit_with_a_known_cause_shows_its_message() {
        let exited = |details: &[_]| reason(Some("container_exited"), Some("why"), &map(details));
        assert_eq!(exited(&[("exit_code", "139")]), "container_exited: why");
        assert_eq!(exited(&[("exit_code", "1"), ("oom_killed", "true")]), "container_exited: why");
        assert_eq!(reason(None, Some("a child was killed"), &map(&[])), "a child was killed");
    }

    #[test]
    fn certificates_have_a_table_when_there_are_any() {
        let row = CertificateView {
            domain: "shop.test".into(),
            environment: "custom".into(),
            state: "pending".into(),
            last_error: Some("no such host".into()),
            next_attempt_at: Some("2026-02-20T00:01:00Z".into()),
            alarm: Some("it expires in 3 days".into()),
            ..CertificateView::default()
        };
        let under = CertificateView {
            domain: "a.shop.test".into(),
            environment: "prod".into(),
            state: "active".into(),
            served_by: Some("*.shop.test".into()),
            ..CertificateView::default()
        };
        let view = StatusView { certs: vec![row, under], ..view() };
        let text = text(&Globals::plain(), &view);
        let wanted = "
Certs:
DOMAIN       ENVIRONMENT  NOT_AFTER  LAST_RENEWAL_AT  STATE    REASON
shop.test    custom       -          -                PENDING  no such host; next attempt at 2026-02-20T00:01:00Z
a.shop.test  prod         -          -                ACTIVE   served by *.shop.test
";
        assert!(text.ends_with(wanted), "{text}");
        let alarms: Vec<_> = alarms(&view.certs).collect();
        assert_eq!(
            alarms,
            ["certificate of shop.test: it expires in 3 days (jaco why cert shop.test)"]
        );
    }

    #[test]
    fn schedules_have_a_table_when_there_are_any() {
        let problem =
            Warning::new(jaco_model::ErrorCode::RunMissed, "late").with("schedule", "a/b");
        let (schedules, warnings) = (vec![Default::default()], vec![problem]);
        let text = text(&Globals::plain(), &StatusView { schedules, warnings, ..view() });
        assert!(text.starts_with("Deployments:") && text.contains("\nSchedules:\nSCHEDULE  "));
    }

    #[test]
    fn each_problem_is_shown_once_even_if_its_kind_is_unknown() {
        let problem = |kind: &str| serde_json::json!({ "kind": kind, "subject": "a", "summary": "bad", "command": "ask" });
        let kinds = ["follow_stuck", "backup_failed", "newer"];
        let mut view = view();
        view.problems = serde_json::from_value(kinds.map(problem).to_vec().into()).unwrap();
        view.backup_problems.push(serde_json::from_value(problem("backup_failed")).unwrap());
        let text = text(&Globals::plain(), &view);
        for kind in kinds {
            assert_eq!(text.matches(&format!("{kind}: bad")).count(), 1, "{text}");
        }
    }

    #[test]
    fn tables_without_rows_show_their_headings() {
        let text = text(&Globals::plain(), &StatusView::default());
        assert_eq!(text.lines().count(), 8, "{text}");
    }
}
