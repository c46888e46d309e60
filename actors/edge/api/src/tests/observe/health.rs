//! All views agree on the health of a service, in generated states.

use crate::tests::Server;
use jaco_endpoints::view::{
    DeploymentState, Problem, ProblemKind, ProblemRow, Progress, WaitFor, WhyQuestion,
};
use jaco_endpoints::{
    GetOverview, GetStatus, ListDeployments, OverviewQuery, StatusQuery, Wait, WaitQuery, Why,
};
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, IncidentChange, InstanceReport, Step};
use jaco_model::entity::{Desired, InstanceState, Node, NodeStatus};
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit};
use jaco_model::{ErrorCode, Fault, InstanceId, Millis};
use std::collections::BTreeSet;
use std::sync::Arc;

const SEEDS: u8 = 24;
const EVENTS: usize = 40;
/// The views are read after this many events.
const LOOK_EVERY: usize = 4;

#[actix_web::test]
async fn a_firing_alert_is_a_problem_everywhere_and_no_view_calls_its_service_well() {
    let mut seen = BTreeSet::new();
    for seed in 0..SEEDS {
        let replicas = seed % 2 + 1;
        let server = running_shop(replicas).await;
        let confined = server.with_token("deploy:shop");
        let mut random = [[0; 2]; EVENTS];
        blake3::Hasher::new().update(&[seed]).finalize_xof().fill(random.as_flattened_mut());
        for (count, events) in random.chunks(LOOK_EVERY).enumerate() {
            for &[kind, subject] in events {
                happen(&server, kind, subject % replicas);
            }
            let caller = if count % 2 == 0 { &server } else { &confined };
            check_views(caller, &format!("seed {seed}, look {count}"), &mut seen).await;
        }
    }
    let cases = ["a loop that runs", "an alert that outlasts its problem", "well"];
    assert_eq!(Vec::from_iter(seen), cases, "the generated states lack a case");
}

#[actix_web::test]
async fn a_wait_for_health_goes_on_until_a_crash_loop_is_over() {
    let server = running_shop(1).await;
    for _ in 0..3 {
        pass(&server, Millis::secs(40));
        crash_and_restart(&server, 0);
    }
    assert_eq!(error_of_wait(&server, WaitFor::Running).await, None);
    let error = error_of_wait(&server, WaitFor::Healthy).await.unwrap();
    assert_eq!(error.code, ErrorCode::WaitTimeout);
    assert!(error.message.starts_with("shop-web-0 has crashed 3 times"), "{error}");

    pass(&server, Millis::secs(180));
    assert_eq!(error_of_wait(&server, WaitFor::Healthy).await, None);
}

async fn error_of_wait(server: &Server, goal: WaitFor) -> Option<Fault> {
    let query = WaitQuery { goal, timeout_ms: 1, ..WaitQuery::default() };
    let mut lines = server.lines(Wait { name: "shop".into(), query }).await;
    loop {
        match lines.next().await.unwrap() {
            Progress::Reached { .. } => return None,
            Progress::Ended { error, .. } => return Some(error),
            _ => {}
        }
    }
}

async fn check_views(caller: &Server, at: &str, seen: &mut BTreeSet<&str>) {
    let state = caller.daemon.state();
    let status = caller.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    let overview =
        caller.call(GetOverview { query: OverviewQuery { watch: false } }).await.unwrap();
    let listed = &overview.problems;
    assert_eq!(status.problems, Vec::from_iter(listed.iter().map(ProblemRow::from)), "{at}");

    let is_same =
        |one: &Problem, other: &Problem| (one.kind, &one.subject) == (other.kind, &other.subject);
    let present = jaco_why::problems(&state, state.cluster_time());
    for incident in state.incidents.values().filter(|incident| incident.end.is_none()) {
        let alert = &incident.problem;
        let is_visible = alert.deployment.is_some() || caller.caller.rights.reads_all();
        let is_listed = listed.iter().any(|problem| is_same(problem, alert));
        assert!(is_listed || !is_visible, "{at}: {alert:?} is not in {listed:#?}");
        if alert.deployment.is_some() && !present.iter().any(|problem| is_same(problem, alert)) {
            seen.insert("an alert that outlasts its problem");
        }
    }

    let row = &status.deployments[0];
    let summaries = caller.call(ListDeployments {}).await.unwrap();
    assert_eq!(
        [&overview.deployments[0].status.state, &summaries[0].state],
        [&row.state; 2],
        "{at}"
    );
    let looping = status.replicas.iter().filter(|replica| {
        replica.ready && replica.crashes.as_ref().is_some_and(|crashes| crashes.is_loop)
    });
    let looping = looping.count();
    let ready = status.replicas.iter().filter(|replica| replica.ready).count();
    assert_eq!(row.running as usize, ready - looping, "{at}");

    let Some(worst) = listed.iter().find(|problem| problem.subject == "shop/web") else {
        assert_eq!(looping, 0, "{at}: a crash loop is no problem");
        seen.extend((row.state == DeploymentState::Active).then_some("well"));
        return;
    };
    seen.extend((looping > 0).then_some("a loop that runs"));
    assert_ne!(row.state, DeploymentState::Active, "{at}: {worst:?}");
    if worst.summary.starts_with("no replica of shop/web serves") {
        assert_eq!(row.running, 0, "{at}: {worst:?}");
    }
    for subject in ["shop", "shop/web"] {
        let query = WhyQuestion { subject: Some(subject.to_owned()), ..WhyQuestion::default() };
        let why = caller.call(Why { query }).await.unwrap();
        // Without the facts of its node, the chain of a replica has a broken link anyway.
        let mut of_state = why.chain.iter().filter(|step| step.source == "state");
        let is_whole = subject == "shop" || worst.kind == ProblemKind::ServiceDown;
        assert!(!is_whole || of_state.any(|step| !step.ok), "{at}: {worst:?}, but {why:#?}");
    }
}

