//! The work that requests name, and the words "drained", "stopped" and "deleted".

use crate::tests::Server;
use crate::tests::data::volume_backups;
use crate::tests::jobs::{runs, schedules};
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, RunStep, Step, VolumeReport};
use jaco_model::entity::{DataPhase, InstanceState, NodeStatus};
use jaco_model::work::{OpenSession, SessionKind};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

const SHOP: &str = "
services:
  db: {image: db, volumes: ['data:/data'], x-jaco: {backup: {to: offsite}}}
  migrate: {image: migrate, deploy: {mode: replicated-job}}
  nightly: {image: nightly, x-jaco: {schedule: '@daily'}}
  web:
    image: 'web:1'
    volumes: ['/srv/uploads:/uploads']
    x-jaco: {cron: [{name: sweep, schedule: '@hourly', command: [sweep], in: replica}]}
volumes: {data: {name: shopdata}}
";

const JOB: &str = "job shop-migrate.run1";
const SCHEDULED: &str = "scheduled run shop-nightly.run2";
const ONE_OFF: &str = "one-off run shop-web.run3";
const COMMAND: &str = "command shop-web.run4 in shop-web-0";
const SESSION: &str = "exec session in shop-web-0";
const BACKUP: &str = "backup of shop/db";

/// Returns [`SHOP`] with its database on the node `a`.
async fn shop() -> Server {
    let server = volume_backups::cluster().await;
    runs::apply(&server, SHOP).await;
    volume_backups::start(&server, "shop", "db", "shopdata");
    server
}

/// Returns [`shop`] with all the work above on `a`.
async fn busy_shop() -> Server {
    let server = shop().await;
    for service in ["migrate", "web"] {
        let replica = format!("shop-{service}-0");
        let place = fixtures::place(&replica, 1, "a", 1);
        decide(&server, vec![fixtures::add_replica("shop", service, 0), place]);
        runs::report(&server, &format!("{replica}.g1"), InstanceState::Running, None);
    }
    start_on_a(&server, &server.call(schedules::run("nightly", None)).await.expect("a run").run);
    start_one_off(&server, "web").await;
    let sweep = server.call(schedules::run("web", Some("sweep"))).await.expect("a run").run;
    let instance = "shop-web-0.g1".parse().expect("an id");
    runs::decide(&server, RunStep::Assign { run: sweep.as_str().into(), instance });
    let session =
        OpenSession { instance: "shop-web-0.g1".parse().expect("an id"), kind: SessionKind::Exec };
    server.daemon.sessions.lock().expect("no panic").insert("a".into(), vec![session]);
    start_backup(&server).await;
    server
}

async fn start_one_off(server: &Server, service: &str) {
    let request = RunRequest { command: vec!["report".into()], ..runs::of(service) };
    start_on_a(server, &server.call(runs::start(request)).await.expect("a run").run);
}

fn start_on_a(server: &Server, run: &str) {
    runs::place(server, run);
    runs::report(server, &format!("{run}.g1"), InstanceState::Running, None);
}

async fn start_backup(server: &Server) {
    server.call(BackUpVolumes { name: "shop".into(), body: database() }).await.expect("a backup");
}

fn database() -> GroupRequest {
    GroupRequest { service: "db".into(), ..GroupRequest::default() }
}

fn decide(server: &Server, steps: Vec<Step>) {
    server.daemon.commit(fixtures::schedule(steps)).expect("passes are never rejected");
}

/// Retires the database, and reports its end.
fn end_database(server: &Server) {
    decide(server, vec![Step::Retire { instance: "shop-db-0.g1".parse().expect("an id") }]);
    runs::report(server, "shop-db-0.g1", InstanceState::Stopped, Some(0));
}

fn set_status_of_a(server: &Server, status: NodeStatus) {
    server.daemon.change(|state| {
        let node = Arc::make_mut(state.nodes.get_mut("a").expect("a member"));
        node.status = status;
        node.liveness_since = Some(WallMs(1));
    });
}

/// Asserts that `work` has exactly these descriptions, with these outcomes.
#[track_caller]
fn assert_named(work: &[WorkView], expected: &[(&str, &[&str])]) {
    let mut named: Vec<(&str, &str)> =
        work.iter().map(|view| (view.outcome.as_str(), view.description.as_str())).collect();
    let mut wanted = Vec::new();
    for (outcome, descriptions) in expected {
        wanted.extend(descriptions.iter().map(|description| (*outcome, *description)));
    }
    named.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(named, wanted);
}

fn stop(services: &[&str]) -> StopServices {
    let services = services.iter().map(|service| (*service).to_owned()).collect();
    StopServices { name: "shop".into(), body: SwitchRequest { services } }
}

