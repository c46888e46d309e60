//! Local backups: their lists, who may read them, requests for one, and the backup before new code.

use super::volume_backups::{backup, cluster, group, report, start};
use crate::tests::Server;
use crate::tests::jobs::runs;
use actix_web::test::read_body;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_model::command::DataReport;
use jaco_model::entity::{NodeStatus, Part, PartKind};
use jaco_model::local_backup::{
    Incarnation, LOCAL_TARGET, LocalBackup, LocalRepository, RepositoryKey,
};
use jaco_model::new_code::{DeployBackup, NoBackup};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

const SHOP: &str = "
services:
  db: {image: 'db:1', volumes: ['data:/data']}
volumes: {data: {name: shopdata}}
";

const HOUR: u64 = 3_600_000;

async fn shop() -> Server {
    let server = cluster().await;
    runs::apply(&server, SHOP).await;
    start(&server, "shop", "db", "shopdata");
    server
}

fn present(server: &Server) -> Incarnation {
    server.daemon.state().incarnation_of(&"shop".into()).unwrap()
}

/// Reports backups by their ids and times. Each also has a host directory of another service.
fn stock(server: &Server, node: &str, incarnation: Incarnation, backups: &[(&str, u64)]) {
    let local = |(id, time): &(&str, u64)| {
        let mut backup = backup(id, *time);
        let (service, target) = ("other".into(), "/data".into());
        backup.contents.parts.push(Part { kind: PartKind::Directory, service, target, replica: 0 });
        LocalBackup { backup, request: None }
    };
    let repository = LocalRepository {
        key: RepositoryKey { deployment: "shop".into(), incarnation, node: node.into() },
        backups: backups.iter().map(local).collect(),
        size: 1,
        attempted_at: WallMs(backups[backups.len() - 1].1),
        omissions: Vec::new(),
        is_erased: false,
    };
    report(server, node, DataReport::LocalRepository(Box::new(repository)));
}

async fn list(server: &Server, target: Option<&str>) -> VolumeBackupsView {
    let query =
        BackupsQuery { service: "db".into(), replica: None, target: target.map(Into::into) };
    server.call(ListVolumeBackups { name: "shop".into(), query }).await.unwrap()
}

async fn plan(server: &Server, id: Option<&str>) -> Result<RestorePlanView, Fault> {
    let backup = id.map(Into::into);
    let body = RestoreRequest { service: "db".into(), backup, ..Default::default() };
    server.call(PlanRestore { name: "shop".into(), body }).await
}

async fn export(server: &Server, id: &str) -> Result<String, Fault> {
    let query = ExportQuery { service: "db".into(), backup: Some(id.into()), ..Default::default() };
    let response = server.send(ExportVolumeBackup { name: "shop".into(), query }.encode()).await?;
    Ok(String::from_utf8(read_body(response).await.into()).unwrap())
}

#[actix_web::test]
async fn a_token_gets_nothing_of_another_incarnation_or_group() {
    let server = shop().await;
    stock(&server, "a", Incarnation(1), &[("dd", 9 * HOUR)]);
    stock(&server, "a", present(&server), &[("aa", HOUR)]);
    let token = server.with_token("deploy:shop");
    let listed = list(&token, Some(LOCAL_TARGET)).await.backups;
    assert_eq!(Vec::from_iter(listed.iter().map(|backup| &backup.id[..2])), ["aa"]);

    let earlier = backup("dd", 0).id;
    assert_eq!(plan(&token, Some(&earlier)).await.unwrap_err().code, ErrorCode::NotFound);
    assert_eq!(export(&token, &earlier).await.unwrap_err().code, ErrorCode::NotFound);
    let query =
        SessionQuery { target: "shop/db".into(), backup: Some(earlier), ..Default::default() };
    let body = CopyRequest::Download { path: "/data".into(), follow_link: false };
    assert_eq!(token.refusal(CopyFiles { query, body }).await, ErrorCode::NotFound);

    let directory = backup("aa", 0).contents.parts[0].directory();
    assert_eq!(export(&token, "aa").await.unwrap(), format!("{directory} of aa00"));
}

