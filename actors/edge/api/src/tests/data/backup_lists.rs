//! The choice of a backup, and all that is said before one is forgotten or left incomplete.

use super::volume_backups::{SHOP, backup, cluster, group, report, shop, stock};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_model::catalog::{History, Notes};
use jaco_model::command::{DataReport, Maintenance};
use jaco_model::entity::{Backup, ForgottenBackup, InstanceState, Part, PartKind};
use jaco_model::{ErrorCode, WallMs};
use jaco_queries::take_over_commands;
use std::sync::Arc;

fn documents(compose: &str) -> DocumentsRequest {
    DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() }
}

fn with_backup(keys: &str) -> String {
    SHOP.replace("to: offsite", &format!("to: offsite, {keys}"))
}

/// Changes the backups of [`stock`].
fn edit(server: &Server, change: impl FnOnce(&mut Vec<Backup>)) {
    change(server.daemon.backups.lock().unwrap().get_mut("shop/db").unwrap());
}

fn annotate(server: &Server, id: &str, notes: Notes) {
    server.daemon.backup_notes.lock().unwrap().insert(backup(id, 0).id, notes);
}

fn says(warnings: &[Warning], text: &str) -> bool {
    warnings.iter().any(|warning| warning.message.contains(text))
}

async fn list(server: &Server) -> VolumeBackupsView {
    let query = BackupsQuery { service: "db".into(), ..Default::default() };
    server.call(ListVolumeBackups { name: "shop".into(), query }).await.unwrap()
}

async fn kept(server: &Server) -> Vec<String> {
    list(server).await.backups.into_iter().map(|backup| backup.kept.unwrap().join(" ")).collect()
}

async fn plan_restore(server: &Server) -> RestorePlanView {
    let body = RestoreRequest { service: "db".into(), ..Default::default() };
    server.call(PlanRestore { name: "shop".into(), body }).await.unwrap()
}

#[actix_web::test]
async fn a_lowered_keep_and_the_list_name_the_backups_that_will_be_forgotten() {
    let server = shop().await;
    let plan = async |keys| {
        server
            .call(Plan {
                body: PlanRequest {
                    documents: documents(&with_backup(keys)),
                    ..Default::default()
                },
            })
            .await
            .unwrap()
            .plan
            .warnings
    };
    assert!(!says(&plan("keep: {last: 9, daily: 7, weekly: 4, monthly: 6}").await, "forgets"));
    let warnings = plan("keep: {last: 2}").await;
    assert!(
        says(&warnings, "forgets aa110000 of 1970-01-01T10:00:00Z, aa220000 of"),
        "{warnings:?}"
    );
    runs::apply(&server, &with_backup("keep: {last: 2}")).await;
    assert_eq!(kept(&server).await, ["", "", "last"]);
    edit(&server, |backups| backups[2].size = 1);
    assert_eq!(kept(&server).await, ["shrunk", "shrunk", "last"]);
}

#[actix_web::test]
async fn the_last_backup_names_those_that_it_has_forgotten() {
    let server = shop().await;
    let started = server.call(BackUpVolumes { name: "shop".into(), body: group("db") }).await;
    let operation = started.unwrap().id;
    let forgotten = vec![ForgottenBackup { id: backup("aa11", 0).id, time: WallMs(0) }];
    let maintenance = Maintenance { forgotten, ..Default::default() };
    report(&server, "a", DataReport::BackedUp { operation, backup: backup("cc", 1), maintenance });
    let ended = server.call(GetOperation { id: operation.to_string() }).await.unwrap();
    assert!(ended.forgotten[0].id.starts_with("aa11"));
    let events = format!("{:?}", server.daemon.state().events);
    assert!(events.contains("forgotten in offsite: aa110000 of 1970"), "{events}");
}

