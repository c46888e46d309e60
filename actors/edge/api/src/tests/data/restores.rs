//! Restores of volumes: in place, from another deployment and before the first start.

use super::volume_backups::{
    SHOP, backup, cluster, edit_newest, group, own_repository, report, shop, stock, target,
};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, DataReport, DataStep, Step};
use jaco_model::entity::{
    CopyKey, DataPhase, GroupKey, Node, NodeStatus, Part, PartKind, Role, Slot, VolumeCopy,
    WrittenDirectory,
};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

fn of_db() -> RestoreRequest {
    RestoreRequest { service: "db".into(), ..Default::default() }
}

fn plan(body: RestoreRequest) -> PlanRestore {
    PlanRestore { name: "shop".into(), body }
}

fn documents(compose: &str) -> DocumentsRequest {
    DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() }
}

async fn apply_restoring(server: &Server) -> Result<AppliedView, Fault> {
    apply_restoring_with(server, SHOP).await
}

async fn apply_restoring_with(server: &Server, compose: &str) -> Result<AppliedView, Fault> {
    let restore_from = Some("offsite".to_owned());
    let body = ApplyRequest { documents: documents(compose), restore_from, ..Default::default() };
    server.call(Apply { body }).await
}

fn change_node(server: &Server, name: &str, change: impl FnOnce(&mut Node)) {
    server.daemon.change(|state| change(Arc::make_mut(state.nodes.get_mut(name).unwrap())));
}

#[actix_web::test]
async fn a_restore_stays_on_the_node_of_the_data_unless_the_user_names_another() {
    let server = shop().await;
    let before = server.daemon.state();
    let view = server.call(plan(of_db())).await.unwrap();
    assert_eq!((&*view.node, &view.backup.id[..4], view.warnings.len()), ("a", "bb33", 0));
    assert_eq!(server.daemon.state(), before);

    change_node(&server, "a", |node| node.status = NodeStatus::Down);
    let fault = server.call(plan(of_db())).await.unwrap_err();
    assert!(fault.detail("hint").unwrap().contains("--node"), "{fault:?}");
    let onto_b = || plan(RestoreRequest { node: Some("b".into()), ..of_db() });
    assert_eq!(server.call(onto_b()).await.unwrap().node, "b");
    change_node(&server, "b", |node| node.schedulable = false);
    assert_eq!(server.call(onto_b()).await.unwrap_err().message, "b cannot run shop/db: cordoned");
}

/// Returns a shop whose target lacks its last backup, and the id of that.
async fn with_unlisted_backup() -> (Server, String) {
    let server = shop().await;
    let started = server.call(BackUpVolumes { name: "shop".into(), body: group("db") }).await;
    let (operation, backup) = (started.unwrap().id, backup("cc", 24 * 3_600_000));
    let (id, maintenance) = (backup.id.clone(), <_>::default());
    report(&server, "a", DataReport::Phase { operation, phase: DataPhase::Capturing });
    report(&server, "a", DataReport::BackedUp { operation, backup, maintenance });
    (server, id)
}

#[actix_web::test]
async fn a_restore_of_the_newest_backup_says_that_a_later_one_is_lost() {
    let (server, _) = with_unlisted_backup().await;
    let warnings = server.call(plan(of_db())).await.unwrap().warnings;
    assert!(warnings[0].message.starts_with("target offsite lacks the last backup of shop/db"));
    let chosen = RestoreRequest { backup: Some("bb".into()), ..of_db() };
    assert_eq!(server.call(plan(chosen)).await.unwrap().warnings, []);
}

