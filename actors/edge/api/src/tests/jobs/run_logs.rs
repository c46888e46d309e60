//! The logs of runs. Each log of the test's daemon is one line with the id of its instance.

use super::runs::{decide, finish, of, report, shop, start};
use super::schedules::{SHOP, run};
use crate::tests::Server;
use jaco_endpoints::view::LogItem;
use jaco_endpoints::{CancelRun, GetLogs, LogsQuery};
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, ExecReport, RunStep};
use jaco_model::entity::InstanceState;

pub(crate) fn logs(target: &str, follow: bool) -> GetLogs {
    GetLogs { query: LogsQuery { target: target.into(), follow, ..Default::default() } }
}

/// Reads a stream to its end.
async fn texts(mut lines: crate::tests::Lines<LogItem>) -> Vec<String> {
    let mut texts = Vec::new();
    while let Some(item) = lines.next().await {
        let LogItem::Log(line) = item else { panic!("{item:?}") };
        texts.push(line.line);
    }
    texts
}

pub(crate) async fn read(server: &Server, target: &str, follow: bool) -> Vec<String> {
    texts(server.lines(logs(target, follow)).await).await
}

/// Places the first replica of a service on `a`, and reports its state.
pub(crate) fn place_replica(
    server: &Server,
    service: &str,
    state: InstanceState,
    code: Option<i64>,
) {
    let replica = format!("shop-{service}-0");
    let steps =
        vec![fixtures::add_replica("shop", service, 0), fixtures::place(&replica, 1, "a", 1)];
    server.daemon.commit(fixtures::schedule(steps)).unwrap();
    report(server, &format!("{replica}.g1"), state, code);
}

#[actix_web::test]
async fn a_scheduled_service_shows_its_ended_runs_in_order_and_a_lasting_one_its_replicas() {
    let server = shop(SHOP).await;
    for _ in 0..11 {
        finish(&server, &server.call(run("backup", None)).await.unwrap().run, 0);
    }
    let all = Vec::from_iter((1..=11).map(|number| format!("shop-backup.run{number}.g1")));
    assert_eq!(read(&server, "shop/backup", false).await, all);

    place_replica(&server, "web", InstanceState::Running, None);
    finish(&server, &server.call(run("web", Some("digest"))).await.unwrap().run, 0);
    let one_off = server.call(start(of("web"))).await.unwrap().run;
    super::runs::place(&server, &one_off);
    report(&server, &format!("{one_off}.g1"), InstanceState::Running, None);
    for target in ["shop", "shop/web"] {
        assert_eq!(read(&server, target, false).await, ["shop-web-0.g1"]);
    }
    assert_eq!(read(&server, &one_off, false).await, ["shop-web.run13.g1"]);
}

#[actix_web::test]
async fn a_followed_run_is_read_from_before_its_placement_until_its_end() {
    let server = shop(SHOP).await;
    let id = server.call(start(of("web"))).await.unwrap().run;
    let lines = server.lines(logs(&id, true)).await;
    finish(&server, &id, 1);
    assert_eq!(texts(lines).await, ["shop-web.run1.g1"]);
    assert_eq!(read(&server, "shop-web.run1.g1", true).await, ["shop-web.run1.g1"]);
}

#[actix_web::test]
async fn a_run_that_never_started_has_no_log() {
    let server = shop(SHOP).await;
    let id = server.call(start(of("web"))).await.unwrap().run;
    let lines = server.lines(logs(&id, true)).await;
    server.call(CancelRun { id: id.clone() }).await.unwrap();
    assert_eq!(texts(lines).await, [""; 0]);
    let fault = server.send(jaco_endpoints::Endpoint::encode(&logs(&id, false))).await.unwrap_err();
    assert_eq!(fault.message, "shop-web.run1 has no log, because it was never started");
}

#[actix_web::test]
async fn a_run_in_a_replica_has_a_log_of_its_own() {
    let server = shop(SHOP).await;
    place_replica(&server, "web", InstanceState::Running, None);
    let id = server.call(run("web", Some("sweep"))).await.unwrap().run;
    let (run, instance) = (jaco_model::RunId::new(&id), "shop-web-0.g1".parse().unwrap());
    decide(&server, RunStep::Assign { run: run.clone(), instance });
    let report = ExecReport::Created { exec_id: "e".into() };
    server.daemon.commit(Command::ReportExec { node: "a".into(), run, report }).unwrap();
    assert_eq!(read(&server, &id, false).await, ["shop-web.run1.g1"]);
}

#[actix_web::test]
async fn a_followed_run_of_a_job_ends_although_its_container_stays() {
    let server = shop("services: {job: {image: job, deploy: {mode: replicated-job}}}").await;
    place_replica(&server, "job", InstanceState::Completed, Some(0));
    assert_eq!(read(&server, "shop-job.run1", true).await, ["shop-job-0.g1"]);
}