fn drain(force: bool) -> DrainNode {
    DrainNode { name: "a".into(), body: DrainNodeRequest { force, ..Default::default() } }
}

fn documents(compose: &str) -> DocumentsRequest {
    DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() }
}

async fn node_a(server: &Server) -> NodeView {
    server.call(ListNodes {}).await.expect("the nodes").nodes.remove(0)
}

async fn state_of_shop(server: &Server) -> DeploymentState {
    server.call(ListDeployments {}).await.expect("the deployments").remove(0).state
}

/// Returns the error with which a short wait ends, unless its goal is reached.
async fn wait(server: &Server, goal: WaitFor) -> Option<Fault> {
    let query = WaitQuery { goal, timeout_ms: 1, ..WaitQuery::default() };
    let mut lines = server.lines(Wait { name: "shop".into(), query }).await;
    loop {
        match lines.next().await.expect("a last line") {
            Progress::Step { .. } => {}
            Progress::Reached { .. } => return None,
            Progress::Ended { error, .. } => return Some(error),
        }
    }
}

#[actix_web::test]
async fn a_stop_names_what_it_ends_and_what_goes_on() {
    let server = busy_shop().await;
    let stopped = server.call(stop(&["web"])).await.unwrap();
    assert_named(&stopped.work, &[("ended", &[COMMAND, SESSION]), ("continues", &[ONE_OFF])]);
    assert_eq!(stopped.schedules, ["shop/nightly"]);

    let stopped = busy_shop().await.call(stop(&[])).await.unwrap();
    let ended = [JOB, SCHEDULED, COMMAND, SESSION];
    assert_named(&stopped.work, &[("ended", &ended), ("continues", &[ONE_OFF, BACKUP])]);
    assert!(stopped.schedules.is_empty());
    let cancels = Vec::from_iter(stopped.work.iter().filter_map(|view| view.cancel.as_deref()));
    assert_eq!(cancels, ["jaco job cancel shop-web.run3", "jaco volume backup shop/db --cancel"]);
}

#[actix_web::test]
async fn a_deletion_and_its_preview_name_all_work_and_the_directories_that_stay() {
    let server = busy_shop().await;
    let query = || DeleteQuery { volumes: true, purge: true };
    let planned = server.call(PlanDelete { name: "shop".into(), query: query() }).await.unwrap();
    let deleted = server.call(DeleteDeployment { name: "shop".into(), query: query() }).await;
    assert_eq!(deleted.unwrap(), planned);
    assert_named(&planned.work, &[("ended", &[JOB, SCHEDULED, ONE_OFF, COMMAND, SESSION, BACKUP])]);
    let uploads = DirectoryView { host: "a".into(), path: "/srv/uploads".into() };
    assert_eq!(planned.directories_kept, [uploads]);
    assert_eq!(planned.pending_hosts, ["a"]);
    assert!(!planned.deleted);
}

#[actix_web::test]
async fn an_apply_its_plan_and_a_rollback_end_only_the_work_in_replaced_replicas() {
    let server = busy_shop().await;
    assert_named(&runs::apply(&server, SHOP).await.work, &[]);
    let going_on = [SCHEDULED, ONE_OFF, BACKUP];
    let other_job = SHOP.replace("image: migrate", "image: 'migrate:2'");
    let body = PlanRequest { documents: documents(&other_job), ..PlanRequest::default() };
    let planned = server.call(Plan { body }).await.unwrap();
    assert_named(&planned.work, &[("continues", &going_on), ("continues", &[JOB])]);

    let other_web = SHOP.replace("web:1", "web:2");
    let body = PlanRequest { documents: documents(&other_web), ..PlanRequest::default() };
    let planned = server.call(Plan { body }).await.unwrap();
    assert_named(&planned.work, &[("continues", &going_on), ("ended", &[COMMAND, SESSION])]);
    assert_eq!(runs::apply(&server, &other_web).await.work, planned.work);

    // The replica of the first revision is still there, and fits again.
    let rollback = Rollback { name: "shop".into(), body: RollbackRequest::default() };
    assert_named(&server.call(rollback).await.unwrap().work, &[("continues", &going_on)]);
}

#[actix_web::test]
async fn an_apply_names_the_running_job_that_it_removes() {
    let without_job =
        SHOP.replace("  migrate: {image: migrate, deploy: {mode: replicated-job}}\n", "");
    let applied = runs::apply(&busy_shop().await, &without_job).await;
    assert_named(&applied.work, &[("continues", &[JOB, SCHEDULED, ONE_OFF, BACKUP])]);
}