#[actix_web::test]
async fn an_id_may_repeat_and_a_node_that_is_down_is_only_listed() {
    let server = shop().await;
    stock(&server, "b", present(&server), &[("bb", HOUR)]);
    stock(&server, "a", present(&server), &[("aa", 2 * HOUR), ("aa", 3 * HOUR)]);
    server.daemon.change(|state| {
        Arc::make_mut(state.nodes.get_mut("b").unwrap()).status = NodeStatus::Down;
    });
    let view = list(&server, None).await;
    let hosts = Vec::from_iter(view.backups.iter().filter_map(|backup| backup.host.as_deref()));
    assert_eq!((view.target.as_str(), hosts), (LOCAL_TARGET, vec!["b", "a", "a"]));
    for id in [None, Some("aa")] {
        assert_eq!(plan(&server, id).await.unwrap().backup.time, "1970-01-01T03:00:00Z");
    }
    let refusal = export(&server, "bb").await.unwrap_err();
    assert_eq!(refusal.message, "the local backup is on b, which is down");
    let last_local = list(&server, Some("offsite")).await.last_local_backup;
    assert_eq!(last_local.as_deref(), Some("1970-01-01T03:00:00Z"));
}

#[actix_web::test]
async fn only_a_later_attempt_answers_a_request() {
    let server = shop().await;
    let groups = server.call(ListDataGroups { name: "shop".into() }).await.unwrap().groups;
    assert!(groups[0].gets_local_backups);
    let back_up = || BackUpVolumes { name: "shop".into(), body: group("db") };
    let started = server.call(back_up()).await.unwrap();
    let get = || GetOperation { id: started.id.to_string() };
    let at = server.daemon.state().deployments["shop"].backup_requests[0].at.0;
    stock(&server, "a", present(&server), &[("aa", at - 1)]);
    assert!(!server.call(get()).await.unwrap().ended);
    stock(&server, "a", present(&server), &[("aa", at - 1), ("bb", at)]);
    assert!(server.call(get()).await.unwrap().backup.unwrap().id.starts_with("bb"));
    assert_eq!(list(&server, None).await.backups[1].cause.as_deref(), Some("requested"));
    assert_eq!(server.with_token("deploy:blog").refusal(get()).await, ErrorCode::NotFound);

    runs::apply(&server, &format!("{SHOP}x-jaco: {{backup: false}}")).await;
    let message = server.call(back_up()).await.unwrap_err().message;
    assert!(message.ends_with("leave it out, because it has `backup: false`"), "{message}");
    let groups = server.call(ListDataGroups { name: "shop".into() }).await.unwrap().groups;
    assert!(groups[0].has_local_backups && !groups[0].gets_local_backups);
}

#[actix_web::test]
async fn the_history_says_why_new_code_has_no_backup() {
    let server = shop().await;
    server.daemon.await_local_backups();
    let applied = runs::apply(&server, &SHOP.replace("db:1", "db:2")).await;
    assert_eq!(applied.backup.unwrap().state, DeployBackupState::Pending);
    let request = server.daemon.state().pending_code(&"shop".into()).unwrap().request;
    let outcome = DeployBackup::Missing(NoBackup::Omitted(Vec::new()));
    report(&server, "a", DataReport::DeployBackup { deployment: "shop".into(), request, outcome });
    let history = server.call(GetHistory { name: "shop".into() }).await.unwrap();
    let reason = history[0].backup.as_ref().unwrap().reason.as_deref();
    assert_eq!((reason, &history[1].backup), (Some("its host had no data yet"), &None));
}

#[actix_web::test]
async fn a_list_has_no_cause_that_the_state_cannot_tell() {
    let server = shop().await;
    server.call(BackUpVolumes { name: "shop".into(), body: group("db") }).await.unwrap();
    let at = server.daemon.state().deployments["shop"].backup_requests[0].at.0;
    // The first is from before this history, and the request's own backup is gone.
    let backups = [("aa", 0), ("bb", at + 24 * HOUR), ("cc", at + 48 * HOUR)];
    stock(&server, "a", present(&server), &backups);
    let listed = list(&server, None).await.backups;
    let causes = Vec::from_iter(listed.iter().map(|backup| backup.cause.as_deref()));
    assert_eq!(causes, [None, None, Some("scheduled")]);
    assert_eq!(listed[0].revision, 0);
}
