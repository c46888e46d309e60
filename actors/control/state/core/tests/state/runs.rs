//! The script commands for runs and schedules, and tests of their limits and their data.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness, START};
use crate::script::{Line, named};
use jaco_model::command::{
    Command, ExecReport, InstanceReport, NewRun, Reply, Rescue, RunChange, RunStep, Step,
};
use jaco_model::entity::{
    ImagePin, InstanceState, Lineage, LogOutline, Recovery, RecoveryKind, RunState, ScheduleKey,
    Slot, Trigger,
};
use jaco_model::spec::{
    Hook, JobSpec, RestartCondition, RunOptions, Schedule, ServiceMode, ServiceSpec,
};
use jaco_model::{ErrorCode, Fault, Revision, RunId, WallMs};
use jaco_queries::{Claim, Writer};
use jaco_reports::{schedule_problem, shown_run};
use jaco_state::State;
use jaco_state::ownership::DataUser;
use std::fmt::Write as _;

/// `job`, `history=N`, `schedule=<concurrency>`, `cron=<name>`, `exec=<name>`, `every=<minutes>`
pub(crate) fn set(service: &mut ServiceSpec, key: &str, value: &str) {
    match key {
        "job" => service.job = Some(JobSpec::default()),
        "history" => service.job.get_or_insert_default().history = value.parse().unwrap(),
        "schedule" => {
            service.schedules.push(Schedule { concurrency: named(value), ..schedule("") });
            service.mode = ServiceMode::Replicated { replicas: 0 };
            service.job.get_or_insert_default();
        }
        "cron" | "exec" => {
            let (command, in_replica) = (Some(vec![value.to_owned()]), key == "exec");
            service.schedules.push(Schedule { command, in_replica, ..schedule(value) });
        }
        "every" => service.schedules[0].expression = format!("@every {value}m"),
        other => panic!("unknown setting {other}"),
    }
}

fn schedule(name: &str) -> Schedule {
    Schedule { name: name.to_owned(), ..jaco_fixtures::every_minute() }
}

/// Parses the commands for the deployment `shop`. Times are seconds after the start.
///
/// - `job run <service> [<command>]`, `job cancel <run>`, `job stop|start <service>`
/// - `job now|pause|resume <service>[/<name>]`, `job record <service>[/<name>] <time>`
/// - `job place <run> <node>`, `job assign <run> <instance>`, `job abort <run> <code>`
/// - `job exec <run> [created=<id>] [exit=N]`, `job clock <time>`, `job rescue`
/// - `job container <instance> <state> [error=<code>] [started=<time>]`
pub(crate) fn command(state: &State, line: &Line<'_>) -> Command {
    let run = || RunId::from(line.word(2));
    let time = |i| WallMs(START + 1_000 * line.word(i).parse::<u64>().unwrap());
    let schedule = || {
        let (service, name) = line.word(2).split_once('/').unwrap_or((line.word(2), ""));
        ScheduleKey { deployment: "shop".into(), service: service.into(), name: name.to_owned() }
    };
    let services = || [line.word(2).into()].into();
    match line.word(1) {
        "run" => change(RunChange::Start(new_run(state, line.word(2), line.option("command")))),
        "cancel" => change(RunChange::Cancel { run: run() }),
        "stop" => Command::Stop { deployment: "shop".into(), services: services() },
        "start" => Command::Start { deployment: "shop".into(), services: services() },
        "now" => change(RunChange::RunSchedule { schedule: schedule() }),
        verb @ ("pause" | "resume") => {
            change(RunChange::Pause { schedules: vec![schedule()], paused: verb == "pause" })
        }
        "record" => {
            let start_by = WallMs(time(3).0 + 30_000);
            step(RunStep::Record { schedule: schedule(), time: time(3), start_by })
        }
        "place" => place(line.word(2), line.word(3)),
        "assign" => step(RunStep::Assign { run: run(), instance: fixture::instance(line.word(3)) }),
        "abort" => {
            step(RunStep::Abort { run: run(), cause: Fault::new(named(line.word(3)), "aborted") })
        }
        "exec" => {
            let exit_code = line.option("exit").map(|code| code.parse().unwrap());
            let created =
                line.option("created").map(|id| ExecReport::Created { exec_id: id.into() });
            let report = created.unwrap_or(ExecReport::Ended { exit_code, fault: None });
            Command::ReportExec { node: "n1".into(), run: run(), report }
        }
        "container" => report_container(state, line),
        "clock" => Command::SetClockBack { to: time(2) },
        "rescue" => rescue(),
        other => panic!("unknown verb {other}"),
    }
}

