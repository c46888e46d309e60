//! The errors and the last progress of waits whose rollouts fail.

use crate::tests::Server;
use crate::tests::jobs::run_logs::place_replica;
use crate::tests::jobs::runs::{apply, shop};
use jaco_endpoints::view::{Progress, RolloutFailure, ServiceProgress, WaitFor};
use jaco_endpoints::{Wait, WaitQuery};
use jaco_model::command::{Command, Rollback, Step};
use jaco_model::entity::{InstanceState, Rollout, RolloutState};
use jaco_model::{ErrorCode, Fault, Revision, WallMs};

/// A deployment whose `web` runs revision 1, while `second` is the current revision.
async fn updated_to(second: &str) -> Server {
    let server = shop("services: {web: {image: old}}").await;
    place_replica(&server, "web", InstanceState::Running, None);
    apply(&server, second).await;
    server
}

fn crash_of(service: &str) -> Fault {
    Fault::new(ErrorCode::ContainerExited, "process ended with code 3").with("service", service)
}

async fn end_of_wait(server: &Server, goal: WaitFor) -> (Fault, Vec<ServiceProgress>) {
    let query = WaitQuery { goal, revision: Some(2), timeout_ms: 1, service: None };
    let mut lines = server.lines(Wait { name: "shop".into(), query }).await;
    loop {
        if let Progress::Ended { error, services, .. } = lines.next().await.unwrap() {
            return (error, services);
        }
    }
}

#[actix_web::test]
async fn a_rollback_leads_with_the_service_and_the_cause() {
    for (second, service) in [
        ("services: {web: {image: new}}", "web"),
        ("services: {web: {image: old}, worker: {image: new}}", "worker"),
    ] {
        let server = updated_to(second).await;
        fail_and_roll_back(&server, service);
        let (error, services) = end_of_wait(&server, WaitFor::Running).await;
        let headline = format!("{service} failed in revision 2: process ended with code 3");
        assert_eq!((error.code, &error.message), (ErrorCode::RolledBack, &headline));
        assert_eq!(error.detail("now"), Some("revision 1 runs again, as revision 3"));
        let failed = services.iter().find(|progress| progress.name == service).unwrap();
        assert_eq!(failed.failure, Some(RolloutFailure::RolledBack));
    }
}

fn fail_and_roll_back(server: &Server, service: &str) {
    let rollout = Rollout { state: RolloutState::Aborted, ..paused_rollout(service) };
    server.daemon.commit(jaco_fixtures::schedule(vec![Step::SetRollout { rollout }])).unwrap();
    let rollback = Rollback {
        to: Some(Revision(1)),
        cause: Some(crash_of(service)),
        ..jaco_fixtures::rollback_request("shop")
    };
    server.daemon.commit(Command::Rollback(rollback)).unwrap();
}

#[actix_web::test]
async fn a_rollback_that_fails_too_keeps_the_first_cause() {
    let server = updated_to("services: {web: {image: old}, worker: {image: new}}").await;
    fail_and_roll_back(&server, "worker");
    let rollout = Rollout { to: Revision(3), is_rollback: true, ..paused_rollout("web") };
    server.daemon.commit(jaco_fixtures::schedule(vec![Step::SetRollout { rollout }])).unwrap();
    let query = WaitQuery { revision: Some(2), goal: WaitFor::Completed, ..WaitQuery::default() };
    let mut lines = server.lines(Wait { name: "shop".into(), query }).await;
    let error = loop {
        if let Progress::Ended { error, .. } = lines.next().await.unwrap() {
            break error;
        }
    };
    let wanted = "worker failed in revision 2: process ended with code 3; during the rollback: web \
                  failed in revision 3: process ended with code 3";
    assert_eq!((error.code, error.message.as_str()), (ErrorCode::RolloutFailed, wanted));
}

fn paused_rollout(service: &str) -> Rollout {
    Rollout {
        service: service.into(),
        from: Some(Revision(1)),
        to: Revision(2),
        state: RolloutState::Paused,
        failures: 1,
        started_at: WallMs(0),
        reason: Some(crash_of(service)),
        ..jaco_fixtures::rollout()
    }
}

#[actix_web::test]
async fn a_paused_rollout_says_what_still_runs_and_how_to_go_back() {
    let server = updated_to("services: {web: {image: new}}").await;
    let rollout = paused_rollout("web");
    server.daemon.commit(jaco_fixtures::schedule(vec![Step::SetRollout { rollout }])).unwrap();
    let (error, services) = end_of_wait(&server, WaitFor::Active).await;
    assert_eq!(error.message, "web failed in revision 2: process ended with code 3");
    assert_eq!(error.detail("now"), Some("web has 1/1 running, 1 from before the change"));
    assert!(error.detail("next").unwrap().ends_with("`jaco rollback shop --to 1`"), "{error:?}");
    assert_eq!(services[0].failure, Some(RolloutFailure::Paused));
}

#[actix_web::test]
async fn a_timeout_names_the_service_and_the_next_step() {
    let server = updated_to("services: {web: {image: new}}").await;
    let (error, _) = end_of_wait(&server, WaitFor::Active).await;
    assert!(error.message.starts_with("timed out after 1ms waiting for web 0/1"), "{error:?}");
    assert_eq!(error.detail("next"), Some("`jaco why shop` shows what is missing"));
}
