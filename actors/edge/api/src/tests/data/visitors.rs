//! The effect on visitors in the responses to a move, a restore and a backup, and in the progress of a
//! stop.

use super::moves::{GB, begin, of_db, set_room, set_size};
use super::volume_backups::{cluster, group, start, stock};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::{Progress, RestartRequest, RestoreRequest, VisitorsView};
use jaco_endpoints::{BackUpVolumes, PlanMove, PlanRestore, Restart, Wait, WaitQuery};
use jaco_fixtures as fixtures;
use jaco_model::command::Step;
use jaco_model::level;
use std::sync::Arc;

/// Returns a shop whose routed service needs the database, which runs on `a`.
async fn site(capture: &str) -> Server {
    let compose = format!(
        "
services:
  db:
    image: 'db:1'
    volumes: ['data:/data']
    x-jaco: {{backup: {{to: offsite}}, capture: {capture}}}
  web:
    image: web
    depends_on: [db]
    x-jaco: {{routes: [{{domain: shop.example.com, port: 80}}]}}
volumes: {{data: {{name: shopdata}}}}
"
    );
    let server = cluster().await;
    runs::apply(&server, &compose).await;
    start(&server, "shop", "db", "shopdata");
    stock(&server, "shop/db");
    server
}

fn addresses(views: &[VisitorsView]) -> Vec<&str> {
    views.iter().flat_map(|view| &view.addresses).map(String::as_str).collect()
}

#[actix_web::test]
async fn a_move_and_its_plans_name_the_visitors() {
    let server = site("pause").await;
    set_room(&server, "b", 10 * GB);
    set_size(&server, "shop/db", Ok(GB));
    let plan = || PlanMove { name: "shop".into(), body: of_db(None) };
    let planned = server.call(plan()).await.unwrap().visitors;
    assert_eq!(addresses(&planned), ["shop.example.com"]);
    assert_eq!(server.call(begin(of_db(None))).await.unwrap().visitors, planned);

    let later = server.call(plan()).await.unwrap();
    assert!(later.in_progress.is_some());
    assert_eq!(later.visitors, planned);
}

#[actix_web::test]
async fn the_plan_of_a_restore_names_the_visitors() {
    let server = site("pause").await;
    let body = RestoreRequest { service: "db".into(), ..RestoreRequest::default() };
    let plan = server.call(PlanRestore { name: "shop".into(), body }).await.unwrap();
    assert_eq!(addresses(&plan.restart.visitors), ["shop.example.com"]);
}

#[actix_web::test]
async fn only_a_backup_that_stops_the_database_names_the_visitors() {
    for (capture, expected) in [("stop", vec!["shop.example.com"]), ("pause", Vec::new())] {
        let server = site(capture).await;
        let request = BackUpVolumes { name: "shop".into(), body: group("db") };
        let operation = server.call(request).await.unwrap();
        assert_eq!(addresses(&operation.visitors), expected, "{capture}");
    }
}

#[actix_web::test]
async fn the_progress_of_a_restart_names_the_wait_for_requests() {
    for in_place in [false, true] {
        let server = site("stop").await;
        server.daemon.change(|state| {
            Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level = level::NEWEST;
        });
        let body = RestartRequest { target: "shop/db".into(), in_place };
        server.call(Restart { body }).await.unwrap();
        if !in_place {
            let retire = Step::Retire { instance: "shop-db-0.g1".parse().unwrap() };
            let successor = fixtures::place("shop-db-0", 2, "a", 1);
            server.daemon.commit(fixtures::schedule(vec![retire, successor])).unwrap();
        }
        let wait = Wait { name: "shop".into(), query: WaitQuery::default() };
        let first = server.lines(wait).await.next().await;
        let Some(Progress::Step { services, .. }) = first else { panic!("{first:?}") };
        let db = services.iter().find(|service| service.name == "db").unwrap();
        assert_eq!(db.doing, ["1 to stop on a once running requests have ended"], "{in_place}");
        assert_eq!(db.is_replacing(), !in_place);
    }
}