#[actix_web::test]
async fn a_first_restore_of_a_shrunken_backup_names_the_whole_one() {
    let server = cluster().await;
    stock(&server, "shop/db");
    edit(&server, |backups| backups[2].size = 0);
    let history = Some(History { sequence: 3, is_requested: false, shrank_from: Some(100) });
    // The first is a backup of version 0.6.0.
    for notes in [Notes::default(), Notes { history, ..Notes::default() }] {
        annotate(&server, "bb33", notes);
        let before = server.daemon.state();
        let restore_from = Some("offsite".to_owned());
        let body = ApplyRequest { documents: documents(SHOP), restore_from, ..Default::default() };
        let warnings = server.call(Apply { body }).await.unwrap().warnings;
        assert!(says(&warnings, "restore --at aa220000"), "{warnings:?}");
        server.daemon.change(|state| *state = (*before).clone());
    }
}

#[actix_web::test]
async fn a_backup_from_the_future_is_not_the_default() {
    let server = shop().await;
    edit(&server, |backups| backups.push(backup("ff", 200 * 365 * 86_400_000)));
    let plan = plan_restore(&server).await;
    assert!(plan.backup.id.starts_with("bb33") && says(&plan.warnings, "ff000000"), "{plan:?}");
}

#[actix_web::test]
async fn known_damage_is_listed_and_said_before_a_restore() {
    let server = shop().await;
    annotate(&server, "bb33", Notes { is_damaged: true, ..Notes::default() });
    let listed = list(&server).await;
    assert!(listed.backups[2].damaged && listed.warnings[0].code == ErrorCode::BackupInvalid);
    assert!(says(&plan_restore(&server).await.warnings, "restore --at aa220000"));
}

#[actix_web::test]
async fn the_mounts_of_a_foreign_snapshot_need_the_right_and_fill_the_volumes_of_the_image() {
    let server = shop().await;
    annotate(&server, "bb33", Notes { is_foreign: true, ..Notes::default() });
    edit(&server, |backups| {
        let parts = &mut backups[2].contents.parts;
        parts[0].target.clear();
        parts.push(Part {
            kind: PartKind::Directory,
            service: "db".into(),
            target: "/logs".into(),
            replica: 0,
        });
    });
    let body = RestoreRequest { service: "db".into(), ..Default::default() };
    let restore = || RestoreVolumes { name: "shop".into(), body: body.clone() };
    assert_eq!(server.with_token("deploy:shop").refusal(restore()).await, ErrorCode::Forbidden);
    server.call(restore()).await.unwrap();
    assert_eq!(server.daemon.state().volume_copies.len(), 2);
}

#[actix_web::test]
async fn the_backup_of_a_service_that_does_not_run_says_that_it_has_no_dump() {
    let server = shop().await;
    runs::apply(&server, &with_backup("dump: {command: [dump]}")).await;
    for (state, is_omitted) in [(InstanceState::Running, false), (InstanceState::Failed, true)] {
        runs::report(&server, "shop-db-0.g1", state, None);
        let started = server.call(BackUpVolumes { name: "shop".into(), body: group("db") }).await;
        assert_eq!(says(&started.unwrap().warnings, "no dump"), is_omitted);
        server.call(CancelVolumeBackup { name: "shop".into(), body: group("db") }).await.unwrap();
    }
}

#[actix_web::test]
async fn a_target_of_an_earlier_epoch_is_a_problem_at_once() {
    let server = shop().await;
    assert_eq!(
        take_over_commands(&server.daemon.state()),
        ["jaco volume target add offsite 's3://bucket' --take-over"]
    );
    server.daemon.change(|state| Arc::make_mut(state.cluster.as_mut().unwrap()).epoch += 1);
    let problems = jaco_why::problems(&server.daemon.state(), WallMs(0));
    let problem =
        problems.iter().find(|problem| problem.kind == ProblemKind::BackupFailed).unwrap();
    assert!(problem.hint.as_ref().unwrap().contains("--take-over"), "{problem:?}");
    assert_eq!(
        jaco_why::backup_problems(&server.daemon.state(), WallMs(0)),
        std::slice::from_ref(problem)
    );
}
