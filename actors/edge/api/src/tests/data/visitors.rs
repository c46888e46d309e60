//! The effect on visitors in the responses to a move, a restore and a backup.

use super::moves::{GB, begin, of_db, set_room, set_size};
use super::volume_backups::{cluster, group, start, stock};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::{RestoreRequest, VisitorsView};
use jaco_endpoints::{BackUpVolumes, PlanMove, PlanRestore};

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
