//! Events: their place in snapshots and the state hash, their texts and times, and which are kept.

use crate::feature_level::raise_level;
use crate::fixture::{Harness, START, add, apply_command, place, report, schedule, service};
use jaco_fixtures as fixtures;
use jaco_model::command::{
    Command, DaemonEnd, DaemonRestart, IncidentChange, InstanceReport, NodeEvent, Step,
};
use jaco_model::entity::{InstanceState, NodeFacts, NodeStatus};
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit, unclean_stop};
use jaco_model::spec::Maintenance;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use jaco_state::State;

fn with_shop() -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level::NEWEST);
    harness.run(apply_command("shop", vec![service("web", 1)])).expect("the spec is valid");
    harness
}

#[test]
fn facts_cannot_replace_the_host_of_an_audit_event() {
    let mut harness = with_shop();
    let facts = [("host".to_owned(), "other".to_owned())].into();
    let sight = NodeEvent::IsolationUnavailable;
    harness.run(Command::Witness { node: "n1".into(), sight, facts }).unwrap();
    assert_eq!(harness.state.audit().last().unwrap().payload["host"], "alpha");
}

#[test]
fn events_are_in_the_snapshot_but_not_in_the_hash() {
    let state = with_shop().state;
    let mut sections = state.to_sections();
    assert!(!state.events.is_empty());
    assert_eq!(State::from_sections(&sections).unwrap().events, state.events);
    sections.retain(|section| section.name != "events");
    assert_eq!(State::from_sections(&sections).unwrap().hash(), state.hash());
}

#[test]
fn an_apply_says_that_it_begins_or_ends_a_maintenance() {
    let mut harness = with_shop();
    let page = Maintenance { status: 503, retry_after: Millis(0), body: None, allow: Vec::new() };
    for (maintenance, words) in [(Some(page), "begin maintenance"), (None, "end maintenance")] {
        let mut spec = fixtures::deployment("shop", &[service("web", 1)]);
        spec.routes = fixtures::routes_to_ports("web", &[80]).into();
        spec.routes[0].options.maintenance = maintenance;
        harness.run(fixtures::apply(spec)).unwrap();
        let applied = harness.state.events.values().rfind(|event| event.to == "applied");
        assert!(applied.unwrap().message.ends_with(words), "{applied:?}");
    }
}

#[test]
fn a_message_is_one_short_line() {
    let mut harness = with_shop();
    let fault = Fault::new(ErrorCode::Unhealthy, format!("\u{1b}[2J\n{}", "ü".repeat(999)));
    let explain = Step::Explain { replica: "shop-web-0".into(), waiting: Some(fault) };
    harness.run(schedule(vec![add("shop", "web", 0), explain])).unwrap();
    let message = &harness.state.events.get_max().unwrap().1.message;
    assert!(message.starts_with("waiting:  [2J ü") && message.ends_with("ü…"), "{message}");
    assert!(message.len() < 310, "{message}");
}

#[test]
fn an_unclean_stop_is_an_event_and_no_failure_of_the_instance() {
    let mut harness = with_shop();
    harness.run(schedule(vec![add("shop", "web", 0), place("shop-web-0", 1, "n1", 1)])).unwrap();
    let mut stopped = report("n1", &[("shop-web-0.g1", InstanceState::Stopped)], 0);
    let Command::Report { instances, .. } = &mut stopped else { panic!("not a report") };
    instances[0].fault = Some(unclean_stop(Fault::new(ErrorCode::HookFailed, "it hung")));
    harness.run(stopped).unwrap();

    let messages =
        Vec::from_iter(harness.state.events.values().map(|event| event.message.as_str()));
    assert!(messages.ends_with(&["unclean stop: it hung", "stopped"]), "{messages:?}");
    let ended = &harness.state.replicas.values().next().unwrap().past[0].status;
    assert_eq!(ended.fault, None);
    assert!(ended.history.iter().all(|step| step.fault.is_none()), "{ended:?}");
}

