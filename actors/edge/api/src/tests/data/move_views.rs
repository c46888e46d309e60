//! A move in the status, the overview, the list of volumes and a plan.

use super::moves::{GB, SHOP, begin, finish, list_parts, of_db, shop};
use super::volume_backups::report;
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_model::command::DataReport;
use jaco_model::data::DataSource;
use jaco_model::entity::{FormerHome, PartKind, RetiredService, Role, Slot};
use jaco_model::{ErrorCode, Fault, Revision, WallMs};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Returns the moves in the status, which the overview must have too.
async fn shown_moves(server: &Server) -> Vec<OperationView> {
    let status = server.call(GetStatus { query: StatusQuery::default() }).await;
    let overview = server.call(GetOverview { query: OverviewQuery { watch: false } }).await;
    let moves = status.expect("a status").deployments.remove(0).moves;
    assert_eq!(overview.expect("an overview").deployments[0].status.moves, moves);
    moves
}

fn set_progress(server: &Server, done_bytes: u64) {
    let progress = MoveProgressView { pass: 1, done_bytes, total_bytes: GB, bytes_per_second: 1 };
    server.daemon.disks.lock().expect("no panic").progress = Some(progress);
}

fn done_bytes(moves: &[OperationView]) -> Option<u64> {
    Some(moves.first()?.moving.as_ref()?.progress?.done_bytes)
}

fn only_on_b() -> String {
    SHOP.replacen(
        "volumes",
        "deploy: {placement: {constraints: ['node.hostname == b']}}, volumes",
        1,
    )
}

/// Returns the hint for the one replica that the plan cannot place.
async fn hint_in_plan(server: &Server, compose: &str, absent: &[&str]) -> Option<String> {
    let documents =
        DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() };
    let without_nodes = Vec::from_iter(absent.iter().map(ToString::to_string));
    let body = PlanRequest { documents, without_nodes, ..PlanRequest::default() };
    let unplaced = server.call(Plan { body }).await.expect("a plan").plan.unplaced;
    let [replica] = <[_; 1]>::try_from(unplaced).expect("one replica without a place");
    replica.hint
}

#[actix_web::test]
async fn a_move_is_shown_with_its_progress_until_it_has_succeeded() {
    let server = shop().await;
    let id = server.call(begin(of_db(None))).await.unwrap().id;
    list_parts(&server, id);
    set_progress(&server, 7);
    assert_eq!(done_bytes(&shown_moves(&server).await), Some(7));
    finish(&server, id);
    assert_eq!(shown_moves(&server).await, []);
}

#[actix_web::test]
async fn a_failed_move_is_shown_with_its_cause() {
    let server = shop().await;
    let operation = server.call(begin(of_db(None))).await.unwrap().id;
    let fault = Fault::new(ErrorCode::NoSpace, "c is full");
    report(&server, "c", DataReport::Failed { operation, fault: fault.clone() });
    assert_eq!(shown_moves(&server).await.remove(0).error, Some(fault));
}

#[actix_web::test]
async fn a_watched_overview_follows_the_progress_although_the_state_rests() {
    let server = shop().await;
    let id = server.call(begin(of_db(None))).await.unwrap().id;
    list_parts(&server, id);
    set_progress(&server, 1);
    let watch = GetOverview { query: OverviewQuery { watch: true } };
    let mut lines = server.lines(watch).await;
    for done in [1, 2] {
        // Without a cause, a line comes only after 15 seconds.
        let overview = timeout(Duration::from_secs(10), lines.next()).await.unwrap().unwrap();
        assert_eq!(done_bytes(&overview.deployments[0].status.moves), Some(done));
        set_progress(&server, done + 1);
    }
}

#[actix_web::test]
async fn both_copies_of_a_volume_name_the_other_node_until_the_switch() {
    let server = shop().await;
    let rows = async || {
        let volumes = server.call(ListVolumes {}).await.unwrap().into_iter();
        let mut rows = Vec::from_iter(volumes.map(|volume| {
            let VolumeView { host, role, moving_to, moving_from, .. } = volume;
            format!("{host} {role} {moving_to:?} {moving_from:?}")
        }));
        rows.sort();
        rows
    };
    let id = server.call(begin(of_db(None))).await.unwrap().id;
    list_parts(&server, id);
    assert_eq!(rows().await, [r#"a primary Some("c") None"#, r#"c filling None Some("a")"#]);
    finish(&server, id);
    assert_eq!(rows().await, ["a retired None None", "c primary None None"]);
}

#[actix_web::test]
async fn a_plan_names_the_move_for_a_replica_that_its_data_holds_back() {
    let server = shop().await;
    assert_eq!(
        hint_in_plan(&server, SHOP, &["a"]).await.unwrap(),
        "`jaco move shop/db --to NODE` moves it with its data, as long as a is up"
    );
    // A new placement alone replaces no container.
    let updated = only_on_b().replace("image: db", "image: 'db:2'");
    assert_eq!(
        hint_in_plan(&server, &updated, &[]).await.unwrap(),
        "an apply moves no data: allow both nodes, apply, and run `jaco move shop/db --to NODE`"
    );
}

#[actix_web::test]
async fn the_apply_that_excludes_the_node_of_a_volume_warns_once() {
    let server = shop().await;
    let warnings = runs::apply(&server, &only_on_b()).await.warnings;
    assert_eq!(
        Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str())),
        ["the placement of db excludes a, which has its data; an apply moves no data: allow both \
          nodes, apply, and run `jaco move shop/db --to NODE`"]
    );
    assert_eq!(runs::apply(&server, &only_on_b()).await.warnings, []);
}

