//! Promotions, and what the plan of a restore says about jobs and about files that no backup has.

use super::volume_backups::{cluster, report, shop, start, stock, target};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::ErrorCode;
use jaco_model::command::{DataChange, DataReport, DataStep, NewPromotion, Step};
use jaco_model::entity::{DataPhase, DataWork, InstanceState, Node, NodeStatus};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

fn plan(body: RestoreRequest) -> PlanRestore {
    PlanRestore { name: "shop".into(), body }
}

fn of_db() -> RestoreRequest {
    RestoreRequest { service: "db".into(), ..Default::default() }
}

fn set_status(server: &Server, node: &str, status: NodeStatus) {
    server.daemon.change(|state| Arc::make_mut(state.nodes.get_mut(node).unwrap()).status = status);
}

/// Lets an operation on `node` switch, and both nodes mark their volume copies.
fn finish(server: &Server, node: &str, operation: u64) {
    switch(server, node, operation);
    mark_copies(server, "a");
    mark_copies(server, "b");
}

fn switch(server: &Server, node: &str, operation: u64) {
    report(server, node, DataReport::Filled { operation, anonymous: Vec::new() });
    let switch = Step::Data { change: DataStep::Switch { operation } };
    server.daemon.commit(fixtures::schedule(vec![switch])).unwrap();
}

fn mark_copies(server: &Server, node: &str) {
    let state = server.daemon.state();
    for copy in state.volume_copies.values().filter(|copy| copy.key.node.as_str() == node) {
        report(server, node, DataReport::Marked { copy: copy.key.clone(), role: copy.role });
    }
}

#[actix_web::test]
async fn disk_pressure_keeps_a_restore_only_from_other_nodes() {
    let server = shop().await;
    server.daemon.change(|state| {
        for id in ["a", "b"] {
            let node = Arc::make_mut(state.nodes.get_mut(id).unwrap());
            node.facts.conditions.push(Node::DISK_PRESSURE.to_owned());
        }
    });
    let on = |node: &str| plan(RestoreRequest { node: Some(node.into()), ..of_db() });

    assert_eq!(server.call(on("a")).await.unwrap().node, "a");
    let refusal = server.call(on("b")).await.unwrap_err();
    assert_eq!(refusal.message, "b cannot run shop/db: disk_pressure");
}

#[actix_web::test]
async fn a_restore_names_the_promotion_that_undoes_it() {
    let server = shop().await;
    set_status(&server, "a", NodeStatus::Down);
    let body = RestoreRequest { node: Some("b".into()), ..of_db() };
    let restore = server.call(RestoreVolumes { name: "shop".into(), body }).await.unwrap().id;
    finish(&server, "b", restore);
    let undo = async |id: u64| server.call(GetOperation { id: id.to_string() }).await.unwrap().undo;
    assert_eq!(undo(restore).await.unwrap(), "jaco promote shop/db --copy 0");

    let body = PromoteRequest { service: "db".into(), copy: Some(0), ..Default::default() };
    let preview = || PlanPromotion { name: "shop".into(), body: body.clone() };
    assert_eq!(server.refusal(preview()).await, ErrorCode::NodeLost);
    set_status(&server, "a", NodeStatus::Ready);
    let before = server.daemon.state();
    let view = server.call(preview()).await.unwrap();
    assert_eq!((&*view.node, view.copies), ("a", vec!["shopdata".to_owned()]));
    assert_eq!(server.daemon.state(), before);

    let promotion = server.call(Promote { name: "shop".into(), body }).await.unwrap();
    assert_eq!(promotion.kind, OperationKind::Promotion);
    finish(&server, "a", promotion.id);
    assert_eq!(undo(promotion.id).await.unwrap(), "jaco promote shop/db --copy 1");
    assert_eq!(undo(restore).await, None);
}

#[actix_web::test]
async fn the_undo_of_a_restore_waits_until_the_old_node_has_set_its_copy_aside() {
    let server = shop().await;
    set_status(&server, "a", NodeStatus::Down);
    let body = RestoreRequest { node: Some("b".into()), ..of_db() };
    let restore = server.call(RestoreVolumes { name: "shop".into(), body }).await.unwrap().id;
    switch(&server, "b", restore);
    mark_copies(&server, "b");
    set_status(&server, "a", NodeStatus::Ready);

    let body = PromoteRequest { service: "db".into(), copy: Some(0), ..Default::default() };
    let mut undo = pin!(server.call(Promote { name: "shop".into(), body }));
    let early = timeout(Duration::from_millis(200), &mut undo).await;
    assert!(early.is_err(), "{early:?}");
    mark_copies(&server, "a");
    assert_eq!(undo.await.unwrap().kind, OperationKind::Promotion);
}