#[test]
fn a_condition_of_a_node_has_one_event_at_its_start_and_one_at_its_end() {
    let mut harness = with_shop();
    let known = harness.state.events.len();
    for conditions in [&["disk_pressure"][..], &["disk_pressure"], &[]] {
        let conditions = conditions.iter().map(|condition| (*condition).to_owned()).collect();
        let facts = Box::new(NodeFacts { conditions, ..harness.state.nodes["n1"].facts.clone() });
        let status = NodeStatus::Ready;
        harness.run(Command::ReportNode { node: "n1".into(), status, facts }).unwrap();
    }
    let messages = harness.state.events.values().skip(known).map(|event| event.message.as_str());
    assert_eq!(
        Vec::from_iter(messages),
        ["reports disk_pressure", "no longer reports disk_pressure"]
    );
}

const HOUR: u64 = 3_600_000;

fn with_running_web() -> Harness {
    let mut harness = with_shop();
    let steps = vec![add("shop", "web", 0), place("shop-web-0", 1, "n1", 1)];
    harness.run(schedule(steps)).expect("the steps are valid");
    report_web(&mut harness, InstanceState::Running, |_| {});
    harness
}

fn report_web(harness: &mut Harness, state: InstanceState, change: impl Fn(&mut InstanceReport)) {
    let mut command = report("n1", &[("shop-web-0.g1", state)], harness.clock);
    let Command::Report { instances, .. } = &mut command else { panic!("not a report") };
    change(&mut instances[0]);
    harness.run(command).expect("a report is never refused");
}

fn fatal_kill() -> Fault {
    let exit = Exit { code: 137, memory_kill: Some(MemoryKill::Fatal(MemoryLimit::Node)) };
    exit.fault(ErrorCode::ContainerExited, "process")
}

/// Returns the times of the events with this `to`, in milliseconds from the start.
fn times_of(harness: &Harness, to: &str) -> Vec<u64> {
    let events = harness.state.events.values().filter(|event| event.to == to);
    events.map(|event| event.ts.0 - START).collect()
}

#[test]
fn each_kill_for_memory_is_one_event_with_its_own_time() {
    use InstanceState::{Pending, Running};
    let mut harness = with_running_web();
    let killed_at = |at| {
        move |report: &mut InstanceReport| {
            report.memory_killed_at = Some(WallMs(START + at));
        }
    };
    // A child, which is reported late and twice.
    harness.clock = HOUR + 30_000;
    report_web(&mut harness, Running, killed_at(HOUR));
    report_web(&mut harness, Running, killed_at(HOUR));
    // The first process, whose exit follows in another report.
    harness.clock = 2 * HOUR;
    report_web(&mut harness, Running, killed_at(2 * HOUR));
    for at in [2 * HOUR + 1_000, 3 * HOUR] {
        // The second exit has happened while the daemon was away, so no kill is reported.
        harness.clock = at;
        report_web(&mut harness, Pending, |report| {
            killed_at(2 * HOUR)(report);
            report.fault = Some(fatal_kill());
        });
        report_web(&mut harness, Running, killed_at(2 * HOUR));
    }
    for state in [Pending, Running].repeat(10) {
        report_web(&mut harness, state, killed_at(2 * HOUR));
    }
    assert_eq!(times_of(&harness, "oom_killed"), [HOUR, 2 * HOUR, 3 * HOUR]);
}

fn open_alert(harness: &mut Harness, kind: ProblemKind, subject: &str, deployment: Option<&str>) {
    let problem = Problem {
        kind,
        subject: subject.to_owned(),
        deployment: deployment.map(str::to_owned),
        summary: "it is bad".to_owned(),
        hint: None,
        command: String::new(),
    };
    let open = IncidentChange::Open { problem, since: WallMs(START + 1_000), causes: Vec::new() };
    let changes = vec![open.clone(), open];
    harness.run(Command::ChangeIncidents { changes }).expect("the level has incidents");
}

#[test]
fn the_events_of_an_alert_have_the_times_of_its_problem() {
    let mut harness = with_shop();
    harness.clock = HOUR;
    open_alert(&mut harness, ProblemKind::DiskFull, "alpha", None);
    let id = harness.state.incidents.get_min().unwrap().0.clone();
    let at = WallMs(START + 91_000);
    let end = IncidentChange::End { id: id.clone(), at, summary: "over".to_owned() };
    let changes = vec![end.clone(), end, IncidentChange::Remove { id: id.clone() }];
    harness.run(Command::ChangeIncidents { changes }).unwrap();
    let events = harness.state.events.values();
    let events = events.filter(|event| event.incident.as_ref() == Some(&id));
    let events = events.map(|event| (event.ts.0 - START, event.message.as_str()));
    let expected =
        [(1_000, "disk_full began: it is bad"), (91_000, "disk_full ended after 1m30s: over")];
    assert_eq!(Vec::from_iter(events), expected);
}