/// Builds the report of an instance on `n1` that has a container.
fn report_container(state: &State, line: &Line<'_>) -> Command {
    let id = fixture::instance(line.word(2));
    let at = state.cluster_time();
    let report = InstanceReport {
        container_id: Some(id.to_string()),
        fault: line.option("error").map(|code| Fault::new(named(code), "held up")),
        started_at: line.number("started").map(|seconds| WallMs(START + 1_000 * seconds)),
        ..jaco_fixtures::instance_report(id, named(line.word(3)), at)
    };
    Command::Report { node: "n1".into(), instances: vec![report], volumes: Vec::new() }
}

pub(crate) fn new_run(state: &State, service: &str, command: Option<&str>) -> NewRun {
    NewRun {
        deployment: "shop".into(),
        service: service.into(),
        revision: state.current(&"shop".into()).map_or(Revision(0), |record| record.number),
        image: None,
        options: RunOptions {
            command: command.map(|program| vec![program.into()]),
            ..RunOptions::default()
        },
        node: None,
        active_deadline: None,
    }
}

pub(crate) fn change(change: RunChange) -> Command {
    Command::ChangeRuns { change: Box::new(change) }
}

pub(crate) fn step(change: RunStep) -> Command {
    fixture::schedule(vec![Step::Run { change }])
}

pub(crate) fn place(run: &str, node: &str) -> Command {
    step(RunStep::Place { run: run.into(), node: node.into(), slot: Slot::Index(0) })
}

fn rescue() -> Command {
    let (lineage, kind) = (Lineage { epoch: 2, id: 7 }, RecoveryKind::Rescue);
    let recovery = Recovery { lineage, kind, from: LogOutline::default(), absent: [].into() };
    Command::Rescue(Box::new(Rescue {
        node: "n1".into(),
        raft_id: 9,
        recovery,
        reachable: [].into(),
    }))
}

/// Formats one line for each run and each schedule.
pub(crate) fn summary(state: &State) -> String {
    let seconds = |time: &WallMs| (time.0 - START) / 1_000;
    let mut runs = Vec::from_iter(state.runs.values());
    runs.sort_by_key(|run| run.number);
    let mut text = String::new();
    for run in runs {
        let (shown, fault) = shown_run(state, run);
        write!(text, "{} r{} {}", run.id, run.revision, shown.as_str()).unwrap();
        if let Trigger::Schedule { time: Some(time), .. } = &run.trigger {
            write!(text, " for {}", seconds(time)).unwrap();
        }
        if let Some(instance) = run.instance.as_ref().and_then(|id| state.instances.get(id)) {
            write!(text, " in {} ({:?})", instance.id, instance.desired).unwrap();
        }
        writeln!(text, "{}", fault.map(|fault| format!(": {fault}")).unwrap_or_default()).unwrap();
    }
    for (key, record) in &state.schedules {
        let early = Vec::from_iter(
            record.started.iter().filter(|time| **time > record.done_until).map(seconds),
        );
        let paused = if record.paused { " paused" } else { "" };
        let problem = schedule_problem(state, key).map(|fault| format!(": {}", fault.message));
        let (done, problem) = (seconds(&record.done_until), problem.unwrap_or_default());
        writeln!(text, "{key}{paused} done until {done} and {early:?}{problem}").unwrap();
    }
    if text.is_empty() { "no runs\n".to_owned() } else { text }
}