#[actix_web::test]
async fn an_apply_names_the_backup_that_it_ends() {
    let server = shop().await;
    start_backup(&server).await;
    let applied =
        runs::apply(&server, &SHOP.replace(", x-jaco: {backup: {to: offsite}}", "")).await;
    assert_named(&applied.work, &[("ended", &[BACKUP])]);
}

#[actix_web::test]
async fn a_stop_restart_or_forced_drain_ends_the_backup_that_reads_a_dump() {
    let server = shop().await;
    let with_dump = "{to: offsite, dump: {command: [dump], name: shop.sql}}";
    runs::apply(&server, &SHOP.replace("{to: offsite}", with_dump)).await;
    start_backup(&server).await;
    let restart = || Restart { body: RestartRequest { target: "shop/db".into(), in_place: true } };
    assert_named(&server.call(restart()).await.unwrap().work, &[("continues", &[BACKUP])]);

    server.daemon.change(|state| {
        let id = state.open_operations().next().unwrap().id;
        Arc::make_mut(state.data_operations.get_mut(&id).unwrap()).phase = DataPhase::Capturing;
    });
    assert_named(&server.call(restart()).await.unwrap().work, &[("ended", &[BACKUP])]);
    assert_named(&server.call(drain(true)).await.unwrap().work, &[("ended", &[BACKUP])]);
    assert_named(&server.call(stop(&["db"])).await.unwrap().work, &[("ended", &[BACKUP])]);
}

#[actix_web::test]
async fn a_restart_and_a_scale_name_the_work_of_their_services() {
    let of_web: [(&str, &[&str]); 2] = [("ended", &[COMMAND, SESSION]), ("continues", &[ONE_OFF])];
    for in_place in [false, true] {
        let body = RestartRequest { target: "shop/web".into(), in_place };
        assert_named(&busy_shop().await.call(Restart { body }).await.unwrap().work, &of_web);
    }
    let body = ScaleRequest { services: [("web".into(), 0)].into() };
    let scaled = busy_shop().await.call(Scale { name: "shop".into(), body }).await.unwrap();
    assert_named(&scaled.work, &of_web);
}

#[actix_web::test]
async fn a_forced_drain_waits_only_for_the_backup_and_a_forced_removal_for_nothing() {
    let in_containers = [JOB, SCHEDULED, ONE_OFF, COMMAND, SESSION];
    let drained = busy_shop().await.call(drain(true)).await.unwrap();
    assert_named(&drained.work, &[("ended", &in_containers), ("awaited", &[BACKUP])]);

    let server = busy_shop().await;
    let forced = || RemoveNodeRequest { force: true };
    let planned = server.call(PlanNodeRemoval { name: "a".into(), query: forced() }).await.unwrap();
    assert_named(&planned.work, &[("ended", &in_containers), ("ended", &[BACKUP])]);
    assert_eq!(
        server.call(RemoveNode { name: "a".into(), body: forced() }).await.unwrap(),
        planned
    );
}

#[actix_web::test]
async fn a_run_with_data_on_a_node_is_no_pinned_replica() {
    let refusal = busy_shop().await.call(drain(false)).await.unwrap_err();
    assert_eq!(refusal.detail("by"), Some("shop-db-0, shop-web-0"));
}

#[actix_web::test]
async fn a_node_is_not_drained_while_a_run_works_there() {
    let server = runs::shop(schedules::SHOP).await;
    let run = server.call(schedules::run("backup", None)).await.unwrap().run;
    start_on_a(&server, &run);
    let awaited: [(&str, &[&str]); 1] = [("awaited", &["scheduled run shop-backup.run1"])];
    assert_named(&server.call(drain(false)).await.unwrap().work, &awaited);
    let node = node_a(&server).await;
    assert_eq!(node.conditions, [NodeCondition::Draining]);
    assert_named(&node.remaining, &awaited);

    for state in [InstanceState::Completed, InstanceState::Stopped] {
        runs::report(&server, &format!("{run}.g1"), state, Some(0));
    }
    let node = node_a(&server).await;
    assert_eq!(node.conditions, [NodeCondition::Drained]);
    assert_named(&node.remaining, &[]);
}

#[actix_web::test]
async fn the_receipt_of_a_drain_does_not_grow_with_the_work_on_the_node() {
    let server = Server { key: Some("0123456789abcdef0123456789abcdef"), ..shop().await };
    let drained = server.call(drain(true)).await.unwrap();
    assert_named(&drained.remaining, &[("repeated", &["replica shop-db-0"])]);
    let state = server.daemon.state();
    let receipt = state.requests.values().find_map(|record| record.receipt.as_ref()).unwrap();
    let stored: NodeView = serde_json::from_str(&receipt.response).unwrap();
    assert_eq!(stored, NodeView { remaining: Vec::new(), ..drained });
}