#[test]
fn the_event_of_an_alert_names_its_subject() {
    use ProblemKind::{BackupFailed, CertificateExpiring, DiskFull, EntryDown, JobFailed};
    let mut harness = with_shop();
    for (kind, subject, deployment, service_host_domain) in [
        (DiskFull, "alpha", None, [None, Some("alpha"), None]),
        (EntryDown, "192.0.2.1", None, [None, None, None]),
        (JobFailed, "shop/web/nightly", Some("shop"), [Some("web"), None, None]),
        (BackupFailed, "shop/db@1", Some("shop"), [Some("db"), None, None]),
        (BackupFailed, "shop/@project", Some("shop"), [None, None, None]),
        (CertificateExpiring, "shop.test", Some("shop"), [None, None, Some("shop.test")]),
    ] {
        open_alert(&mut harness, kind, subject, deployment);
        let event = &harness.state.events.get_max().unwrap().1;
        let service = event.service.as_ref().map(|name| name.as_str());
        let host = event.host.as_ref().map(|name| name.as_str());
        assert_eq!([service, host, event.domain.as_deref()], service_host_domain, "{subject}");
        assert_eq!(event.deployment, deployment.map(Into::into));
    }
}

#[test]
fn a_restart_has_its_events_once_and_with_their_own_times() {
    let mut harness = with_shop();
    harness.clock = HOUR;
    let at = |ms| WallMs(START + ms);
    for (end, started_at) in [
        (DaemonEnd::Stopped { at: at(10) }, at(20)),
        (DaemonEnd::Unclean, at(30)),
        (DaemonEnd::DiskFull { since: at(40), until: at(50) }, at(60)),
    ] {
        let restart = DaemonRestart { end, started_at };
        for _ in 0..2 {
            harness.run(Command::ReportRestart { node: "n1".into(), restart }).unwrap();
        }
    }
    assert_eq!(times_of(&harness, "daemon_stopped"), [10]);
    assert_eq!(times_of(&harness, "daemon_failed"), [30]);
    assert_eq!(times_of(&harness, "disk_full"), [40]);
    assert_eq!(times_of(&harness, "daemon_started"), [20, 30, 60]);
}

/// Lets `web` exit and start again each minute.
fn crash_loop(harness: &mut Harness, n_exits: usize) {
    for _ in 0..n_exits {
        harness.clock += 58_000;
        let exit = Exit::with_code(1).fault(ErrorCode::ContainerExited, "process");
        report_web(harness, InstanceState::Pending, |report| report.fault = Some(exit.clone()));
        report_web(harness, InstanceState::Running, |_| {});
    }
}

#[test]
fn a_crash_loop_pushes_out_only_its_own_repetitions_and_expired_events() {
    let mut harness = with_running_web();
    harness.clock = 15 * 24 * HOUR;
    harness.run(apply_command("blog", vec![service("web", 1)])).unwrap();
    harness.run(apply_command("blog", vec![service("web", 2)])).unwrap();
    let restart = DaemonRestart { end: DaemonEnd::Unclean, started_at: WallMs(u64::MAX) };
    harness.run(Command::ReportRestart { node: "n1".into(), restart }).unwrap();
    let is_kill = |report: &mut InstanceReport| report.fault = Some(fatal_kill());
    report_web(&mut harness, InstanceState::Pending, is_kill);
    report_web(&mut harness, InstanceState::Running, |_| {});
    let night = harness.state.events.clone();

    crash_loop(&mut harness, 5_000);
    let events = &harness.state.events;
    assert!(events.len() <= 6_000, "{}", events.len());
    for (id, event) in &night {
        let is_expired = event.ts < WallMs(START + HOUR);
        assert_eq!(events.contains_key(id), !is_expired, "{event:?}");
    }
    // Each of the last commands has one event.
    let latest = events.keys().rev().take(State::EVENTS_KEPT).map(|id| id.index);
    assert!(latest.eq((0..=harness.state.applied_index).rev().take(State::EVENTS_KEPT)));
}