/// Returns a cluster in which replica 0 of `shop/web` runs on `a`, and a further one on `b`.
async fn running_shop(replicas: u8) -> Server {
    let server = Server::with_shop().await;
    let services = [("web".into(), replicas.into())].into();
    server.daemon.commit(Command::Scale { deployment: "shop".into(), services }).unwrap();
    // Ahead of the real clock, which then has no part in the test.
    pass(&server, Millis::secs(86_400));
    for index in 0..replicas {
        schedule(&server, fixtures::add_replica("shop", "web", index.into()));
        place(&server, index);
        report(&server, index, InstanceState::Running, None);
    }
    server
}

fn happen(server: &Server, kind: u8, index: u8) {
    let exited = |exit: Exit| Some(exit_fault(exit));
    let memory_kill = Some(MemoryKill::Fatal(MemoryLimit::Node));
    let unhealthy = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails");
    match kind % 20 {
        0..=3 => crash_and_restart(server, index),
        4 => report(server, index, InstanceState::Pending, exited(Exit::with_code(1))),
        5 => report(server, index, InstanceState::Pending, exited(Exit { code: 137, memory_kill })),
        6 => report(server, index, InstanceState::Degraded, Some(unhealthy)),
        7 => report(server, index, InstanceState::Starting, None),
        8..=10 => report(server, index, InstanceState::Running, None),
        11 => replace(server, index),
        12 | 13 => pass(server, Millis::secs(40)),
        14 => pass(server, Millis::secs(600)),
        15 => toggle_second_node(server),
        16..=18 => open_alerts(server),
        _ => end_alerts(server),
    }
}

fn exit_fault(exit: Exit) -> Fault {
    exit.fault(ErrorCode::ContainerExited, "process")
}

fn crash_and_restart(server: &Server, index: u8) {
    report(server, index, InstanceState::Pending, Some(exit_fault(Exit::with_code(1))));
    report(server, index, InstanceState::Running, None);
}

fn pass(server: &Server, time: Millis) {
    server.daemon.change(|state| {
        let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
        cluster.cluster_time = cluster.cluster_time.after(time);
    });
}

fn schedule(server: &Server, step: Step) {
    server.daemon.commit(fixtures::schedule(vec![step])).unwrap();
}

fn replica_and_node(index: u8) -> (String, &'static str) {
    (format!("shop-web-{index}"), if index == 0 { "a" } else { "b" })
}

/// Has no effect while the node is down.
fn place(server: &Server, index: u8) {
    let (replica, node) = replica_and_node(index);
    let generation = server.daemon.state().replicas[replica.as_str()].generation.0 + 1;
    let revision = server.daemon.state().deployments["shop"].revision.0;
    schedule(server, fixtures::place(&replica, generation, node, revision));
}

fn instance(server: &Server, index: u8, desired: Desired) -> Option<InstanceId> {
    let state = server.daemon.state();
    let replica = replica_and_node(index).0.as_str().into();
    let found = state.instances_of(&replica).find(|instance| instance.desired == desired);
    found.map(|instance| instance.id.clone())
}

fn replace(server: &Server, index: u8) {
    if let Some(instance) = instance(server, index, Desired::Run) {
        schedule(server, Step::Retire { instance });
        report(server, index, InstanceState::Stopped, None);
    }
    place(server, index);
}

fn report(server: &Server, index: u8, state: InstanceState, fault: Option<Fault>) {
    let desired = if state == InstanceState::Stopped { Desired::Stop } else { Desired::Run };
    let Some(id) = instance(server, index, desired) else { return };
    let at = server.daemon.state().cluster_time();
    let instances = vec![InstanceReport { fault, ..fixtures::instance_report(id, state, at) }];
    let node = replica_and_node(index).1.into();
    server.daemon.commit(Command::Report { node, instances, volumes: Vec::new() }).unwrap();
}

fn toggle_second_node(server: &Server) {
    server.daemon.change(|state| {
        let node = Node::clone(&state.nodes["b"]);
        let status =
            if node.status == NodeStatus::Down { NodeStatus::Ready } else { NodeStatus::Down };
        state.nodes.insert(node.id.clone(), Arc::new(Node { status, ..node }));
    });
}

/// The times of alerts are random here, so the test covers any delay that the leader may choose.
fn open_alerts(server: &Server) {
    let state = server.daemon.state();
    let since = state.cluster_time();
    let mut problems = jaco_why::problems(&state, since);
    problems.retain(|problem| problem.kind != ProblemKind::ServiceDegraded);
    let open = |problem| IncidentChange::Open { problem, since, causes: Vec::new() };
    let changes = problems.into_iter().map(open).collect();
    server.daemon.commit(Command::ChangeIncidents { changes }).unwrap();
}

fn end_alerts(server: &Server) {
    let state = server.daemon.state();
    let at = state.cluster_time();
    let end = |id: &String| IncidentChange::End { id: id.clone(), at, summary: String::new() };
    let changes = state.incidents.keys().map(end).collect();
    server.daemon.commit(Command::ChangeIncidents { changes }).unwrap();
}
