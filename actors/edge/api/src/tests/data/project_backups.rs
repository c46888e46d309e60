//! The backups of a project's group, beside those that its services had before and after.

use super::volume_backups::{backup, cluster, group, own_repository, report, start, stock};
use crate::tests::Server;
use crate::tests::jobs::runs;
use actix_web::test::read_body;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures::data::directory_copy;
use jaco_model::catalog::{History, Member, Notes};
use jaco_model::command::{Command, DataReport};
use jaco_model::entity::{Contents, DataPhase, GroupKey, GroupRecord, Part, PartKind, Role};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

const WHOLE: &str = GroupKey::PROJECT;
const HOUR_MS: u64 = 3_600_000;

const LINE: &str = "x-jaco: {backup: {to: offsite}}";
const SERVICES: &str = "
services:
  db: {image: 'db:1', volumes: ['data:/data']}
  web: {image: web, volumes: ['uploads:/data']}
  worker: {image: web, volumes: ['uploads:/uploads']}
  proxy: {image: proxy}
volumes: {data: {name: shopdata}, uploads: {}}
";

/// Returns a project on `a` with the backup `cc`, which is later than three of `shop/db`.
async fn project() -> Server {
    let server = cluster().await;
    runs::apply(&server, &format!("{SERVICES}{LINE}")).await;
    start(&server, "shop", "db", "shopdata");
    stock(&server, "shop/db");
    stock_project(&server, "shop", |_| {});
    server
}

fn stock_project(server: &Server, deployment: &str, edit: impl FnOnce(&mut Contents)) {
    let mut whole = backup("cc", 13 * HOUR_MS);
    let data = whole.contents.parts[0].clone();
    let uploads =
        Part { kind: PartKind::Volume("uploads".into()), service: "web".into(), ..data.clone() };
    let dumping = Member { dump: Some("dump".into()), ..Member::default() };
    let members = [
        ("db".into(), dumping.clone()),
        ("web".into(), Member { linked: vec!["worker".into()], ..dumping }),
        ("worker".into(), Member { linked: vec!["web".into()], ..Member::default() }),
    ];
    whole.contents =
        Contents { parts: vec![data, uploads], members: members.into(), ..Contents::default() };
    edit(&mut whole.contents);
    server.daemon.backups.lock().unwrap().insert(format!("{deployment}/{WHOLE}"), vec![whole]);
}

fn of(service: &str) -> RestoreRequest {
    RestoreRequest { service: service.into(), ..Default::default() }
}

async fn plan(server: &Server, body: RestoreRequest) -> Result<String, Fault> {
    let RestorePlanView { services, backup, from, .. } =
        server.call(PlanRestore { name: "shop".into(), body }).await?;
    Ok(format!("{} from {:.2} of {from}", services.join(" "), backup.id))
}

async fn list(server: &Server, service: &str) -> VolumeBackupsView {
    let query =
        BackupsQuery { service: service.into(), replica: None, target: Some("offsite".into()) };
    server.call(ListVolumeBackups { name: "shop".into(), query }).await.unwrap()
}

async fn listed(server: &Server, service: &str) -> String {
    let view = list(server, service).await;
    Vec::from_iter(view.backups.iter().map(|backup| &backup.id[..2])).join(" ")
}

/// Returns the reasons for which the oldest backup stays.
async fn oldest_kept(server: &Server) -> String {
    list(server, WHOLE).await.backups[0].kept.as_ref().unwrap().join(" ")
}

async fn apply_restoring(server: &Server, line: &str) -> Result<AppliedView, Fault> {
    let compose = format!("{SERVICES}{line}");
    let documents = DocumentsRequest { name: "shop".into(), compose, ..Default::default() };
    let restore_from = Some("offsite".to_owned());
    server
        .call(Apply { body: ApplyRequest { documents, restore_from, ..Default::default() } })
        .await
}

/// Returns the volumes that each open operation replaces.
fn replaced(server: &Server) -> Vec<String> {
    server.daemon.state().open_operations().map(|open| open.replaced_names().join(" ")).collect()
}

#[actix_web::test]
async fn the_name_of_any_member_backs_up_the_one_group() {
    let server = project().await;
    let view = server.call(ListDataGroups { name: "shop".into() }).await.unwrap();
    assert_eq!(Vec::from_iter(view.groups.iter().map(|group| &*group.service)), [WHOLE]);
    let started = server.call(BackUpVolumes { name: "shop".into(), body: group("web") }).await;
    assert_eq!(started.unwrap().group, "shop/@project");
}

