//! Backup targets, and the backups of volumes: starting, listing and exporting them.

use crate::testing::TestDaemon;
use crate::tests::Server;
use crate::tests::jobs::runs;
use actix_web::test::read_body;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, DataReport, Maintenance, VolumeReport};
use jaco_model::entity::{Backup, Contents, DataPhase, InstanceState, Part, PartKind};
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault, WallMs};

pub(crate) const SHOP: &str = "
services:
  db: {image: 'db:1', volumes: ['data:/data'], x-jaco: {backup: {to: offsite}}}
  cache: {image: cache, volumes: ['cache:/cache']}
  web: {image: web}
volumes: {data: {name: shopdata}, cache: {}}
";

const KEY: &str = "000102030405060708090a0b0c0d0e0f";

/// The last time of the three backups of [`stock`], in milliseconds.
const NOON: u64 = 12 * 3_600_000;

pub(crate) fn target(name: &str, url: &str) -> AddBackupTarget {
    let body = AddTargetRequest {
        name: name.into(),
        url: url.into(),
        password: None,
        login: TargetLogin::S3 { access_key: "id".into(), secret_key: SecretText::new("hush") },
        host_key: None,
        prune: true,
        resume_pruning: false,
        take_over: false,
    };
    AddBackupTarget { body }
}

/// Returns a cluster of the nodes `a` and `b` with the target `offsite`.
pub(crate) async fn cluster() -> Server {
    let server = Server::of(TestDaemon::member_of(&["a", "b"]));
    server.call(target("offsite", "s3://bucket")).await.unwrap();
    server
}

/// Returns [`cluster`] with [`SHOP`], whose database runs on `a` and has the backups of [`stock`].
pub(crate) async fn shop() -> Server {
    let server = cluster().await;
    runs::apply(&server, SHOP).await;
    start(&server, "shop", "db", "shopdata");
    stock(&server, "shop/db");
    server
}

/// Runs the first replica of a service on `a`, with the volume `data` under this name.
pub(crate) fn start(server: &Server, deployment: &str, service: &str, volume: &str) {
    let replica = format!("{deployment}-{service}-0");
    let revision = server.daemon.state().deployments[deployment].revision.0;
    let steps = vec![
        fixtures::add_replica(deployment, service, 0),
        fixtures::place(&replica, 1, "a", revision),
    ];
    server.daemon.commit(fixtures::schedule(steps)).unwrap();
    let volumes = vec![VolumeReport {
        name: volume.into(),
        deployment: deployment.into(),
        key: "data".into(),
        driver: "local".into(),
        present: true,
    }];
    server.daemon.commit(Command::Report { node: "a".into(), instances: vec![], volumes }).unwrap();
    runs::report(server, &format!("{replica}.g1"), InstanceState::Running, None);
}

pub(crate) fn backup(id: &str, time: u64) -> Backup {
    let part = Part {
        kind: PartKind::Volume("data".into()),
        service: "db".into(),
        target: "/data".into(),
        replica: 0,
    };
    let contents = Contents {
        capture: "pause".into(),
        revision: 1,
        image: "db:1".into(),
        image_digest: "sha256:db:1".into(),
        parts: vec![part],
        ..Contents::default()
    };
    let (id, time) = (format!("{id:0<64}"), WallMs(time));
    Backup { id, time, size: 100, added: 10, paused: None, is_verified: true, contents }
}

/// Gives a repository the backups `aa11`, `aa22` and `bb33`, an hour apart.
pub(crate) fn stock(server: &Server, repository: &str) {
    let backups = [("aa11", NOON - 7_200_000), ("aa22", NOON - 3_599_500), ("bb33", NOON)];
    let backups = backups.map(|(id, time)| backup(id, time)).to_vec();
    server.daemon.backups.lock().unwrap().insert(repository.to_owned(), backups);
}

/// Records that this cluster has made the backups of a repository in `offsite`.
pub(crate) fn own_repository(server: &Server, repository: &str) {
    server.daemon.change(|state| {
        let target = state.backup_targets.get_mut("offsite").unwrap();
        std::sync::Arc::make_mut(target).repositories.insert(repository.to_owned());
    });
}