/// Returns a cluster in which `db` and the disabled `tool` write to one directory.
fn database() -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, 6);
    let [db, tool] = ["db", "tool"].map(|name| {
        let mut service = fixture::service(name, 1);
        service.container.mounts.push(jaco_fixtures::bind("/srv/pg"));
        service
    });
    let mut request = fixture::apply_request("shop", vec![db]);
    request.spec.disabled.insert(tool.name.clone(), tool);
    harness.run(Command::Apply(Box::new(request))).unwrap();
    harness
}

pub(crate) fn place_replica(harness: &mut Harness) {
    let steps = vec![fixture::add("shop", "db", 0), fixture::place("shop-db-0", 1, "n1", 1)];
    harness.run(fixture::schedule(steps)).unwrap();
}

/// Starts and places a run, and returns its instance.
fn start(harness: &mut Harness, new: NewRun) -> String {
    let Ok(Reply::Run { run }) = harness.run(change(RunChange::Start(new))) else {
        panic!("no run")
    };
    harness.run(place(run.as_str(), "n1")).unwrap();
    format!("{run}.g1")
}

/// Returns the container for which an instance waits on its node.
fn blocker(state: &State, id: &str) -> Option<String> {
    let instance = &state.instances[&fixture::instance(id)];
    let writers =
        Vec::from_iter(state.instances.values().filter_map(|instance| Writer::of(state, instance)));
    let (user, container) = (DataUser::of(state, instance)?, &Writer::of(state, instance)?);
    let claim =
        Claim { state, node: &instance.node, user, current: user.current(state), container };
    claim.blocker(&writers).map(|fault| fault.detail("by").unwrap().to_owned())
}

#[test]
fn runs_with_a_command_and_of_disabled_services_share_the_data_of_a_replica() {
    let mut harness = database();
    place_replica(&mut harness);
    let dump = new_run(&harness.state, "db", Some("pg_dump"));
    let tool = new_run(&harness.state, "tool", None);
    let refused = harness.run(change(RunChange::Start(tool.clone()))).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ValidationFailed, "it has no image: {refused}");
    let tool = NewRun { image: Some(ImagePin::registry("tool:1", "sha256:t")), ..tool };
    for id in [start(&mut harness, dump), start(&mut harness, tool), "shop-db-0.g1".to_owned()] {
        assert_eq!(blocker(&harness.state, &id), None, "{id}");
    }
    assert_eq!(harness.state.image_users("sha256:t").len(), 1);
}

#[test]
fn a_replica_waits_for_a_run_of_its_own_command() {
    let mut harness = database();
    let new = new_run(&harness.state, "db", None);
    let run = start(&mut harness, new);
    place_replica(&mut harness);
    assert_eq!(blocker(&harness.state, "shop-db-0.g1"), Some(run.clone()));
    assert_eq!(blocker(&harness.state, &run), None);
    harness.run(fixture::report("n1", &[(&run, InstanceState::Completed)], 0)).unwrap();
    assert_eq!(blocker(&harness.state, "shop-db-0.g1"), None);
}

#[test]
fn a_run_has_no_slot_address_and_its_environment_stays_in_its_instance() {
    let mut harness = database();
    place_replica(&mut harness);
    let mut new = new_run(&harness.state, "db", Some("psql"));
    new.options.environment.insert("PASSWORD".into(), "hunter2".into());
    let run = start(&mut harness, new);
    let state = &harness.state;
    let [replica, run] = ["shop-db-0.g1", &run].map(|id| &state.instances[&fixture::instance(id)]);
    let scope = &state.scopes_of(run)[0];
    assert!(
        state.slot_address(replica, scope).is_some() && state.slot_address(run, scope).is_none()
    );
    let sections = state.to_sections().into_iter();
    let with_secret =
        sections.filter(|section| String::from_utf8_lossy(&section.bytes).contains("hunter2"));
    assert_eq!(Vec::from_iter(with_secret.map(|section| section.name)), ["instances"]);
}