#[actix_web::test]
async fn no_refusal_after_a_failed_overwrite_advises_the_cancel_that_is_refused() {
    let server = shop().await;
    let body = RestoreRequest { overwrite: true, ..of_db() };
    let id = server.call(RestoreVolumes { name: "shop".into(), body }).await.unwrap().id;
    server.daemon.change(|state| {
        let operation = Arc::make_mut(state.data_operations.get_mut(&id).unwrap());
        operation.phase = DataPhase::Failed;
        let DataWork::Restore(restore) = &mut operation.work else { panic!("it is no restore") };
        restore.blocks_start = true;
        restore.has_incomplete_files = true;
    });

    let group = fixtures::data::group_key("shop", "db", 0);
    let promotion = NewPromotion { group: group.clone(), number: 0, node: None, skips_jobs: false };
    for command in [
        fixtures::data::change(DataChange::Cancel { group }),
        fixtures::data::change(DataChange::Promote(promotion)),
        fixtures::apply(fixtures::deployment("shop", &[fixtures::service("other", &[])])),
    ] {
        let refusal = server.daemon.commit(command).unwrap_err();
        let hint = refusal.detail("hint").unwrap_or_default();
        assert!(hint.contains("--overwrite`") && !hint.contains("--cancel"), "{refusal:?}");
    }
}

#[actix_web::test]
async fn the_plan_names_the_jobs_and_the_excluded_files() {
    let server = cluster().await;
    let compose = "
services:
  app: {image: app, volumes: ['data:/data:ro'], depends_on: {migrate: {condition: service_completed_successfully}}}
  db: {image: 'db:1', volumes: ['data:/data'], x-jaco: {backup: {to: offsite, exclude: [uploads]}}}
  migrate: {image: app, restart: 'no', depends_on: [db]}
volumes: {data: {name: shopdata}}
";
    runs::apply(&server, compose).await;
    start(&server, "shop", "db", "shopdata");
    let slot = fixtures::add_replica("shop", "migrate", 0);
    server.daemon.commit(fixtures::schedule(vec![slot])).unwrap();
    stock(&server, "shop/db");

    let view = server.call(plan(of_db())).await.unwrap();
    assert_eq!(view.restart.jobs, ["migrate"]);
    assert_eq!(view.restart.order, ["db", "migrate", "app"]);
    assert!(view.warnings.iter().any(|found| found.message.contains("match uploads")), "{view:?}");

    let in_place = RestoreRequest { skip_jobs: true, overwrite: true, ..of_db() };
    let view = server.call(plan(in_place)).await.unwrap();
    assert_eq!(view.restart.skipped_jobs, ["migrate"]);
    assert_eq!(view.restart.order, ["db", "app"]);
    assert!(view.restart.jobs.is_empty() && view.warnings.is_empty(), "{view:?}");
}

#[actix_web::test]
async fn a_directory_with_a_target_or_another_deployment_in_it_is_only_overwritten() {
    let server = cluster().await;
    let site = "services: {db: {image: 'db:1', volumes: ['/srv/site:/data'], x-jaco: {backup: {to: offsite}}}}";
    runs::apply(&server, site).await;
    start(&server, "shop", "db", "unused");
    stock(&server, "shop/db");
    let refusal = async || server.call(plan(of_db())).await.err().map(|fault| fault.message);
    assert_eq!(refusal().await, None);

    let add_target = async |name: &str, url: &str| {
        let mut request = target(name, url);
        request.body.login = TargetLogin::None;
        server.call(request).await.unwrap();
    };
    add_target("elsewhere", "dir://b/srv/site/backups").await;
    add_target("beside", "dir://a/srv/site2").await;
    assert_eq!(refusal().await, None);
    let without_target = server.daemon.state();
    add_target("inside", "dir://a/srv/site/backups").await;
    assert!(refusal().await.unwrap().ends_with("contains the backup target inside"));
    server.call(plan(RestoreRequest { overwrite: true, ..of_db() })).await.unwrap();

    server.daemon.change(|state| *state = (*without_target).clone());
    let mut wiki = fixtures::deployment("wiki", &[]);
    let mut service = fixtures::service("db", &[]);
    service.container.mounts.push(fixtures::bind("/srv/site/wiki"));
    wiki.services.insert(service.name.clone(), service);
    server.daemon.commit(fixtures::apply(wiki)).unwrap();
    start(&server, "wiki", "db", "unused-too");
    runs::report(&server, "wiki-db-0.g1", InstanceState::Stopped, None);
    assert!(refusal().await.unwrap().ends_with("contains /srv/site/wiki of another deployment"));
}