/// Changes the newest backup of `shop/db`.
pub(crate) fn edit_newest(server: &Server, edit: impl FnOnce(&mut Contents)) {
    let mut backups = server.daemon.backups.lock().unwrap();
    edit(&mut backups.get_mut("shop/db").unwrap().last_mut().unwrap().contents);
}

pub(crate) fn group(service: &str) -> GroupRequest {
    GroupRequest { service: service.into(), replica: None }
}

pub(crate) fn report(server: &Server, node: &str, report: DataReport) {
    server
        .daemon
        .commit(Command::ReportData { node: node.into(), report: Box::new(report) })
        .unwrap();
}

fn back_up(service: &str) -> BackUpVolumes {
    BackUpVolumes { name: "shop".into(), body: group(service) }
}

fn list(name: &str, service: &str, target: Option<&str>) -> ListVolumeBackups {
    let query =
        BackupsQuery { service: service.into(), replica: None, target: target.map(Into::into) };
    ListVolumeBackups { name: name.into(), query }
}

async fn export(server: &Server, query: ExportQuery) -> Result<String, Fault> {
    let query = ExportQuery { service: "db".into(), ..query };
    let response = server.send(ExportVolumeBackup { name: "shop".into(), query }.encode()).await?;
    Ok(String::from_utf8(read_body(response).await.into()).unwrap())
}

#[actix_web::test]
async fn a_retry_gets_the_same_password_which_the_state_lacks() {
    let mut server = Server::of(TestDaemon::member_of(&["a"]));
    let add = async |server: &Server| server.call(target("offsite", "s3://bucket")).await.unwrap();
    let before = server.daemon.state();
    server.key = Some(KEY);
    let first = add(&server).await;
    assert_eq!(add(&server).await, first);
    let (password, stored) =
        (first.password.clone().unwrap(), format!("{:?}", server.daemon.state()));
    assert!(!stored.contains(password.reveal()) && !stored.contains("hush"), "{stored}");

    // The target has the password, although the command was lost.
    server.daemon.change(|state| *state = (*before).clone());
    assert_eq!(add(&server).await, first);
    server.key = None;
    assert_ne!(add(&server).await.password, first.password);
    let mut given = target("other", "s3://other");
    given.body.password = Some(password);
    assert_eq!(server.call(given).await.unwrap().password, None);
}

#[actix_web::test]
async fn a_deployer_sees_the_names_of_targets_and_its_own_groups() {
    let server = shop().await;
    let added = server.call(target("old", "s3://foreign")).await.unwrap();
    assert_eq!((added.owned, added.warnings[0].code), (false, ErrorCode::TargetNotOwned));
    let rows = server.call(ListBackupTargets {}).await.unwrap();
    assert_eq!(
        (rows[0].url.as_deref(), &rows[0].used_by[..]),
        (Some("s3://bucket"), &["shop/db".into()][..])
    );
    let rows = server.with_token("deploy:blog").call(ListBackupTargets {}).await.unwrap();
    let bare = |name: &str, owned| TargetView {
        name: name.into(),
        owned,
        prune: true,
        ..Default::default()
    };
    assert_eq!(rows, [bare("offsite", true), bare("old", false)]);
    let swapped = server.call(target("s3://id:hush@bucket", "offsite")).await.unwrap_err();
    assert!(swapped.message.starts_with("the name of a target"), "{swapped}");
    let unknown = server.call(RemoveBackupTarget { name: "ofsite".into() }).await.unwrap_err();
    assert_eq!(unknown.detail("suggestion"), Some("offsite"));
}