#[actix_web::test]
async fn a_node_is_not_drained_while_a_backup_works_there() {
    let server = shop().await;
    start_backup(&server).await;
    server.call(drain(true)).await.unwrap();
    end_database(&server);
    let node = node_a(&server).await;
    assert_eq!((node.replicas, node.conditions), (0, vec![NodeCondition::Draining]));
    assert_named(&node.remaining, &[("awaited", &[BACKUP])]);

    server.call(CancelVolumeBackup { name: "shop".into(), body: database() }).await.unwrap();
    assert_eq!(node_a(&server).await.conditions, [NodeCondition::Drained]);
}

#[actix_web::test]
async fn a_deployment_whose_schedules_fire_is_not_stopped() {
    let server = runs::shop(schedules::SHOP).await;
    assert_eq!(server.call(stop(&["web"])).await.unwrap().schedules, ["shop/backup"]);
    assert_eq!(state_of_shop(&server).await, DeploymentState::Active);

    let body = ScheduleRequest { service: Some("backup".into()), name: None };
    server.call(PauseSchedules { name: "shop".into(), body }).await.unwrap();
    assert_eq!(state_of_shop(&server).await, DeploymentState::Stopped);
}

#[actix_web::test]
async fn a_deployment_is_not_stopped_while_a_run_may_go_on_on_a_down_node() {
    let server = runs::shop(schedules::SHOP).await;
    start_on_a(&server, &server.call(schedules::run("backup", None)).await.unwrap().run);
    set_status_of_a(&server, NodeStatus::Down);
    assert!(server.call(stop(&[])).await.unwrap().work[0].lost);
    assert_eq!(state_of_shop(&server).await, DeploymentState::Stopping);
    let error = wait(&server, WaitFor::Stopped).await.unwrap();
    assert_eq!(error.message, "shop-backup.run1 may still run: a is down");
    let deletion = PlanDelete { name: "shop".into(), query: DeleteQuery::default() };
    assert_eq!(server.call(deletion).await.unwrap().pending_hosts, ["a"]);

    set_status_of_a(&server, NodeStatus::Ready);
    assert_eq!(state_of_shop(&server).await, DeploymentState::Stopped);
    assert_eq!(wait(&server, WaitFor::Stopped).await, None);
}

#[actix_web::test]
async fn a_deployment_is_deleted_once_the_nodes_that_are_up_have_removed_its_volumes() {
    let server = shop().await;
    let query = DeleteQuery { volumes: true, purge: true };
    server.call(DeleteDeployment { name: "shop".into(), query }).await.unwrap();
    let apply = async || {
        let body = ApplyRequest { documents: documents(SHOP), ..ApplyRequest::default() };
        server.call(Apply { body }).await
    };
    let refusal = apply().await.unwrap_err();
    assert_eq!(refusal.detail("reason"), Some("a is still removing replica shop-db-0"));
    end_database(&server);
    let remove = Step::RemoveReplica { replica: "shop-db-0".into() };
    decide(&server, vec![remove, Step::Purge { deployment: "shop".into() }]);
    assert!(server.daemon.state().deployments.is_empty());

    let error = wait(&server, WaitFor::Deleted).await.unwrap();
    assert_eq!(error.code, ErrorCode::WaitTimeout);
    assert!(error.message.starts_with("a is still removing volume shopdata; timed out"), "{error}");
    set_status_of_a(&server, NodeStatus::Down);
    assert_eq!(wait(&server, WaitFor::Deleted).await, None);
    assert!(apply().await.unwrap_err().detail("hint").unwrap().starts_with("bring a back"));

    set_status_of_a(&server, NodeStatus::Ready);
    let removed = VolumeReport {
        name: "shopdata".into(),
        deployment: "shop".into(),
        key: "data".into(),
        driver: "local".into(),
        present: false,
    };
    let report = Command::Report { node: "a".into(), instances: vec![], volumes: vec![removed] };
    server.daemon.commit(report).unwrap();
    assert_eq!(wait(&server, WaitFor::Deleted).await, None);
    apply().await.unwrap();
}

#[actix_web::test]
async fn the_plan_of_a_restore_names_the_runs_on_its_data() {
    let server = volume_backups::shop().await;
    start_one_off(&server, "db").await;
    let body = RestoreRequest { service: "db".into(), ..RestoreRequest::default() };
    let plan = server.call(PlanRestore { name: "shop".into(), body }).await.unwrap();
    assert_named(&plan.restart.work, &[("ended", &["one-off run shop-db.run1"])]);
}
