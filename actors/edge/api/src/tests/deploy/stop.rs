//! Stopped services and scale overrides, as the other endpoints show them.

use crate::tests::Server;
use jaco_endpoints::view::{
    DeploymentState, OverrideView, Progress, ReplicaState, RestartRequest, ScaleRequest,
    SwitchRequest, WaitFor,
};
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::ErrorCode;
use jaco_queries::stopped_services;
use std::assert_matches;

fn stop(name: &str, services: &[&str]) -> StopServices {
    let services = services.iter().map(|service| (*service).to_owned()).collect();
    StopServices { name: name.into(), body: SwitchRequest { services } }
}

async fn stopped_shop() -> Server {
    let server = Server::with_shop().await;
    server
        .daemon
        .commit(fixtures::schedule(vec![fixtures::add_replica("shop", "web", 0)]))
        .unwrap();
    assert_eq!(server.call(stop("shop", &[])).await.unwrap().services, ["web"]);
    server
}

#[actix_web::test]
async fn a_stopped_deployment_keeps_its_count_and_route_until_an_apply_starts_it() {
    let server = stopped_shop().await;
    assert!(server.call(stop("shop", &["web"])).await.unwrap().services.is_empty());
    let view = server.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    let (shop, replica) = (&view.deployments[0], &view.replicas[0]);
    assert_eq!((shop.state.as_str(), shop.wanted, view.routes.len()), ("stopped", 1, 1));
    assert_eq!(replica.state, ReplicaState::Stopped);

    let wait = async |goal| {
        let query = WaitQuery { goal, ..WaitQuery::default() };
        server.lines(Wait { name: "shop".into(), query }).await.next().await.unwrap()
    };
    assert_matches!(wait(WaitFor::Stopped).await, Progress::Reached { .. });
    let Progress::Ended { error, .. } = wait(WaitFor::Active).await else { panic!("it waits") };
    assert_eq!(error.code, ErrorCode::Stopped);

    let applied = server.apply("nginx:1").await;
    assert_eq!((applied.changed, applied.started), (false, vec!["web".to_owned()]));
    assert_matches!(wait(WaitFor::Stopped).await, Progress::Ended { .. });
}

#[actix_web::test]
async fn a_rollback_leaves_it_stopped_and_a_restart_starts_it() {
    let server = stopped_shop().await;
    server.apply("nginx:2").await;
    server.call(stop("shop", &[])).await.unwrap();
    let rolled = server.call(Rollback { name: "shop".into(), body: Default::default() }).await;
    assert_eq!(rolled.unwrap().state, DeploymentState::Stopped);

    let restart =
        |target: &str| Restart { body: RestartRequest { target: target.into(), in_place: false } };
    assert_eq!(server.refusal(restart("shop-web-0")).await, ErrorCode::Stopped);
    assert_eq!(server.call(restart("shop/web")).await.unwrap().started, ["web"]);
}

#[actix_web::test]
async fn a_wrong_name_stops_nothing() {
    let server = stopped_shop().await;
    server.apply("nginx:1").await;
    assert_eq!(server.refusal(stop("shop", &["web", "wbe"])).await, ErrorCode::UnknownService);
    assert_eq!(server.refusal(stop("shop-web-0", &[])).await, ErrorCode::Usage);
    assert!(stopped_services(&server.daemon.state(), &"shop".into()).is_empty());
}

#[actix_web::test]
async fn an_apply_and_the_status_name_the_counts_that_scale_overrides() {
    let server = Server::with_shop().await;
    let body = ScaleRequest { services: [("web".into(), 0)].into() };
    server.call(Scale { name: "shop".into(), body }).await.unwrap();
    let overrides = [OverrideView { service: "web".into(), file: 1, replicas: 0 }];
    assert_eq!(server.apply("nginx:1").await.overrides, overrides);
    let view = server.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    assert_eq!(view.deployments[0].overrides, overrides);
}
