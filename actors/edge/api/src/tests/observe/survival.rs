//! The verdict on the loss of a host in `status` and `plan`, and the commands that end a promise.

use crate::observe::survival::Surveys;
use crate::tests::Server;
use crate::tests::data::moves::{change_node, cluster, of_db};
use crate::tests::data::standbys;
use crate::tests::data::volume_backups::start;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_model::entity::{Drain, Forecast, Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_scheduler::Cancellation;
use std::sync::Arc;

const SHOP: &str = "
services:
  db: {image: db, volumes: ['data:/data'], x-jaco: {standby: {failover: auto, node: b}}}
volumes: {data: {name: shopdata}}
";

/// Returns a cluster whose `db` runs on `a` under a lease, with a whole standby on `b`.
async fn protected() -> Server {
    protected_with(SHOP).await
}

async fn protected_with(compose: &str) -> Server {
    let server = cluster(compose).await;
    change_node(&server, "b", |node| node.facts.capacity.memory = 1 << 30);
    start(&server, "shop", "db", "shopdata");
    server.daemon.change(|state| {
        *state = jaco_scheduler::settled(state, &["shop".into()].into(), &Cancellation::default())
            .unwrap();
    });
    server
}

async fn shown(server: &Server) -> SurvivalView {
    let status = server.call(GetStatus { query: StatusQuery::default() }).await.expect("a status");
    status.deployments[0].survival.clone().expect("a verdict")
}

fn ends_promise(warnings: &[Warning]) -> bool {
    warnings.iter().any(|warning| warning.message.starts_with("this ends the protection of shop"))
}

#[actix_web::test]
async fn a_drain_of_the_standby_warns_once_and_shows_at_once_in_status_and_plan() {
    let server = protected().await;
    assert_eq!(shown(&server).await.summary, "Survives any host: back in about 130s");
    let drain = DrainNode { name: "b".into(), body: DrainNodeRequest::default() };
    assert!(ends_promise(&server.call(drain).await.unwrap().warnings));
    assert!(!ends_promise(&server.call(CordonNode { name: "c".into() }).await.unwrap().warnings));

    let verdict = shown(&server).await;
    assert_eq!(verdict.hint.as_deref(), Some("run `jaco node uncordon b`"));
    let documents =
        DocumentsRequest { name: "shop".into(), compose: SHOP.into(), ..Default::default() };
    let body = PlanRequest { documents, without_nodes: vec!["a".into()], ..Default::default() };
    assert_eq!(server.call(Plan { body }).await.unwrap().survival, Some(verdict));
}

#[actix_web::test]
async fn an_apply_warns_only_of_its_lasting_effect() {
    for (old, new, warns) in [
        ("image: db", "image: db, command: other", false),
        ("services:", "services:\n  web: {image: web}", false),
        ("services:", "services:\n  web: {image: web, volumes: ['/srv/up:/up']}", true),
        ("auto", "manual", true),
    ] {
        let applied = runs::apply(&protected().await, &SHOP.replace(old, new)).await;
        assert_eq!(ends_promise(&applied.warnings), warns, "{new}: {:?}", applied.warnings);
    }
}

#[actix_web::test]
async fn the_removal_of_the_third_node_warns_and_a_move_does_not() {
    let server = protected().await;
    let removal = PlanNodeRemoval { name: "c".into(), query: RemoveNodeRequest::default() };
    assert!(ends_promise(&server.call(removal).await.unwrap().warnings));
    crate::tests::data::moves::set_size(&server, "shop/db", Ok(1));
    let plan = server.call(PlanMove { name: "shop".into(), body: of_db(Some("c")) }).await.unwrap();
    assert!(!ends_promise(&plan.warnings), "{:?}", plan.warnings);
}

#[actix_web::test]
async fn a_standby_that_is_too_old_has_one_verdict_for_status_metric_and_alert() {
    let server = protected().await;
    server.daemon.change(|state| {
        let key = state.standbys.keys().next().unwrap().clone();
        let standby = Arc::make_mut(state.standbys.get_mut(&key).unwrap());
        standby.age_fault = Some(Fault::new(ErrorCode::RestoreFailed, "its log is old"));
    });
    let verdict = shown(&server).await;
    assert!(!verdict.survives && verdict.summary.ends_with("its log is old"), "{verdict:?}");
    assert_eq!(Surveys::default().compute(&server.daemon.state()).get("shop"), Some(&verdict));
}

#[actix_web::test]
async fn one_state_is_surveyed_once() {
    let state = protected().await.daemon.state();
    let surveys = Surveys::default();
    assert!(Arc::ptr_eq(&surveys.compute(&state), &surveys.compute(&state)));
}

async fn planned_promotion(server: &Server, compose: &str) -> PlannedPromotion {
    let documents =
        DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() };
    let body = PlanRequest { documents, without_nodes: vec!["a".into()], ..Default::default() };
    server.call(Plan { body }).await.expect("a plan").plan.promotions.remove(0)
}

fn alert_after_loss(server: &Server) -> Forecast {
    standbys::lose_primary(server);
    let state = server.daemon.state();
    jaco_why::forecast(&state, "a", state.cluster_time()).expect("a forecast")
}

#[actix_web::test]
async fn status_plan_and_alert_have_one_estimate() {
    let server = protected().await;
    let state = server.daemon.state();
    let group = state.group(&standbys::db()).unwrap();
    let estimate = jaco_queries::takeover_estimate(&state, &group, 0).unwrap();
    assert_eq!(shown(&server).await.back_in_seconds.map(Millis::secs), Some(estimate));
    let wait = Millis::secs(planned_promotion(&server, SHOP).await.after_seconds.unwrap());
    assert_eq!(wait.0 + jaco_queries::DETECTION_AND_START.0, estimate.0);
    assert_eq!(alert_after_loss(&server).back_after, estimate);
}

#[actix_web::test]
async fn status_why_doctor_plan_and_alert_name_the_same_obstacle() {
    let compose =
        SHOP.replace("image: db", "image: db, deploy: {resources: {reservations: {memory: 64M}}}");
    let shrink: fn(&mut Node) = |node| node.facts.capacity.memory = 1 << 20;
    for (change, obstacle) in [
        (shrink, "insufficient_memory"),
        (|node| node.drain = Some(Drain::Move), "is drained"),
        (|node| node.status = NodeStatus::Joining, "it is joining"),
    ] {
        let server = protected_with(&compose).await;
        change_node(&server, "b", change);
        let query = WhyQuestion { subject: Some("shop".into()), ..Default::default() };
        for answer in [
            shown(&server).await.summary,
            standbys::shown(&server).await.auto_off.unwrap(),
            format!("{:?}", server.call(Why { query }).await.unwrap()),
            format!("{:?}", server.call(GetAdvice {}).await.unwrap()),
            format!("{:?}", planned_promotion(&server, &compose).await),
            alert_after_loss(&server).text,
        ] {
            assert!(answer.contains(obstacle), "{obstacle}: {answer}");
        }
    }
}

#[actix_web::test]
async fn a_lack_of_room_does_not_hide_that_a_user_must_promote() {
    let compose = SHOP
        .replace("image: db", "image: db, deploy: {resources: {reservations: {memory: 64M}}}")
        .replace("auto", "manual");
    let server = protected_with(&compose).await;
    change_node(&server, "b", |node| node.facts.capacity.memory = 1 << 20);
    let alert = alert_after_loss(&server).text;
    assert!(alert.contains("`jaco promote") && alert.contains("insufficient_memory"), "{alert}");
}
