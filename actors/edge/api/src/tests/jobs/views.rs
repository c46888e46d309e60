//! Jobs, as `get deployment`, a wait and a rollback show them.

use super::run_logs::place_replica;
use super::runs::{apply, shop};
use crate::tests::Server;
use jaco_endpoints::view::{Progress, WaitFor};
use jaco_endpoints::*;
use jaco_model::WallMs;
use jaco_model::command::Step;
use jaco_model::entity::{InstanceState, Rollout, RolloutState};

async fn wait(server: &Server) -> Progress {
    let query = WaitQuery { goal: WaitFor::Running, ..Default::default() };
    server.lines(Wait { name: "shop".into(), query }).await.next().await.unwrap()
}

#[actix_web::test]
async fn the_mode_tells_jobs_from_lasting_services() {
    let server = shop(
        "services:
           a: {image: x, deploy: {mode: replicated-job}}
           b: {image: x, deploy: {mode: global-job}}
           c: {image: x, x-jaco: {schedule: '@daily'}}
           d: {image: x, restart: 'no'}
           e: {image: x, depends_on: {d: {condition: service_completed_successfully}}}",
    )
    .await;
    let view = server.call(GetDeployment { name: "shop".into(), query: Default::default() }).await;
    assert_eq!(
        Vec::from_iter(view.unwrap().services.into_iter().map(|service| service.mode.to_string())),
        ["replicated-job", "global-job", "scheduled", "replicated", "replicated"]
    );
}

#[actix_web::test]
async fn a_wait_names_a_service_whose_end_it_has_not_awaited() {
    let server = shop("services: {migrate: {image: app, restart: 'no'}}").await;
    place_replica(&server, "migrate", InstanceState::Running, None);
    let Progress::Reached { warnings, .. } = wait(&server).await else { panic!("it waits") };
    assert_eq!(
        Vec::from_iter(warnings.iter().map(|warning| warning.detail("service"))),
        [Some("migrate")]
    );
}

#[actix_web::test]
async fn a_rollback_names_the_job_whose_effects_stay() {
    let compose =
        |image| format!("services: {{job: {{image: {image}, deploy: {{mode: replicated-job}}}}}}");
    let server = shop(&compose("old")).await;
    place_replica(&server, "job", InstanceState::Completed, Some(0));
    apply(&server, &compose("new")).await;
    let placed = jaco_fixtures::schedule(vec![jaco_fixtures::place("shop-job-0", 2, "a", 2)]);
    server.daemon.commit(placed).unwrap();
    super::runs::report(&server, "shop-job-0.g2", InstanceState::Completed, Some(0));

    let rollback = Rollback { name: "shop".into(), body: Default::default() };
    let answered = server.call(rollback).await.unwrap().warnings;
    assert_eq!(
        Vec::from_iter(answered.iter().map(|warning| warning.detail("service"))),
        [Some("job")]
    );
    let Progress::Reached { warnings, services, .. } = wait(&server).await else {
        panic!("it waits")
    };
    assert_eq!(warnings, answered);
    assert!(!services[0].completed);
    assert_eq!(services[0].doing, ["skipped by the rollback"]);
    let rows = server.call(ListReplicas { query: Default::default() }).await.unwrap();
    let reason = "it ran for revision 2; a new run was skipped by the rollback";
    assert!(rows.iter().any(|row| row.message.as_deref() == Some(reason)), "{rows:?}");
}

#[actix_web::test]
async fn a_rollback_names_the_running_job_that_it_skips() {
    let compose =
        |image| format!("services: {{job: {{image: {image}, deploy: {{mode: replicated-job}}}}}}");
    let server = shop(&compose("old")).await;
    place_replica(&server, "job", InstanceState::Completed, Some(0));
    apply(&server, &compose("new")).await;
    let placed = jaco_fixtures::schedule(vec![jaco_fixtures::place("shop-job-0", 2, "a", 2)]);
    server.daemon.commit(placed).unwrap();
    super::runs::report(&server, "shop-job-0.g2", InstanceState::Running, None);

    let rollback = Rollback { name: "shop".into(), body: Default::default() };
    let work = server.call(rollback).await.unwrap().work;
    let [job] = work.as_slice() else { panic!("{work:?}") };
    assert_eq!(job.outcome.as_str(), "continues");
    assert_eq!(job.cancel, Some(format!("jaco job cancel {}", job.name)));
}

#[actix_web::test]
async fn a_failed_job_that_a_rollback_has_undone_is_not_shown_as_failed() {
    let compose =
        |image| format!("services: {{job: {{image: {image}, deploy: {{mode: replicated-job}}}}}}");
    let server = shop(&compose("old")).await;
    place_replica(&server, "job", InstanceState::Completed, Some(0));
    apply(&server, &compose("new")).await;
    let placed = jaco_fixtures::schedule(vec![jaco_fixtures::place("shop-job-0", 2, "a", 2)]);
    server.daemon.commit(placed).unwrap();
    super::runs::report(&server, "shop-job-0.g2", InstanceState::Failed, Some(1));
    server.call(Rollback { name: "shop".into(), body: Default::default() }).await.unwrap();
    apply(&server, &compose("old")).await;

    let rows = server.call(ListReplicas { query: Default::default() }).await.unwrap();
    let row = rows.iter().find(|row| row.instance == "shop-job-0.g2").unwrap();
    assert_eq!((row.state.as_str(), row.code.as_deref()), ("stopped", Some("run_skipped")));
    let message = row.message.as_deref().unwrap();
    assert!(message.ends_with("`jaco restart shop/job` runs it again"), "{message}");
}

#[actix_web::test]
async fn a_failed_job_ends_a_wait_with_its_instance_and_exit_code() {
    let server = shop("services: {job: {image: app, deploy: {mode: replicated-job}}}").await;
    place_replica(&server, "job", InstanceState::Failed, Some(7));
    let rollout = Rollout {
        service: "job".into(),
        state: RolloutState::Completed,
        failures: 1,
        started_at: WallMs(0),
        ..jaco_fixtures::rollout()
    };
    server.daemon.commit(jaco_fixtures::schedule(vec![Step::SetRollout { rollout }])).unwrap();
    let Progress::Ended { error, .. } = wait(&server).await else { panic!("it waits") };
    let details = ["instance", "exit_code"].map(|key| error.detail(key));
    assert_eq!(details, [Some("shop-job-0.g1"), Some("7")]);
}
