//! A preview honours the options of its change, and names what would stop that change.

use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::view::{
    ApplyRequest, DocumentsRequest, PlanRequest, RollbackPreviewView, RollbackRequest,
};
use jaco_endpoints::{Apply, Plan, PlanRollback, Rollback};
use jaco_model::command::{self, Command};
use jaco_model::{ErrorCode, Fault};

const GUARD: &str = ", ip_allow: [10.0.0.0/8]";

fn documents(guard: &str) -> DocumentsRequest {
    let route = format!("{{domain: shop.example.com, port: 80{guard}}}");
    let compose = format!("services: {{web: {{image: web, x-jaco: {{routes: [{route}]}}}}}}");
    DocumentsRequest { name: "shop".into(), compose, ..Default::default() }
}

fn apply(guard: &str) -> ApplyRequest {
    ApplyRequest { documents: documents(guard), ..Default::default() }
}

fn plan(guard: &str) -> PlanRequest {
    PlanRequest { documents: documents(guard), ..Default::default() }
}

async fn shop(guard: &str) -> Server {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    server.call(Apply { body: apply(guard) }).await.unwrap();
    server
}

async fn preview_rollback(server: &Server, to: Option<u64>) -> Result<RollbackPreviewView, Fault> {
    let query = RollbackRequest { to, ..Default::default() };
    server.call(PlanRollback { name: "shop".into(), query }).await
}

#[actix_web::test]
async fn the_preview_of_a_rollback_passes_over_a_failed_revision_as_the_rollback_does() {
    let server = Server::with_shop().await;
    server.apply("nginx:2").await;
    server.apply("nginx:broken").await;
    let automatic = command::Rollback {
        cause: Some(Fault::new(ErrorCode::Unhealthy, "it has failed")),
        ..jaco_fixtures::rollback_request("shop")
    };
    server.daemon.commit(Command::Rollback(automatic)).unwrap();

    let reader = server.with_token("read");
    let before = server.daemon.state().applied_index;
    for caller in [&server, &reader] {
        let view = preview_rollback(caller, None).await.unwrap();
        assert_eq!((view.restored.revision, view.preview.plan.to_revision), (1, 5));
    }
    assert_eq!(server.daemon.state().applied_index, before);
    let applied = server.call(Rollback { name: "shop".into(), body: Default::default() }).await;
    assert_eq!(applied.map(|view| (view.restored_revision, view.revision)), Ok((Some(1), 5)));
}

#[actix_web::test]
async fn the_preview_of_a_rollback_has_its_refusals_and_its_question() {
    let server = shop("").await;
    let rollback =
        |to| Rollback { name: "shop".into(), body: RollbackRequest { to, ..Default::default() } };
    for to in [None, Some(7)] {
        let refusal = server.call(rollback(to)).await.unwrap_err();
        assert_eq!(preview_rollback(&server, to).await, Err(refusal));
    }

    server.call(Apply { body: apply(GUARD) }).await.unwrap();
    let question = server.call(rollback(None)).await.unwrap_err();
    assert_eq!(question.detail("confirm"), Some("drop_guards"));
    assert_eq!(preview_rollback(&server, None).await.unwrap().preview.objections, [question]);
}

#[actix_web::test]
async fn a_plan_has_the_question_of_its_apply() {
    let server = shop(GUARD).await;
    let question = server.call(Apply { body: apply("") }).await.unwrap_err();
    assert_eq!(server.call(Plan { body: plan("") }).await.unwrap().objections, [question]);
    assert_eq!(server.call(Plan { body: plan(GUARD) }).await.unwrap().objections, []);
}

#[actix_web::test]
async fn a_plan_honours_the_expected_revision_and_no_rollback() {
    let server = shop("").await;
    let expect_revision = Some(7);
    let planned = server.call(Plan { body: PlanRequest { expect_revision, ..plan("") } }).await;
    let applied = server.call(Apply { body: ApplyRequest { expect_revision, ..apply("") } }).await;
    assert_eq!(planned.unwrap_err(), applied.unwrap_err());

    let planned = server.call(Plan { body: PlanRequest { no_rollback: true, ..plan("") } }).await;
    let applied =
        server.call(Apply { body: ApplyRequest { no_rollback: true, ..apply("") } }).await;
    assert_eq!([planned.unwrap().plan.to_revision, applied.unwrap().revision], [2, 2]);
}

#[actix_web::test]
async fn each_change_that_switches_the_maintenance_page_unasked_says_so() {
    let messages = |warnings: &[Fault]| {
        let own = warnings.iter().filter(|warning| warning.detail("reason") == Some("maintenance"));
        Vec::from_iter(own.map(|warning| warning.message.clone()))
    };
    let server = shop(", maintenance: true").await;
    let kept = server.call(Plan { body: plan(", maintenance: {status: 403}") }).await.unwrap().plan;
    assert!(!kept.routes[0].ends_maintenance && messages(&kept.warnings).is_empty());
    assert!(server.call(Plan { body: plan("") }).await.unwrap().plan.routes[0].ends_maintenance);

    let applied = server.call(Apply { body: apply("") }).await.unwrap();
    assert_eq!(messages(&applied.warnings), ["the apply ends the maintenance of shop.example.com"]);
    assert!(applied.warnings.iter().any(Fault::is_notice));

    for expected in [
        "the rollback turns the maintenance page of shop.example.com on again",
        "the rollback ends the maintenance of shop.example.com",
    ] {
        let previewed = preview_rollback(&server, None).await.unwrap().preview.plan;
        assert_eq!(messages(&previewed.warnings), [expected]);
        let rollback = Rollback { name: "shop".into(), body: Default::default() };
        assert_eq!(messages(&server.call(rollback).await.unwrap().warnings), [expected]);
    }
}