#[actix_web::test]
async fn a_member_is_restored_and_stopped_alone() {
    let server = project().await;
    assert_eq!(plan(&server, of(WHOLE)).await.unwrap(), "db web worker from cc of shop/@project");
    assert_eq!(plan(&server, of("worker")).await.unwrap(), "worker web from cc of shop/@project");

    let started =
        server.call(RestoreVolumes { name: "shop".into(), body: of("db") }).await.unwrap();
    assert_eq!(started.warnings, []);
    assert_eq!(replaced(&server), ["shopdata"]);
    let operation = started.id;
    report(&server, "a", DataReport::Phase { operation, phase: DataPhase::Filling });
    report(&server, "a", DataReport::Filled { operation, anonymous: Vec::new() });
    let state = server.daemon.state();
    let locks = state.restore_locks(&"shop".into());
    assert_eq!(Vec::from_iter(locks[0].group.services.iter().map(ToString::to_string)), ["db"]);
}

#[actix_web::test]
async fn a_member_does_not_leave_the_node_of_the_others() {
    let server = project().await;
    let onto_b = |service| RestoreRequest { node: Some("b".into()), ..of(service) };
    let earlier = RestoreRequest { backup: Some("bb".into()), ..onto_b("db") };
    for request in [onto_b("db"), earlier] {
        let fault = plan(&server, request).await.unwrap_err();
        assert!(fault.detail("hint").unwrap().contains("restore shop/ --node"), "{fault:?}");
    }
    plan(&server, onto_b(WHOLE)).await.unwrap();
}

#[actix_web::test]
async fn after_the_removal_of_the_node_a_member_is_restored_alone_only_without_the_line() {
    let server = project().await;
    server.daemon.backups.lock().unwrap().remove("shop/@project");
    server.daemon.act_as("b");
    let removal = RemoveNode { name: "a".into(), body: RemoveNodeRequest { force: true } };
    server.call(removal).await.unwrap();
    super::moves::change_node(&server, "a", |node| node.voter = false);
    server.daemon.commit(Command::ForgetNode { node: "a".into() }).unwrap();
    let fault = plan(&server, of("db")).await.unwrap_err();
    assert!(fault.message.ends_with("the other services without their data"), "{fault:?}");

    runs::apply(&server, SERVICES).await;
    let request = RestoreRequest { target: Some("offsite".into()), ..of("db") };
    assert_eq!(plan(&server, request).await.unwrap(), "db from bb of shop/db");
}

#[actix_web::test]
async fn earlier_backups_stay_listed_and_restore_only_their_service() {
    let server = project().await;
    assert_eq!(listed(&server, WHOLE).await, "aa aa bb cc");
    assert_eq!(listed(&server, "db").await, "aa aa bb cc");
    assert_eq!(listed(&server, "web").await, "cc");
    let at_noon = |service| RestoreRequest { at: Some(12 * HOUR_MS), ..of(service) };
    let by_id = RestoreRequest { backup: Some("bb".into()), ..of(WHOLE) };
    for request in [at_noon("db"), by_id] {
        assert_eq!(plan(&server, request).await.unwrap(), "db from bb of shop/db");
    }
    let fault = plan(&server, at_noon(WHOLE)).await.unwrap_err();
    assert!(fault.message.ends_with("only those of shop/db"), "{fault:?}");
}

#[actix_web::test]
async fn the_backups_of_the_project_outlast_its_line() {
    let server = project().await;
    runs::apply(&server, SERVICES).await;
    assert_eq!(listed(&server, "db").await, "aa aa bb cc");
    let request = RestoreRequest { target: Some("offsite".into()), ..of("db") };
    assert_eq!(plan(&server, request).await.unwrap(), "db from cc of shop/@project");
}

#[actix_web::test]
async fn another_deployment_gives_all_its_data_or_that_of_one_service() {
    let server = project().await;
    stock_project(&server, "live", |_| {});
    let from = |service, from: &str| RestoreRequest { from: Some(from.into()), ..of(service) };
    let whole = plan(&server, from(WHOLE, "live/@project")).await.unwrap();
    assert_eq!(whole, "db web worker from cc of live/@project");
    let fault = plan(&server, from(WHOLE, "live/db")).await.unwrap_err();
    assert_eq!(fault.code, ErrorCode::ValidationFailed);
    // The key of the saved volume is that of `web` here too.
    server
        .call(RestoreVolumes { name: "shop".into(), body: from("db", "live/worker") })
        .await
        .unwrap();
    assert_eq!(replaced(&server), ["shopdata"]);
}

#[actix_web::test]
async fn the_data_of_a_former_member_does_not_go_to_another_with_the_same_path() {
    let server = project().await;
    stock_project(&server, "shop", |contents| {
        contents.parts[1].kind = PartKind::Volume("queue".into());
        contents.parts[1].service = "redis".into();
    });
    let fault = plan(&server, of(WHOLE)).await.unwrap_err();
    assert!(fault.message.contains("the backup has volume queue at /data"), "{fault:?}");
}