#[test]
fn a_run_that_has_or_may_have_started_is_not_missed() {
    let mut harness = database();
    let new = new_run(&harness.state, "db", Some("psql"));
    let id = start(&mut harness, new);
    let run = RunId::from("shop-db.run1");
    let report = |state, fault, started_at| {
        let report = InstanceReport {
            container_id: Some("c".into()),
            fault,
            started_at,
            ..jaco_fixtures::instance_report(fixture::instance(&id), state, WallMs(START))
        };
        Command::Report { node: "n1".into(), instances: vec![report], volumes: Vec::new() }
    };
    let cause = Fault::new(ErrorCode::RunMissed, "late");
    let abort = step(RunStep::Abort { run: run.clone(), cause: cause.clone() });
    harness.clock += 700_000;
    harness.run(report(InstanceState::Starting, None, None)).unwrap();
    harness.run(abort.clone()).unwrap();
    assert_eq!(harness.state.runs[&run].fault, None);

    let held_up = Fault::new(ErrorCode::DockerError, "no answer");
    harness.run(report(InstanceState::Starting, Some(held_up), None)).unwrap();
    harness.run(abort).unwrap();
    assert_eq!(harness.state.runs[&run].fault, Some(cause));

    harness.run(report(InstanceState::Stopped, None, Some(WallMs(START)))).unwrap();
    let text = summary(&harness.state);
    assert!(text.contains(" failed: ") && text.contains("had already started"), "{text}");
}

#[test]
fn a_command_that_dies_with_its_replica_says_so() {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, 6);
    let mut db = fixture::service("db", 1);
    set(&mut db, "exec", "tidy");
    harness.run(fixture::apply_command("shop", vec![db])).unwrap();
    place_replica(&mut harness);
    let (run, instance) = (RunId::from("shop-db.run1"), fixture::instance("shop-db-0.g1"));
    let schedule =
        ScheduleKey { deployment: "shop".into(), service: "db".into(), name: "tidy".into() };
    let report = ExecReport::Ended { exit_code: Some(137), fault: None };
    for command in [
        fixture::report("n1", &[("shop-db-0.g1", InstanceState::Running)], 0),
        change(RunChange::RunSchedule { schedule }),
        step(RunStep::Assign { run: run.clone(), instance: instance.clone() }),
        fixture::schedule(vec![Step::Retire { instance }]),
        Command::ReportExec { node: "n1".into(), run, report },
    ] {
        harness.run(command).unwrap();
    }
    let text = summary(&harness.state);
    assert!(text.contains("exited with code 137; its replica was replaced or stopped"), "{text}");
}

#[test]
fn active_runs_and_the_history_of_removed_services_are_bounded() {
    let mut harness = database();
    let new = change(RunChange::Start(new_run(&harness.state, "db", Some("psql"))));
    for _ in 0..100 {
        harness.run(new.clone()).unwrap();
    }
    assert_eq!(harness.run(new).unwrap_err().code, ErrorCode::RunSkipped);

    let mut harness = database();
    for name in ["a", "b", "c", "d", "e", "f", "g"] {
        harness.run(fixture::apply_command("shop", vec![fixture::service(name, 1)])).unwrap();
        for _ in 0..20 {
            let new = change(RunChange::Start(new_run(&harness.state, name, None)));
            let Ok(Reply::Run { run }) = harness.run(new) else { panic!("no run") };
            harness.run(change(RunChange::Cancel { run })).unwrap();
        }
    }
    assert_eq!(harness.state.runs.len(), 100 + 20);
    assert!(
        harness.state.runs.values().all(|run| run.state == RunState::Failed && run.number > 20)
    );
}

#[test]
fn another_program_gets_one_attempt_and_no_hooks() {
    let mut service = fixture::service("backup", 0);
    set(&mut service, "schedule", "forbid");
    service.container.pre_stop.push(Hook {
        command: [].into(),
        user: None,
        privileged: false,
        working_dir: None,
        environment: [].into(),
    });
    let own = service.for_run(&RunOptions::default());
    assert_eq!((own.restart.condition, own.container.pre_stop.len()), (RestartCondition::Any, 1));
    let other =
        service.for_run(&RunOptions { entrypoint: Some(vec!["sh".into()]), ..Default::default() });
    assert_eq!(
        (other.restart.condition, other.container.pre_stop.len()),
        (RestartCondition::None, 0)
    );
}