#[actix_web::test]
async fn a_backup_is_followed_by_its_id_and_then_shown_with_its_volume() {
    let mut server = shop().await;
    server.key = Some(KEY);
    let started = server.call(back_up("db")).await.unwrap();
    assert_eq!(
        (&*started.node, started.phase.as_str(), started.warnings.len()),
        ("a", "waiting", 0)
    );
    assert_eq!(server.call(back_up("db")).await.unwrap(), started);
    server.key = None;
    let cancel = CancelRestore { name: "shop".into(), body: group("db") };
    assert_eq!(
        server.call(cancel).await.unwrap_err().message,
        "no restore of shop/db is in progress"
    );

    let operation = started.id;
    let get = || GetOperation { id: operation.to_string() };
    assert_eq!(server.with_token("deploy:shop").call(get()).await.unwrap(), started);
    assert_eq!(server.with_token("deploy:blog").refusal(get()).await, ErrorCode::NotFound);
    report(&server, "a", DataReport::Phase { operation, phase: DataPhase::Capturing });
    let maintenance = Maintenance { shrank_from: Some(900), ..Default::default() };
    report(
        &server,
        "a",
        DataReport::BackedUp { operation, backup: backup("cc", NOON), maintenance },
    );
    let ended = server.call(get()).await.unwrap();
    assert_eq!((ended.ended, ended.backup.unwrap().size), (true, 100));
    assert_eq!(ended.warnings[0].detail("hint"), Some("jaco volume backup shop/db --acknowledge"));
    let volumes = server.call(ListVolumes {}).await.unwrap();
    assert_eq!(volumes[0].last_backup.as_deref(), Some("1970-01-01T12:00:00Z"));
    let acknowledge = AcknowledgeBackups { name: "shop".into(), body: group("db") };
    assert_eq!(server.call(acknowledge).await.unwrap().shrank_from, Some(900));
}

#[actix_web::test]
async fn a_directory_on_the_node_of_the_data_draws_a_warning() {
    let server = shop().await;
    for (name, url, warnings) in [("far", "dir://b/backups", 0), ("near", "dir://a/backups", 1)] {
        server.call(target(name, url)).await.unwrap();
        let count = |all: &[Fault]| {
            all.iter().filter(|warning| warning.message.contains("same node")).count()
        };
        let applied = runs::apply(&server, &SHOP.replace("offsite", name)).await;
        let started = server.call(back_up("db")).await.unwrap();
        assert_eq!([count(&applied.warnings), count(&started.warnings)], [warnings; 2], "{url}");
        server.call(CancelVolumeBackup { name: "shop".into(), body: group("db") }).await.unwrap();
    }
}

#[actix_web::test]
async fn the_removal_of_a_node_warns_of_the_target_on_it() {
    let server = shop().await;
    server.call(target("near", "dir://a/backups")).await.unwrap();
    server.call(target("far", "dir://b/srv/my backups/")).await.unwrap();
    let removal = PlanNodeRemoval { name: "b".into(), query: RemoveNodeRequest { force: false } };
    let warnings = server.call(removal).await.unwrap().warnings;
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(warning.message.starts_with("b has the backup target far;"), "{warning:?}");
    assert!(warning.detail("hint").unwrap().ends_with("add far 'dir://NODE/srv/my backups'`"));
}

#[actix_web::test]
async fn with_a_target_the_deployment_need_not_exist() {
    let server = cluster().await;
    stock(&server, "gone/db");
    let fault = server.call(list("gone", "db", None)).await.unwrap_err();
    assert!(fault.detail("hint").unwrap().starts_with("--target"), "{fault:?}");
    assert_eq!(server.call(list("gone", "db", Some("offsite"))).await.unwrap().backups.len(), 3);
    assert_eq!(server.refusal(list("gone", "db", Some("onsite"))).await, ErrorCode::NotFound);
    let confined = server.with_token("deploy:gone");
    assert_eq!(confined.refusal(list("gone", "db", Some("offsite"))).await, ErrorCode::Forbidden);
    for service in ["..", "db/data", ""] {
        let refusal = server.refusal(list("gone", service, Some("offsite"))).await;
        assert_eq!(refusal, ErrorCode::ValidationFailed, "{service}");
    }
}

#[actix_web::test]
async fn a_backup_is_selected_by_its_id_or_a_time() {
    let server = shop().await;
    for (backup, at, wanted) in [
        (None, None, Ok("tar of bb33")),
        (Some("aa1"), None, Ok("tar of aa11")),
        (None, Some(NOON - 1), Ok("tar of aa22")),
        (None, Some(NOON - 3_600_000), Ok("tar of aa22")),
        (Some("1769860800"), Some(NOON), Ok("tar of bb33")),
        (Some("aa"), None, Err("the ids of 2 backups begin with aa")),
        (Some("cc"), None, Err("has no backup of shop/db whose id begins with cc")),
        (None, Some(0), Err("the oldest is of 1970-01-01T10:00:00Z")),
    ] {
        let query = ExportQuery { backup: backup.map(Into::into), at, ..Default::default() };
        match (export(&server, query).await, wanted) {
            (Ok(text), Ok(wanted)) => assert_eq!(text, wanted),
            (Err(fault), Err(wanted)) => assert!(fault.message.ends_with(wanted), "{fault}"),
            other => panic!("{backup:?} {at:?}: {other:?}"),
        }
    }
}