#[actix_web::test]
async fn a_backup_from_before_the_start_of_a_member_is_not_said_to_be_absent() {
    let server = project().await;
    stock_project(&server, "shop", |contents| {
        contents.parts.truncate(1);
        contents.members.retain(|name, _| name.as_str() == "db");
    });
    let message = plan(&server, of("web")).await.unwrap_err().message;
    assert!(message.contains("has no backup of shop/@project with data of web"), "{message}");
}

#[actix_web::test]
async fn an_export_has_only_the_data_of_the_named_service() {
    let server = project().await;
    for (service, dump, expected) in [
        (WHOLE, false, "tar of cc00"),
        (WHOLE, true, "backup cc000000 of shop/@project has the dumps db/dump, web/dump"),
        ("db", false, "volumes/data dumps/db mounts/db of cc00"),
        ("worker", true, "web/dump of cc00"),
    ] {
        let query = ExportQuery { service: service.into(), dump, ..Default::default() };
        let text =
            match server.send(ExportVolumeBackup { name: "shop".into(), query }.encode()).await {
                Ok(response) => String::from_utf8(read_body(response).await.into()).unwrap(),
                Err(fault) => fault.message,
            };
        assert_eq!(text, expected);
    }
}

#[actix_web::test]
async fn a_new_cluster_restores_a_project_with_or_without_its_line() {
    let whole = vec!["shopdata jaco_shop_uploads"];
    for (line, expected) in [(LINE, whole), ("", vec!["shopdata", "jaco_shop_uploads"])] {
        let server = cluster().await;
        stock(&server, "shop/db");
        stock_project(&server, "shop", |_| {});
        apply_restoring(&server, line).await.unwrap();
        assert_eq!(replaced(&server), expected);
    }
}

#[actix_web::test]
async fn no_member_starts_empty_beside_the_restore_of_another() {
    let server = cluster().await;
    stock(&server, "shop/db");
    let fault = apply_restoring(&server, LINE).await.unwrap_err();
    assert!(fault.message.contains("is of shop/db alone"), "{fault:?}");

    stock_project(&server, "shop", |_| {});
    apply_restoring(&server, LINE).await.unwrap();
    let first = server.daemon.state().open_operations().next().unwrap().clone();
    let fault = Fault::new(ErrorCode::TargetUnavailable, "no answer");
    report(&server, first.node.as_str(), DataReport::Failed { operation: first.id, fault });
    assert_eq!(plan(&server, of("db")).await.unwrap_err().code, ErrorCode::InUse);
    plan(&server, of(WHOLE)).await.unwrap();
}

#[actix_web::test]
async fn an_unreadable_earlier_repository_neither_blocks_a_restore_nor_passes_for_empty() {
    let server = project().await;
    let fault = Fault::new(ErrorCode::BackupInvalid, "no key");
    server.daemon.repository_faults.lock().unwrap().insert("shop/db".into(), fault);
    let view = server.call(PlanRestore { name: "shop".into(), body: of("db") }).await.unwrap();
    assert_eq!(view.warnings[0].message, "the backups of shop/db were not read: no key");
    let earlier = RestoreRequest { backup: Some("bb".into()), ..of("db") };
    assert_eq!(plan(&server, earlier).await.unwrap_err().code, ErrorCode::BackupInvalid);
    server.daemon.backups.lock().unwrap().clear();
    assert_eq!(plan(&server, of("db")).await.unwrap_err().code, ErrorCode::BackupInvalid);
}

#[actix_web::test]
async fn a_member_takes_from_the_project_no_earlier_backup_of_another() {
    let server = project().await;
    server.daemon.backups.lock().unwrap().remove("shop/@project");
    let of_project = |service| RestoreRequest { from: Some("shop/@project".into()), ..of(service) };
    assert_eq!(plan(&server, of_project("db")).await.unwrap(), "db from bb of shop/db");
    assert_eq!(plan(&server, of_project("web")).await.unwrap_err().code, ErrorCode::NotFound);
}

#[actix_web::test]
async fn a_restore_warns_of_a_shrunken_part_whatever_the_total_is() {
    let server = project().await;
    stock(&server, "shop/@project");
    let history = Some(History { sequence: 3, is_requested: false, shrank_from: Some(110) });
    let notes = Notes { history, ..Notes::default() };
    server.daemon.backup_notes.lock().unwrap().insert(backup("bb33", 0).id, notes);
    server.daemon.backups.lock().unwrap().remove("shop/db");
    let view = server.call(PlanRestore { name: "shop".into(), body: of("db") }).await.unwrap();
    assert!(format!("{:?}", view.warnings).contains("restore --at aa220000"), "{view:?}");
}

