//! `jaco ps`: lists replicas in one table.

use super::status::stale_text;
use crate::connect::client::Client;
use crate::output::{
    Table, Tone, coloured, eprint_line, notice, one_line, short_image, show, state,
};
use crate::time::{format_elapsed, now};
use crate::{Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ReplicaRow, ReplicaState};
use jaco_endpoints::{ListReplicas, ReplicasQuery};
use jaco_model::ErrorCode;
use jaco_model::exit::is_for_memory;
use std::collections::{BTreeMap, BTreeSet};

/// list the containers with their nodes and ports
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ps")]
pub(crate) struct Ps {
    /// deployments, services or replicas (default: everything)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// show only the replicas on this node
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// also show stopped replicas
    #[argh(switch, short = 'a')]
    all: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Ps) -> Outcome {
    let Ps { targets, node, all } = verb;
    let everything = targets.is_empty().then_some(None);
    let mut rows: Vec<ReplicaRow> = Vec::new();
    for given in targets.iter().map(|target| Some(target.as_str())).chain(everything) {
        let target = project::filter(globals, client, given)?;
        let query = ReplicasQuery { target, node: node.clone(), all, ..Default::default() };
        let mut found = client.call(ListReplicas { query })?;
        found.retain(|row| {
            !rows.iter().any(|listed| listed.id == row.id && listed.instance == row.instance)
        });
        rows.append(&mut found);
    }
    show(globals, &rows, || text(globals, &rows, all, now()));
    rows.iter().filter_map(memory_warning).for_each(|warning| eprint_line(&warning));
    if globals.output == Format::Table {
        reasons(&rows, all).iter().for_each(|reason| notice(globals, reason));
    }
    // The response is a list, so it has no place for warnings. The rows are useful without them.
    let cluster = client.recent_cluster().unwrap_or_default();
    stale_text(&cluster.warnings).lines().for_each(eprint_line);
    Ok(())
}

/// Names a kill for lack of memory, for which the table has no column.
fn memory_warning(row: &ReplicaRow) -> Option<String> {
    if !is_for_memory(&row.details) {
        return None;
    }
    Some(format!("warning: {}: {}", row.id, row.message.as_ref()?))
}

/// Returns a line for each reason why replicas do not run, for which the table has no column.
fn reasons(rows: &[ReplicaRow], all: bool) -> Vec<String> {
    let mut affected: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for row in rows.iter().filter(|row| is_held_up(row) && !is_for_memory(&row.details)) {
        let Some(message) = &row.message else { continue };
        let reason = if is_in_crash_loop(row) || is_restarting(row) {
            let lead = if is_in_crash_loop(row) { "crash loop" } else { "restarting" };
            let service = format!("{}/{}", row.deployment, row.service);
            format!("{lead}: {}; see `jaco logs {service}`", one_line(message))
        } else {
            one_line(message)
        };
        let name = if all && !row.instance.is_empty() { &row.instance } else { &row.id };
        affected.entry(reason).or_default().push(name);
    }
    affected.iter().map(|(reason, names)| format!("{}: {reason}", names.join(", "))).collect()
}

fn is_held_up(row: &ReplicaRow) -> bool {
    let is_settled = matches!(
        row.state,
        ReplicaState::Running | ReplicaState::Completed | ReplicaState::Stopped
    );
    (row.code.is_some() && !is_settled) || is_in_crash_loop(row)
}

fn is_in_crash_loop(row: &ReplicaRow) -> bool {
    row.crashes.as_ref().is_some_and(|crashes| crashes.is_loop)
}

/// Returns true if the process has exited, and is being started again.
fn is_restarting(row: &ReplicaRow) -> bool {
    matches!(row.state, ReplicaState::Pending | ReplicaState::Starting)
        && row.code.as_deref() == Some(ErrorCode::ContainerExited.as_str())
}

/// Formats the state. A terminal shows a restart as Docker does, and a run between two crashes in red.
pub(crate) fn state_cell(globals: &Globals, row: &ReplicaRow) -> String {
    if globals.width().is_some() && is_restarting(row) {
        return coloured(globals, "restarting", Tone::Bad);
    }
    if row.state == ReplicaState::Running && is_in_crash_loop(row) {
        return coloured(globals, "running", Tone::Bad);
    }
    state(globals, &row.state)
}

fn text(globals: &Globals, rows: &[ReplicaRow], all: bool, now: u64) -> String {
    if globals.imitates_docker && globals.quiet {
        let ids: BTreeSet<&str> = rows.iter().map(|row| row.id.as_str()).collect();
        return ids.iter().map(|id| format!("{id}\n")).collect();
    }
    let mut table = Table::of(rows)
        .column("REPLICA_ID", row_name(globals, rows, all))
        .column("SERVICE", |row| &row.service)
        .column("STATE", |row| state_cell(globals, row))
        .column("HOST", |row| &row.host)
        .column("IMAGE", |row| short_image(globals, &row.image))
        .column("UP", |row| up(row, now))
        .column("RESTARTS", |row| row.restart_count)
        .column("PORTS", |row| row.ports.join(", "))
        .spare(&["SERVICE"]);
    // A terminal has the instance in the first column.
    if globals.width().is_none() && has_equal_rows(rows) {
        table = table.column("INSTANCE", |row| &row.instance);
    }
    table.fit(globals.width())
}