#[actix_web::test]
async fn a_dump_is_exported_on_request_or_if_it_is_all() {
    let server = shop().await;
    let get = async |dump| export(&server, ExportQuery { dump, ..Default::default() }).await;
    assert_eq!(get(true).await.unwrap_err().message, "backup bb330000 of shop/db has no dump");
    edit_newest(&server, |contents| contents.dump = Some("db.sql".into()));
    assert_eq!(
        [get(false).await.unwrap(), get(true).await.unwrap()],
        ["tar of bb33", "dump of bb33"]
    );
    edit_newest(&server, |contents| contents.parts.clear());
    assert_eq!(get(false).await.unwrap(), "dump of bb33");
}

#[actix_web::test]
async fn the_export_of_a_host_directory_needs_the_privileged_right() {
    let server = shop().await;
    let token = server.with_token("deploy:shop");
    export(&token, ExportQuery::default()).await.unwrap();
    edit_newest(&server, |contents| contents.parts[0].kind = PartKind::Directory);
    let fault = export(&token, ExportQuery::default()).await.unwrap_err();
    assert_eq!((fault.code, fault.detail("required")), (ErrorCode::Forbidden, Some("privileged")));
    export(&server, ExportQuery::default()).await.unwrap();
}

#[actix_web::test]
async fn no_backup_of_a_privileged_service_is_exported_without_the_right() {
    let server = shop().await;
    let token = server.with_token("deploy:shop");
    // `app` names the group now, and there is no replica 1.
    let compose = "
services:
  app: {image: app, volumes: ['data:/data:ro'], x-jaco: {backup: {to: offsite}}}
  db: {image: 'db:1', volumes: ['data:/data', '/var/run/docker.sock:/docker.sock']}
volumes: {data: {name: shopdata}}
";
    runs::apply(&server, compose).await;
    stock(&server, "shop/db@1");
    for replica in [None, Some("1".to_owned())] {
        let query = ExportQuery { replica, target: Some("offsite".into()), ..Default::default() };
        export(&server, query.clone()).await.unwrap();
        let refusal = export(&token, query).await.map_err(|fault| fault.code);
        assert_eq!(refusal, Err(ErrorCode::PrivilegedRequired));
    }
}

#[actix_web::test]
async fn only_a_deployer_reads_the_output_of_a_failed_command() {
    let server = shop().await;
    let fault =
        Fault::new(ErrorCode::HookFailed, "`backup.after` has failed").with("output", "hush");
    for is_stored in [false, true] {
        let (operation, fault) = (server.call(back_up("db")).await.unwrap().id, fault.clone());
        let outcome = if is_stored {
            let maintenance = Maintenance { fault: Some(fault), ..Default::default() };
            DataReport::BackedUp { operation, backup: backup("cc", NOON), maintenance }
        } else {
            DataReport::Failed { operation, fault }
        };
        report(&server, "a", outcome);
        for (scope, output) in [("deploy:shop", Some("hush")), ("read", None)] {
            let get = GetOperation { id: operation.to_string() };
            let view = server.with_token(scope).call(get).await.unwrap();
            let fault = view.error.iter().chain(&view.warnings).next().unwrap();
            assert_eq!(fault.detail("output"), output, "{scope}");
            assert_eq!(fault.message.starts_with("the backup is stored, but `"), is_stored);
        }
    }
}

#[actix_web::test]
async fn a_deployment_or_a_volume_names_no_group() {
    let server = shop().await;
    for word in ["shop", "shopdata"] {
        let fault = server.call(back_up(word)).await.unwrap_err();
        assert!(fault.message.ends_with("write DEPLOYMENT/SERVICE"), "{fault}");
    }
}