#[actix_web::test]
async fn an_anonymous_volume_is_in_use_by_the_replica_that_mounts_it() {
    let server = shop().await;
    let replica = DataSource::Anonymous("shop-db-0".into());
    for (number, role) in [(0, Role::Retired), (1, Role::Primary)] {
        let mut copy = jaco_fixtures::data::directory_copy(&"a".into(), "", number, role);
        copy.part.kind = PartKind::Anonymous;
        copy.key.name = replica.copy_name(&copy.part);
        server.daemon.change(|state| {
            state.volume_copies.insert(copy.key.clone(), Arc::new(copy));
        });
    }
    let volumes = server.call(ListVolumes {}).await.unwrap();
    let copies = volumes.iter().filter(|volume| volume.name.starts_with("jaco_shop-db-0_"));
    let users = Vec::from_iter(copies.map(|volume| volume.in_use_by.join(" ")));
    assert_eq!(users, ["", "shop-db-0.g1"]);
}

#[actix_web::test]
async fn left_anonymous_volumes_are_listed_and_expire_only_without_their_service() {
    let server = shop().await;
    for (service, replica) in [("db", "shop-db-1"), ("gone", "shop-gone-1")] {
        let home = FormerHome {
            service: service.into(),
            slot: Slot::Index(1),
            node: "a".into(),
            entered_in: Revision(0),
            left_in: Revision(1),
        };
        let retired = RetiredService {
            removed_at: WallMs(0),
            homes: [].into(),
            is_database: false,
            replaced_at: [].into(),
        };
        server.daemon.change(|state| {
            let deployment = Arc::make_mut(state.deployments.get_mut("shop").unwrap());
            deployment.former_homes.insert(replica.into(), vec![home]);
            deployment.retired.insert(service.into(), retired);
        });
    }
    let volumes = server.call(ListVolumes {}).await.unwrap();
    let left = volumes.iter().filter(|volume| volume.left_by.is_some());
    let left = Vec::from_iter(left.map(|row| (row.name.as_str(), row.expires_at.clone())));
    let after_a_week = WallMs(7 * 86_400_000).to_string();
    assert_eq!(left, [("jaco_shop-db-1_*", None), ("jaco_shop-gone-1_*", Some(after_a_week))]);
}

#[actix_web::test]
async fn kept_anonymous_data_has_one_row_and_no_number_removes_it() {
    let server = shop().await;
    let mut name = String::new();
    for (number, role) in [(0, Role::Retired), (1, Role::Primary)] {
        let mut copy = jaco_fixtures::data::directory_copy(&"a".into(), "", number, role);
        (copy.part.kind, copy.part.service) = (PartKind::Anonymous, "gone".into());
        name = DataSource::Anonymous("shop-gone-0".into()).copy_name(&copy.part);
        copy.key.name.clone_from(&name);
        server.daemon.change(|state| {
            state.volume_copies.insert(copy.key.clone(), Arc::new(copy));
        });
    }
    let homes = [("shop-gone-0".into(), "a".into())].into();
    let retired =
        RetiredService { removed_at: WallMs(0), homes, is_database: true, replaced_at: [].into() };
    server.daemon.change(|state| {
        let deployment = Arc::make_mut(state.deployments.get_mut("shop").unwrap());
        deployment.retired.insert("gone".into(), retired);
    });
    let pattern = "jaco_shop-gone-0_*";
    let volumes = server.call(ListVolumes {}).await.unwrap();
    let rows = volumes.iter().filter(|row| row.name.starts_with("jaco_shop-gone-0_"));
    let rows = Vec::from_iter(rows.map(|row| (row.name.as_str(), row.copy, row.role.clone())));
    assert_eq!(rows, [(&*name, 0, CopyRole::Retired), (pattern, 1, CopyRole::Primary)]);

    let remove = |name: &str, number| RemoveVolume {
        name: name.to_owned(),
        query: VolumeQuery { node: None, copy: Some(number) },
    };
    assert_eq!(server.refusal(remove(pattern, 0)).await, ErrorCode::Conflict);
    assert_eq!(server.refusal(remove(pattern, 1)).await, ErrorCode::Conflict);
    let refusal = server.call(remove(&name, 1)).await.unwrap_err();
    assert!(refusal.message.contains("is the primary"), "{refusal}");
    assert_eq!(server.call(remove(&name, 0)).await.unwrap().copy, Some(0));
}