#[actix_web::test]
async fn the_apply_and_the_list_say_that_earlier_backups_do_not_expire() {
    let server = cluster().await;
    runs::apply(&server, &SERVICES.replace("'db:1',", &format!("'db:1', {LINE},"))).await;
    start(&server, "shop", "db", "shopdata");
    stock(&server, "shop/db");
    own_repository(&server, "shop/db");
    let warnings = async |line: &str| {
        format!("{:?}", runs::apply(&server, &format!("{SERVICES}{line}")).await.warnings)
    };
    assert!(warnings(LINE).await.contains("earlier backups of shop/db in offsite stay"));
    assert_eq!(oldest_kept(&server).await, "earlier");

    own_repository(&server, "shop/@project");
    assert!(!warnings(LINE).await.contains("earlier backups"));
    assert!(warnings("").await.contains("earlier backups of shop/@project in offsite stay"));
}

#[actix_web::test]
async fn the_last_dump_of_a_member_is_shown_as_kept_once_it_is_stopped() {
    let server = cluster().await;
    let dumping =
        SERVICES.replace("'db:1',", "'db:1', x-jaco: {backup: {dump: {command: [dump]}}},");
    let line = "x-jaco: {backup: {to: offsite, files: false, keep: {last: 1}}}";
    runs::apply(&server, &format!("{dumping}{line}")).await;
    stock_project(&server, "shop", |contents| {
        contents.parts.clear();
        contents.members.retain(|name, _| name.as_str() == "db");
    });
    assert_eq!(oldest_kept(&server).await, "");
    let stop = Command::Stop { deployment: "shop".into(), services: ["db".into()].into() };
    server.daemon.commit(stop).unwrap();
    assert_eq!(oldest_kept(&server).await, "last-dump");
}

#[actix_web::test]
async fn the_list_of_a_deleted_deployment_names_its_other_repositories() {
    let server = cluster().await;
    stock_project(&server, "shop", |_| {});
    own_repository(&server, "shop/search");
    let warnings = list(&server, WHOLE).await.warnings;
    assert_eq!(warnings[0].message, "target offsite also has backups of shop/search");
}

/// Records a copy of the anonymous volume that a member has at `/data`, and returns its part.
fn add_copy(server: &Server, service: &str, number: u32, role: Role) -> Part {
    let mut copy = directory_copy(&"a".into(), service, number, role);
    copy.group = GroupKey::of_project("shop".into());
    copy.part.kind = PartKind::Anonymous;
    copy.part.service = service.into();
    let part = copy.part.clone();
    server.daemon.change(|state| {
        state.volume_copies.insert(copy.key.clone(), Arc::new(copy));
    });
    part
}

#[actix_web::test]
async fn the_hint_for_a_diverged_project_covers_each_service_and_number() {
    let server = project().await;
    add_copy(&server, "db", 1, Role::Diverged);
    add_copy(&server, "web", 0, Role::Diverged);
    let status = server.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    let hint = status.diverged_copies[0].hint.as_deref().unwrap();
    for command in [
        "`jaco cp --copy 1 --node a shop/SERVICE:PATH .`",
        "`jaco run --copy 1 --node a shop/SERVICE sh`",
        "`jaco volume rm --diverged shop --copy 0 --node a`",
        "`jaco volume rm --diverged shop --copy 1 --node a`",
    ] {
        assert!(hint.contains(command), "{hint}");
    }
}

#[actix_web::test]
async fn a_volume_has_no_last_backup_from_another_at_the_same_path() {
    let server = project().await;
    let saved = add_copy(&server, "db", 1, Role::Primary);
    add_copy(&server, "web", 1, Role::Primary);
    let record = GroupRecord {
        key: GroupKey::of_project("shop".into()),
        epoch: 0,
        since: WallMs(0),
        done_until: WallMs(0),
        last_backup: Some(jaco_fixtures::data::backup(WallMs(1), vec![saved])),
        failures: None,
        shrank_from: None,
        maintained_at: None,
        maintenance_fault: None,
        forgotten: Vec::new(),
        frequent: None,
    };
    server.daemon.change(|state| {
        state.data_groups.insert(record.key.clone(), Arc::new(record));
    });
    let mut volumes = server.call(ListVolumes {}).await.unwrap();
    volumes.retain(|volume| volume.last_backup.is_some());
    assert_eq!(Vec::from_iter(volumes.iter().map(|volume| &*volume.name)), ["db"]);
}