/// Returns true if two instances of a replica have the same state on the same node.
fn has_equal_rows(rows: &[ReplicaRow]) -> bool {
    let keys = rows.iter().map(|row| (&row.id, row.state.as_str(), &row.host));
    BTreeSet::from_iter(keys).len() < rows.len()
}

/// Returns the first cell of a row: the replica's id, which is all that scripts get. A terminal
/// shows the instance with `all`, and if the replica has several rows.
pub(crate) fn row_name<'a>(
    globals: &Globals,
    rows: &'a [ReplicaRow],
    all: bool,
) -> impl Fn(&'a ReplicaRow) -> &'a str + use<'a> {
    let is_terminal = globals.width().is_some();
    move |row| {
        let is_repeated = || rows.iter().filter(|other| other.id == row.id).count() > 1;
        let shows_instance = is_terminal && !row.instance.is_empty() && (all || is_repeated());
        if shows_instance { &row.instance } else { &row.id }
    }
}

/// Formats the container's uptime, or an empty string if it is not running.
fn up(row: &ReplicaRow, now: u64) -> String {
    let runs = matches!(
        row.state,
        ReplicaState::Starting
            | ReplicaState::Running
            | ReplicaState::Degraded
            | ReplicaState::Updating
            | ReplicaState::Draining
    );
    match &row.started_at {
        Some(started_at) if runs => format_elapsed(started_at, now),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::CrashesView;

    #[test]
    fn a_replica_shows_how_long_it_runs() {
        let web = ReplicaRow {
            id: "shop-web-0".into(),
            service: "web".into(),
            state: "running".into(),
            host: "node-1".into(),
            image: "nginx:1.29".into(),
            started_at: Some("1970-01-01T00:00:00Z".into()),
            ports: vec!["8080->80/tcp".into(), "8443->443/tcp".into()],
            ..ReplicaRow::default()
        };
        let mut ended = web.clone();
        ended.id = "shop-web-1".into();
        ended.state = "failed".into();
        ended.ports.clear();
        assert_eq!(
            text(&Globals::plain(), &[web, ended], false, 300_000),
            "\
REPLICA_ID  SERVICE  STATE    HOST    IMAGE       UP  RESTARTS  PORTS
shop-web-0  web      RUNNING  node-1  nginx:1.29  5m  0         8080->80/tcp, 8443->443/tcp
shop-web-1  web      FAILED   node-1  nginx:1.29  -   0         -
"
        );
    }

    #[test]
    fn two_instances_that_are_lost_together_are_told_apart() {
        let lost = |generation: u8| ReplicaRow {
            id: "shop-web-0".into(),
            instance: format!("shop-web-0.g{generation}"),
            service: "web".into(),
            state: "lost".into(),
            host: "a".into(),
            image: "web".into(),
            ..ReplicaRow::default()
        };
        assert_eq!(
            text(&Globals::plain(), &[lost(1), lost(2)], false, 0),
            "\
REPLICA_ID  SERVICE  STATE  HOST  IMAGE  UP  RESTARTS  PORTS  INSTANCE
shop-web-0  web      LOST   a     web    -   0         -      shop-web-0.g1
shop-web-0  web      LOST   a     web    -   0         -      shop-web-0.g2
"
        );
    }

    #[test]
    fn a_crash_loop_is_named_once_for_its_replicas() {
        let crashing = |index: u8| ReplicaRow {
            id: format!("shop-web-{index}"),
            deployment: "shop".into(),
            service: "web".into(),
            state: ReplicaState::Pending,
            code: Some("container_exited".into()),
            message: Some("process ended with code 3".into()),
            crashes: Some(CrashesView { is_loop: true, ..CrashesView::default() }),
            ..ReplicaRow::default()
        };
        let running = ReplicaRow { state: ReplicaState::Running, ..crashing(1) };
        let recovered = ReplicaRow { state: ReplicaState::Running, crashes: None, ..crashing(2) };
        let wanted = "shop-web-0, shop-web-1: crash loop: process ended with code 3; see \
                      `jaco logs shop/web`";
        assert_eq!(reasons(&[crashing(0), running, recovered], false), [wanted]);
        let first_crash = ReplicaRow { crashes: None, ..crashing(0) };
        assert!(reasons(&[first_crash], false)[0].starts_with("shop-web-0: restarting: "));
    }
}