#[actix_web::test]
async fn only_the_whole_id_of_the_last_backup_needs_no_listing() {
    let (server, id) = with_unlisted_backup().await;
    server.call(target("other", "s3://other")).await.unwrap();
    let of = |id: &str, target: &str| {
        plan(RestoreRequest { backup: Some(id.into()), target: Some(target.into()), ..of_db() })
    };
    assert_eq!(server.call(of(&id, "offsite")).await.unwrap().backup.id, id);
    assert_eq!(server.refusal(of("cc", "offsite")).await, ErrorCode::NotFound);
    assert_eq!(server.refusal(of(&id, "other")).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn a_restore_onto_the_node_of_the_target_draws_a_warning() {
    let server = shop().await;
    server.daemon.change(|state| {
        Arc::make_mut(state.backup_targets.get_mut("offsite").unwrap()).url = "dir://b/x".into();
    });
    let onto_b = plan(RestoreRequest { node: Some("b".into()), ..of_db() });
    let warnings = server.call(onto_b).await.unwrap().warnings;
    assert!(warnings[0].message.starts_with("target offsite is on b,"), "{warnings:?}");
}

#[actix_web::test]
async fn a_restore_says_that_another_image_has_made_the_backup() {
    let server = shop().await;
    for (image, digest, wanted) in [
        ("db:0", "sha256:0", "db:0, and shop/db has db:1"),
        ("db:1", "sha256:0", "db:1 (sha256:0), and shop/db has sha256:db:1"),
    ] {
        edit_newest(&server, |contents| {
            (contents.image, contents.image_digest) = (image.into(), digest.into())
        });
        let warnings = server.call(plan(of_db())).await.unwrap().warnings;
        assert_eq!(warnings[0].message, format!("the backup was made by another image: {wanted}"));
    }
}

#[actix_web::test]
async fn a_restore_names_the_data_that_it_leaves_out() {
    let server = shop().await;
    let warning =
        async || server.call(plan(of_db())).await.unwrap().warnings.pop().unwrap().message;
    let logs = SHOP.replace("['data:/data']", "['data:/data', '/logs']");
    runs::apply(&server, &logs).await;
    assert_eq!(warning().await, "shop/db gets nothing for /logs of db, which the backup lacks");
    runs::apply(&server, SHOP).await;
    edit_newest(&server, |contents| {
        let kind = PartKind::Volume("old".into());
        contents.parts.push(Part { kind, service: "db".into(), target: "/old".into(), replica: 0 });
    });
    assert_eq!(warning().await, "shop/db has no place for /old of db, which the backup has");
}

#[actix_web::test]
async fn a_restore_from_another_deployment_needs_both_scopes() {
    let server = shop().await;
    stock(&server, "prod/db");
    let body = RestoreRequest { from: Some("prod/db".into()), ..of_db() };
    let restore = || RestoreVolumes { name: "shop".into(), body: body.clone() };
    assert_eq!(
        server.with_token("deploy:shop,read").refusal(restore()).await,
        ErrorCode::Forbidden
    );
    let token = server.with_token("deploy:shop,deploy:prod");
    assert_eq!(token.call(plan(body.clone())).await.unwrap().from, "prod/db");
    assert_eq!(token.call(restore()).await.unwrap().kind, OperationKind::Restore);
}

#[actix_web::test]
async fn data_that_cannot_be_replaced_is_refused_before_the_question() {
    let server = shop().await;
    let external = SHOP.replace("{name: shopdata}", "{name: shopdata, external: true}");
    let several = SHOP
        .replace("{name: shopdata}", "{x-jaco: {per_replica: true}}")
        .replace("image: 'db:1',", "image: 'db:1', deploy: {replicas: 2},");
    for (compose, wanted) in [(external, "external"), (several, "--replica")] {
        runs::apply(&server, &compose).await;
        let fault = server.call(plan(of_db())).await.unwrap_err();
        assert!(format!("{fault:?}").contains(wanted), "{fault:?}");
    }
}

#[actix_web::test]
async fn the_copies_of_a_restore_are_listed_and_the_retired_one_can_be_removed() {
    let server = shop().await;
    change_node(&server, "a", |node| node.status = NodeStatus::Down);
    let body = RestoreRequest { node: Some("b".into()), ..of_db() };
    let operation = server.call(RestoreVolumes { name: "shop".into(), body }).await.unwrap().id;
    let rows = async || {
        let volumes = server.call(ListVolumes {}).await.unwrap().into_iter();
        Vec::from_iter(volumes.map(|volume| {
            format!("{} {} {} {}", volume.name, volume.host, volume.copy, volume.role)
        }))
    };
    assert_eq!(rows().await, ["shopdata a 0 primary", "shopdata b 1 filling"]);
    report(&server, "b", DataReport::Phase { operation, phase: DataPhase::Filling });
    report(&server, "b", DataReport::Filled { operation, anonymous: Vec::new() });
    let switch = Step::Data { change: DataStep::Switch { operation } };
    server.daemon.commit(fixtures::schedule(vec![switch])).unwrap();
    assert_eq!(rows().await, ["shopdata b 1 primary", "shopdata a 0 retired"]);

    let body = PlanRequest { documents: documents(SHOP), ..Default::default() };
    let view = server.call(Plan { body }).await.unwrap().plan;
    assert_eq!(view.without_backup, [["cache"]]);
    assert!(
        view.warnings.iter().any(|warning| warning.message.contains("shopdata.c1")),
        "{view:?}"
    );

    let switched = server.daemon.state();
    let remove = RemoveNode { name: "a".into(), body: RemoveNodeRequest { force: true } };
    assert_eq!(server.call(remove).await.unwrap().abandoned_copies, ["shopdata"]);
    server.daemon.change(|state| *state = (*switched).clone());
    let remove =
        |copy| RemoveVolume { name: "shopdata".into(), query: VolumeQuery { node: None, copy } };
    assert_eq!(server.refusal(remove(Some(2))).await, ErrorCode::NotFound);
    server.call(remove(Some(1))).await.unwrap_err();
    assert_eq!(server.call(remove(Some(0))).await.unwrap().host, "a");
    assert_eq!(rows().await, ["shopdata b 1 primary", "shopdata a 0 removing"]);
}

#[actix_web::test]
async fn a_first_apply_restores_what_has_a_backup_and_tries_again_after_a_failure() {
    let server = cluster().await;
    let fault = apply_restoring(&server).await.unwrap_err();
    assert_eq!(fault.message, "target offsite has no backup of the files of shop/cache, shop/db");
    assert!(server.daemon.state().deployments.is_empty());

    stock(&server, "shop/db");
    let applied = apply_restoring(&server).await.unwrap();
    let [first] = &applied.restores[..] else { panic!("{applied:?}") };
    assert_eq!((&*first.group, &first.backup.as_ref().unwrap().id[..4]), ("shop/db", "bb33"));
    assert!(
        applied.warnings.iter().any(|warning| warning.message.ends_with("of shop/cache")),
        "{applied:?}"
    );
    assert_eq!(apply_restoring(&server).await.unwrap().restores, applied.restores);

    let fault = Fault::new(ErrorCode::NoSpace, "the disk is full");
    report(&server, &first.node, DataReport::Failed { operation: first.id, fault });
    let cancel = CancelVolumeBackup { name: "shop".into(), body: group("db") };
    assert_eq!(server.refusal(cancel).await, ErrorCode::NotFound);
    let again = apply_restoring(&server).await.unwrap().restores;
    assert!(
        matches!(&again[..], [restore] if restore.id > first.id && !restore.ended),
        "{again:?}"
    );
}

#[actix_web::test]
async fn an_apply_restores_a_group_with_data_only_once_its_node_is_removed() {
    let server = shop().await;
    stock(&server, "shop/cache");
    let mut backups = server.daemon.backups.lock().unwrap().clone();
    let part = &mut backups.get_mut("shop/cache").unwrap().last_mut().unwrap().contents.parts[0];
    part.kind = PartKind::Volume("cache".into());
    *server.daemon.backups.lock().unwrap() = backups;
    let restored = async || {
        let restores = apply_restoring(&server).await.unwrap().restores.into_iter();
        Vec::from_iter(restores.map(|restore| format!("{} on {}", restore.group, restore.node)))
    };
    assert_eq!(restored().await, ["shop/cache on b"]);
    change_node(&server, "a", |node| node.status = NodeStatus::Down);
    assert_eq!(restored().await, ["shop/cache on b"]);
    let warnings = apply_restoring(&server).await.unwrap().warnings;
    assert!(
        warnings.iter().any(|warning| warning.message.ends_with("on a, which is down")),
        "{warnings:?}"
    );
    server.daemon.act_as("b");
    server
        .call(RemoveNode { name: "a".into(), body: RemoveNodeRequest { force: true } })
        .await
        .unwrap();
    change_node(&server, "a", |node| node.voter = false);
    server.daemon.commit(Command::ForgetNode { node: "a".into() }).unwrap();
    assert_eq!(restored().await, ["shop/cache on b", "shop/db on b"]);
}

const DIRECTORIES: &str = "
services:
  db: {image: 'db:1', volumes: ['/srv/abs:/data', '/srv/logs:/logs'], x-jaco: {backup: {to: offsite}}}
";

/// Returns a cluster with the records that a deleted [`DIRECTORIES`] leaves after a restore on `b`.
async fn after_a_deletion() -> Server {
    let (server, name, slot) = (cluster().await, "/srv/abs".to_owned(), Slot::Index(0));
    stock(&server, "shop/db");
    own_repository(&server, "shop/db");
    let directory =
        WrittenDirectory { path: name.clone(), slot: slot.clone(), deployment: "shop".into() };
    change_node(&server, "b", |node| node.directories.push(directory));
    let copy = VolumeCopy {
        key: CopyKey { name, node: "b".into(), number: 1 },
        group: GroupKey { deployment: "shop".into(), service: "db".into(), slot },
        part: Part {
            kind: PartKind::Directory,
            service: "db".into(),
            target: "/data".into(),
            replica: 0,
        },
        role: Role::Primary,
        epoch: 1,
        data_as_of: WallMs(0),
        changed_at: WallMs(0),
        is_marked: true,
        unsaved: None,
        is_expired: false,
        divergence: None,
        takeover: None,
        precedes_unclean_boot: false,
        is_retired_by_undo: false,
    };
    server.daemon.change(|state| _ = state.volume_copies.insert(copy.key.clone(), copy.into()));
    server
}

#[actix_web::test]
async fn an_apply_restores_recorded_data_that_is_gone_and_says_where_any_other_is() {
    for (existing, empty, kept) in [
        (&[][..], &[][..], None),
        (&["/srv/abs"], &["/srv/abs"], None),
        (&["/srv/abs", "/srv/logs"], &[], Some("b has its data in /srv/abs, /srv/logs;")),
        (&["/srv/logs"], &[], Some("b has its data in /srv/logs, but nothing in /srv/abs;")),
    ] {
        let server = after_a_deletion().await;
        let inventory = jaco_inspect::Inventory {
            paths: existing.iter().map(|path| ((*path).to_owned(), true)).collect(),
            empty_paths: empty.iter().map(|path: &&str| (*path).to_owned()).collect(),
            ..Default::default()
        };
        server.daemon.hosts.lock().unwrap().insert("b".into(), inventory);
        let applied = apply_restoring_with(&server, DIRECTORIES).await.unwrap();
        let nodes = Vec::from_iter(applied.restores.iter().map(|restore| &*restore.node));
        assert_eq!(nodes, if kept.is_some() { &[][..] } else { &["b"] }, "{existing:?}");
        let warning =
            applied.warnings.iter().find(|warning| warning.message.contains("is not restored"));
        let is_right = |text| warning.is_some_and(|warning| warning.message.contains(text));
        assert!(kept.map_or(warning.is_none(), is_right), "{warning:?}");
    }
}

#[actix_web::test]
async fn a_restored_directory_is_forgotten_once_no_service_has_it() {
    let server = after_a_deletion().await;
    let remove = || RemoveVolume { name: "/srv/abs".into(), query: VolumeQuery::default() };
    runs::apply(&server, DIRECTORIES).await;
    assert_eq!(server.refusal(remove()).await, ErrorCode::InUse);
    runs::apply(&server, SHOP).await;
    assert!(server.call(remove()).await.unwrap().data_kept);
    assert_eq!(server.call(ListVolumes {}).await.unwrap(), []);
}

#[actix_web::test]
async fn the_only_part_of_a_backup_needs_a_match_too() {
    let server = shop().await;
    edit_newest(&server, |contents| {
        (contents.parts[0].kind, contents.parts[0].target) =
            (PartKind::Volume("nv".into()), "/d".into());
    });
    let fault = server.call(plan(of_db())).await.unwrap_err();
    let sides = "the backup has volume nv at /d, but shop/db has volume data at /data";
    assert!(fault.message.ends_with(sides), "{fault}");
}

#[actix_web::test]
async fn a_renamed_service_is_told_where_its_backups_are() {
    let server = shop().await;
    let back_up = BackUpVolumes { name: "shop".into(), body: group("db") };
    let operation = server.call(back_up).await.unwrap().id;
    report(&server, "a", DataReport::Opened { operation });
    let renamed = SHOP.replace("  db:", "  pg:");
    for (compose, count) in [(SHOP, 0), (&*renamed, 1)] {
        let body = PlanRequest { documents: documents(compose), ..Default::default() };
        let planned = server.call(Plan { body }).await.unwrap().plan.warnings;
        for warnings in [planned, runs::apply(&server, compose).await.warnings] {
            let advice = "`jaco volume restore shop/pg --from shop/db`";
            assert_eq!(
                warnings.iter().filter(|warning| warning.message.contains(advice)).count(),
                count
            );
        }
    }
    let of_pg = RestoreRequest { service: "pg".into(), ..of_db() };
    let query = BackupsQuery { service: "pg".into(), replica: None, target: None };
    let elsewhere = "services: {new: {image: new, volumes: ['new:/new']}}\nvolumes: {new: {}}";
    for fault in [
        server.call(plan(of_pg.clone())).await.unwrap_err(),
        server.call(ListVolumeBackups { name: "shop".into(), query }).await.unwrap_err(),
        apply_restoring_with(&server, elsewhere).await.unwrap_err(),
    ] {
        assert!(fault.message.contains("; it has those of shop/db"), "{fault}");
    }
    server.call(plan(RestoreRequest { from: Some("shop/db".into()), ..of_pg })).await.unwrap();
}
