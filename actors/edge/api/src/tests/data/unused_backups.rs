//! An apply says so if a group would start empty beside its backups, or if it restores nothing.

use super::volume_backups::{SHOP, cluster, own_repository, shop, stock};
use crate::tests::Server;
use jaco_endpoints::view::*;
use jaco_endpoints::{Apply, Plan};
use jaco_model::{ErrorCode, Fault};
use std::sync::atomic::Ordering;

fn documents(compose: &str) -> DocumentsRequest {
    DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() }
}

fn request(compose: &str) -> ApplyRequest {
    ApplyRequest { documents: documents(compose), ..Default::default() }
}

async fn warnings(server: &Server, body: ApplyRequest) -> Result<String, Fault> {
    let warnings = server.call(Apply { body }).await?.warnings;
    Ok(Vec::from_iter(warnings.into_iter().map(|warning| warning.message)).join("\n"))
}

/// Returns a cluster without deployments whose target has backups of `shop/db`.
async fn beside_backups() -> Server {
    let server = cluster().await;
    stock(&server, "shop/db");
    server
}

fn give_volume(server: &Server, name: &str) {
    let mut hosts = server.daemon.hosts.lock().unwrap();
    hosts.entry("b".into()).or_default().volumes.insert(name.to_owned(), false);
}

#[actix_web::test]
async fn a_first_apply_beside_backups_needs_a_choice() {
    let server = beside_backups().await;
    let fault = warnings(&server, request(SHOP)).await.unwrap_err();
    assert_eq!(fault.code, ErrorCode::AlreadyExists);
    assert!(fault.message.starts_with("shop/db would start empty, although target offsite"));
    assert!(fault.detail("hint").unwrap().starts_with("--restore-from offsite"));
    assert!(server.daemon.state().deployments.is_empty());
    let body = PlanRequest { documents: documents(SHOP), ..Default::default() };
    assert!(server.call(Plan { body }).await.unwrap().plan.warnings.contains(&fault));

    let mut afresh = request(SHOP);
    afresh.documents.project.get_or_insert_default().volumes = Some(VolumeChoice::New);
    assert_eq!(warnings(&server, afresh).await.unwrap(), "");
    assert_eq!(warnings(&server, request(SHOP)).await.unwrap(), "");
}

#[actix_web::test]
async fn the_target_is_asked_once_for_the_backups_of_all_services() {
    let server = cluster().await;
    stock(&server, "shop/db29");
    let service = |n| {
        let backup = "x-jaco: {backup: {to: offsite}}";
        format!("  db{n}: {{image: db, volumes: ['data{n}:/data'], {backup}}}\n")
    };
    let services = String::from_iter((0..30).map(service));
    let volumes = String::from_iter((0..30).map(|n| format!("  data{n}:\n")));
    let compose = format!("services:\n{services}volumes:\n{volumes}");
    let fault = warnings(&server, request(&compose)).await.unwrap_err();
    assert!(fault.message.starts_with("shop/db29 would start empty"), "{fault}");
    assert_eq!(server.daemon.n_listings.load(Ordering::Relaxed), 1);
}

#[actix_web::test]
async fn only_a_directory_without_content_is_empty() {
    let compose = SHOP.replace("data:/data", "/srv/db:/data");
    let server = beside_backups().await;
    warnings(&server, request(&compose)).await.unwrap_err();
    server.daemon.hosts.lock().unwrap().entry("b".into()).or_default().paths =
        [("/srv/db".to_owned(), true)].into();
    assert_eq!(warnings(&server, request(&compose)).await.unwrap(), "");
}

#[actix_web::test]
async fn data_on_a_host_needs_no_backup_unless_a_part_is_missing() {
    let server = beside_backups().await;
    give_volume(&server, "shopdata");
    assert_eq!(warnings(&server, request(SHOP)).await.unwrap(), "");

    let server = beside_backups().await;
    give_volume(&server, "jaco_shop_cache");
    let both = SHOP.replace("['data:/data']", "['data:/data', 'cache:/cache']");
    let text = warnings(&server, request(&both)).await.unwrap();
    assert!(text.starts_with("shop/db starts with nothing in /data, although"), "{text}");
}

#[actix_web::test]
async fn a_cluster_that_has_made_the_backups_only_warns() {
    let without_key = SHOP.replace(", x-jaco: {backup: {to: offsite}}", "");
    for (compose, advice) in [(SHOP, "shop/db`"), (&without_key, "shop/db --target offsite`")] {
        let server = beside_backups().await;
        own_repository(&server, "shop/db");
        let text = warnings(&server, request(compose)).await.unwrap();
        assert!(text.starts_with("shop/db starts empty, although"), "{text}");
        assert!(text.contains(&format!("`jaco volume restore {advice}")), "{text}");
    }
}

#[actix_web::test]
async fn a_late_restore_from_names_the_command_that_replaces_data() {
    let server = shop().await;
    let only_db = "services: {db: {image: 'db:1', volumes: ['data:/data'], x-jaco: {backup: {to: offsite}}}}\n\
                   volumes: {data: {name: shopdata}}";
    let body = ApplyRequest { restore_from: Some("offsite".into()), ..request(only_db) };
    let text = warnings(&server, body).await.unwrap();
    let expected = "shop/db is not restored: it runs on the data that it has on a; \
                    `jaco volume restore shop/db` replaces it by a backup";
    assert!(text.starts_with(expected), "{text}");
}

#[actix_web::test]
async fn a_start_beside_a_snapshot_that_cannot_be_read_is_named() {
    let server = cluster().await;
    server.daemon.unreadable_snapshots.lock().unwrap().push("aa110000".to_owned());
    let said = warnings(&server, request(SHOP)).await.unwrap();
    assert!(said.contains("shop/db starts without the data of snapshot aa110000"), "{said}");
}
