//! Moves: the choice of the node, each refusal, repeated requests, and the view of a move.

use super::volume_backups::{report, start};
use crate::testing::TestDaemon;
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, DataReport, DataStep, MoveReport, Step, VolumeReport};
use jaco_model::entity::{
    InstanceState, MoveEstimate, Node, NodeStatus, Rollout, RolloutState, Volatility,
};
use jaco_model::work::{OpenSession, SessionKind};
use jaco_model::{ErrorCode, Fault, Millis, Revision};
use std::sync::Arc;

pub(crate) const GB: u64 = 1_000_000_000;

pub(crate) const SHOP: &str = "
services:
  db: {image: db, volumes: ['data:/data']}
  web: {image: web}
volumes: {data: {name: shopdata}}
";

/// Returns the nodes `a`, `b` with 10 GB of room and `c` with 20 GB, which run no replica of `compose`.
pub(crate) async fn cluster(compose: &str) -> Server {
    let server = Server::of(TestDaemon::member_of(&["a", "b", "c"]));
    set_room(&server, "b", 10 * GB);
    set_room(&server, "c", 20 * GB);
    runs::apply(&server, compose).await;
    server
}

/// Returns a [`cluster`] whose `db` runs on `a`, with 2 GB in the volume `shopdata`.
async fn shop_of(compose: &str) -> Server {
    let server = cluster(compose).await;
    start(&server, "shop", "db", "shopdata");
    set_size(&server, "shop/db", Ok(2 * GB));
    server
}

pub(crate) async fn shop() -> Server {
    shop_of(SHOP).await
}

/// Runs a service on `a` with the volume that has its name.
pub(crate) fn start_with_volume(server: &Server, service: &str) {
    let replica = format!("shop-{service}-0");
    let place = fixtures::place(&replica, 1, "a", 1);
    decide(server, vec![fixtures::add_replica("shop", service, 0), place]);
    let volumes = vec![VolumeReport {
        name: format!("jaco_shop_{service}"),
        deployment: "shop".into(),
        key: service.into(),
        driver: "local".into(),
        present: true,
    }];
    let volume_report = Command::Report { node: "a".into(), instances: vec![], volumes };
    server.daemon.commit(volume_report).expect("reports are never rejected");
    runs::report(server, &format!("{replica}.g1"), InstanceState::Running, None);
}

pub(crate) fn set_room(server: &Server, node: &str, bytes: u64) {
    server.daemon.disks.lock().expect("no panic").free.insert(node.into(), bytes);
}

pub(crate) fn set_size(server: &Server, group: &str, size: Result<u64, Fault>) {
    server.daemon.disks.lock().expect("no panic").sizes.insert(group.to_owned(), size);
}

pub(crate) fn change_node(server: &Server, name: &str, change: impl FnOnce(&mut Node)) {
    server.daemon.change(|state| change(Arc::make_mut(state.nodes.get_mut(name).expect("a node"))));
}

pub(crate) fn decide(server: &Server, steps: Vec<Step>) {
    server.daemon.commit(fixtures::schedule(steps)).expect("passes are never rejected");
}

pub(crate) fn of_db(to: Option<&str>) -> MoveRequest {
    MoveRequest { service: "db".into(), to: to.map(str::to_owned), ..MoveRequest::default() }
}

fn plan(body: MoveRequest) -> PlanMove {
    PlanMove { name: "shop".into(), body }
}

pub(crate) fn begin(body: MoveRequest) -> MoveService {
    MoveService { name: "shop".into(), body }
}

fn database() -> GroupRequest {
    GroupRequest { service: "db".into(), replica: None }
}

async fn operation(server: &Server, id: u64) -> OperationView {
    server.call(GetOperation { id: id.to_string() }).await.expect("the operation")
}

/// Returns the error of a move, which its preview must have too. Neither may change anything.
async fn refusal(server: &Server, body: MoveRequest) -> Fault {
    let before = server.daemon.state();
    let of_preview = server.call(plan(body.clone())).await.expect_err("a refusal");
    assert_eq!(server.call(begin(body)).await, Err(of_preview.clone()));
    assert_eq!(server.daemon.state(), before);
    of_preview
}

/// Lets a move of `db` begin to copy.
pub(crate) fn list_parts(server: &Server, operation: u64) {
    let node = server.daemon.state().data_operations[&operation].node.clone();
    let step = MoveReport::Listed { parts: Vec::new() };
    report(server, node.as_str(), DataReport::Move { operation, step });
}

/// Takes a move of `db` from its copying to its end.
pub(crate) fn finish(server: &Server, operation: u64) {
    let node = server.daemon.state().data_operations[&operation].node.clone();
    let estimate = MoveEstimate { size: 2 * GB, downtime: Millis::secs(6) };
    let step = MoveReport::Close { estimate, anonymous: Vec::new() };
    report(server, node.as_str(), DataReport::Move { operation, step });
    decide(server, vec![Step::Data { change: DataStep::Stop { operation } }]);
    decide(server, vec![Step::Retire { instance: "shop-db-0.g1".parse().expect("an id") }]);
    runs::report(server, "shop-db-0.g1", InstanceState::Stopped, Some(0));
    decide(server, vec![Step::Data { change: DataStep::Finish { operation } }]);
    report(server, node.as_str(), DataReport::Move { operation, step: MoveReport::Finished });
    for copy in server.daemon.state().volume_copies.values() {
        let marked = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
        report(server, copy.key.node.as_str(), marked);
    }
}

#[actix_web::test]
async fn a_preview_measures_the_data_and_takes_the_fitting_node_with_the_most_room() {
    let server = shop().await;
    let before = server.daemon.state();
    let expected = MovePlanView {
        group: "shop/db".into(),
        services: vec!["db".into()],
        from: "a".into(),
        to: "c".into(),
        parts: vec![MovedPartView { name: "data".into(), size: 2 * GB }],
        size: 2 * GB,
        ..MovePlanView::default()
    };
    assert_eq!(server.call(plan(of_db(None))).await.unwrap(), expected);
    assert_eq!(server.call(plan(of_db(Some("b")))).await.unwrap().to, "b");
    assert_eq!(server.daemon.state(), before);

    server.call(CordonNode { name: "c".into() }).await.unwrap();
    assert_eq!(server.call(plan(of_db(None))).await.unwrap().to, "b");
}

#[actix_web::test]
async fn another_architecture_is_the_last_choice_and_gets_a_warning() {
    let server = shop().await;
    for (node, arch) in [("a", "amd64"), ("b", "amd64"), ("c", "arm64")] {
        change_node(&server, node, |node| node.facts.platform.arch = arch.to_owned());
    }
    let chosen = server.call(plan(of_db(None))).await.unwrap();
    assert_eq!((chosen.to.as_str(), chosen.warnings), ("b", vec![]));

    let warnings = server.call(begin(of_db(Some("c")))).await.unwrap().warnings;
    assert!(warnings[0].message.starts_with("shop/db moves from amd64 on a to arm64 on c"));
}

#[actix_web::test]
async fn a_port_that_only_the_own_node_publishes_gets_a_warning() {
    let ports = "ports: [{target: 5432, published: 5432, mode: host}, '8080:80'], volumes";
    let server = shop_of(&SHOP.replacen("volumes", ports, 1)).await;
    let warnings = server.call(plan(of_db(None))).await.unwrap().warnings;
    assert_eq!(
        Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str())),
        ["shop/db publishes port 5432 only on its own node, so its clients must connect to c \
          instead of a"]
    );
}

#[actix_web::test]
async fn a_directory_in_the_way_on_the_chosen_node_gets_a_warning() {
    let server = shop().await;
    server.daemon.disks.lock().unwrap().in_the_way.insert("c".into(), vec!["/srv/db".to_owned()]);
    assert_eq!(server.call(plan(of_db(Some("b")))).await.unwrap().warnings, []);
    let warnings = server.call(plan(of_db(None))).await.unwrap().warnings;
    let start =
        "c already has /srv/db, and the move of shop/db renames it to /srv/db.replaced-by-c";
    assert!(warnings[0].message.starts_with(start), "{warnings:?}");
    assert_eq!(server.call(begin(of_db(None))).await.unwrap().warnings, warnings);
}

#[actix_web::test]
async fn a_move_to_the_own_node_succeeds_and_changes_nothing() {
    let server = shop().await;
    let before = server.daemon.state();
    let preview = server.call(plan(of_db(Some("a")))).await.unwrap();
    assert_eq!((preview.from.as_str(), preview.to.as_str()), ("a", "a"));
    let answer = server.call(begin(of_db(Some("a")))).await.unwrap();
    assert_eq!((answer.id, answer.phase), (OperationView::NO_ID, OperationPhase::Succeeded));
    assert_eq!(server.daemon.state(), before);
}

#[actix_web::test]
async fn a_node_that_fails_a_filter_is_refused_with_the_reason() {
    let pinned = "deploy: {placement: {constraints: ['node.hostname == a']}}, volumes";
    let server = shop_of(&SHOP.replacen("volumes", pinned, 1)).await;
    let advice = Some("allow both nodes in the service's placement, apply, and then move");

    let named = refusal(&server, of_db(Some("b"))).await;
    assert_eq!((named.code, named.detail("hint")), (ErrorCode::Unschedulable, advice));
    assert!(named.message.contains("node.hostname"), "{named}");

    let any = refusal(&server, of_db(None)).await;
    assert_eq!(any.to_string(), "unschedulable: no other node can take shop/db");
    assert_eq!(any.detail("nodes").unwrap().lines().next(), Some(named.message.as_str()));
    assert_eq!(any.detail("hint"), advice);
}

#[actix_web::test]
async fn too_little_room_is_no_space() {
    let server = shop().await;
    set_size(&server, "shop/db", Ok(15 * GB));
    assert_eq!(refusal(&server, of_db(Some("b"))).await.code, ErrorCode::NoSpace);
    set_size(&server, "shop/db", Ok(25 * GB));
    let everywhere = refusal(&server, of_db(None)).await;
    assert_eq!(everywhere.code, ErrorCode::NoSpace);
    let reasons = "b has no room for shop/db\nc has no room for shop/db";
    assert_eq!(everywhere.detail("nodes"), Some(reasons));
}

#[actix_web::test]
async fn an_old_node_that_is_down_or_objects_prevents_the_move() {
    let server = shop().await;
    set_size(&server, "shop/db", Err(Fault::new(ErrorCode::InUse, "another container writes")));
    let objection = refusal(&server, of_db(None)).await;
    assert_eq!(objection.to_string(), "in_use: shop/db cannot move: another container writes");

    change_node(&server, "a", |node| node.status = NodeStatus::Down);
    let lost = refusal(&server, of_db(None)).await;
    assert_eq!(lost.code, ErrorCode::NodeLost);
    assert!(lost.detail("hint").unwrap().contains("jaco volume restore shop/db"), "{lost:?}");
}

#[actix_web::test]
async fn bad_names_and_limits_say_what_to_do() {
    let server = shop().await;
    let without_data = refusal(&server, MoveRequest { service: "web".into(), ..of_db(None) }).await;
    assert!(without_data.detail("hint").unwrap().contains("set its placement"));
    let replica = refusal(&server, MoveRequest { replica: Some("7".into()), ..of_db(None) }).await;
    assert_eq!(replica.to_string(), "not_found: there is no replica shop-db-7");
    assert_eq!(replica.detail("hint"), None);
    assert_eq!(refusal(&server, of_db(Some("z"))).await.detail("kind"), Some("node"));
    let mistyped = refusal(&server, MoveRequest { service: "dbb".into(), ..of_db(None) }).await;
    assert_eq!(mistyped.detail("suggestion"), Some("db"));
    for limit in [0, u64::MAX] {
        let body = MoveRequest { max_downtime_ms: Some(limit), ..of_db(None) };
        assert_eq!(refusal(&server, body).await.detail("field"), Some("max_downtime_ms"));
    }
}

#[actix_web::test]
async fn a_single_node_is_told_to_add_another() {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    runs::apply(&server, SHOP).await;
    start(&server, "shop", "db", "shopdata");
    let alone = refusal(&server, of_db(None)).await;
    assert_eq!(alone.message, "shop/db cannot move: the cluster has no other node");
}

#[actix_web::test]
async fn only_a_privileged_caller_moves_a_host_directory() {
    let server = shop_of(&SHOP.replace("'data:/data'", "'data:/data', '/srv/shop:/files'")).await;
    let refused = refusal(&server.with_token("deploy:shop"), of_db(None)).await;
    assert_eq!(refused.code, ErrorCode::PrivilegedRequired);
    server.call(begin(of_db(None))).await.unwrap();

    shop().await.with_token("deploy:shop").call(begin(of_db(None))).await.unwrap();
}

#[actix_web::test]
async fn the_same_request_gets_the_move_in_progress_and_another_node_is_refused() {
    let server = shop().await;
    let first = server.call(begin(of_db(None))).await.unwrap();
    assert_eq!((first.kind.clone(), first.node.as_str()), (OperationKind::Move, "c"));
    for to in [None, Some("c")] {
        assert_eq!(server.call(begin(of_db(to))).await.unwrap(), first);
        assert_eq!(server.call(plan(of_db(to))).await.unwrap().in_progress, Some(first.clone()));
    }
    let longer = MoveRequest { max_downtime_ms: Some(300_000), ..of_db(None) };
    let kept = server.call(begin(longer)).await.unwrap();
    assert!(kept.warnings[0].message.ends_with("with a limit of 1m of downtime"));
    for to in ["a", "b"] {
        let busy = refusal(&server, of_db(Some(to))).await;
        assert_eq!(busy.to_string(), "in_use: a move of shop/db to c is in progress");
    }
}

#[actix_web::test]
async fn a_retry_after_the_end_gets_its_move_and_starts_no_other() {
    for to in [None, Some("c")] {
        let mut server = shop().await;
        server.key = Some("000102030405060708090a0b0c0d0e0f");
        let id = server.call(begin(of_db(to))).await.unwrap().id;
        list_parts(&server, id);
        finish(&server, id);
        let again = server.call(begin(of_db(to))).await.unwrap();
        assert_eq!((again.id, again.phase), (id, OperationPhase::Succeeded));
        assert_eq!(server.refusal(begin(of_db(Some("b")))).await, ErrorCode::RequestIdConflict);
    }
}

#[actix_web::test]
async fn the_view_has_the_progress_while_it_copies_and_then_the_old_copy() {
    let server = shop().await;
    let progress = MoveProgressView { pass: 1, total_bytes: GB, ..MoveProgressView::default() };
    server.daemon.disks.lock().unwrap().progress = Some(progress);
    let id = server.call(begin(of_db(None))).await.unwrap().id;
    let details = async || operation(&server, id).await.moving.unwrap();
    assert_eq!(details().await.progress, None);

    list_parts(&server, id);
    assert_eq!(details().await.progress, Some(progress));
    server.daemon.suspects.lock().unwrap().insert("c".into());
    assert_eq!(details().await.progress, None, "a silent node is not asked");
    server.daemon.suspects.lock().unwrap().clear();

    finish(&server, id);
    let ended = details().await;
    let remove = "jaco volume rm shopdata --copy 0 --node a".to_owned();
    assert_eq!(ended.old_copies, [OldCopyView { location: "shopdata".into(), remove }]);
    assert_eq!((ended.size, ended.expected_downtime_ms), (Some(2 * GB), Some(6_000)));
    assert_eq!((ended.services, ended.progress), (vec!["db".to_owned()], None));
    assert!(ended.stopped_ms.is_some());
    assert_eq!(operation(&server, id).await.undo.unwrap(), "jaco promote shop/db --copy 0");

    let query = VolumeQuery { node: Some("a".into()), copy: Some(0) };
    server.call(RemoveVolume { name: "shopdata".into(), query }).await.unwrap();
    assert_eq!(details().await.old_copies, []);
}

#[actix_web::test]
async fn only_its_own_request_cancels_a_move() {
    let server = shop().await;
    let cancel = || CancelMove { name: "shop".into(), body: database() };
    assert_eq!(server.refusal(cancel()).await, ErrorCode::NotFound);
    server.call(begin(of_db(None))).await.unwrap();

    let other = server.call(CancelRestore { name: "shop".into(), body: database() }).await;
    assert_eq!(
        other.unwrap_err().detail("hint"),
        Some("`jaco move shop/db --cancel` ends its move")
    );
    assert_eq!(server.call(cancel()).await.unwrap().phase, OperationPhase::Failed);
}

#[actix_web::test]
async fn a_move_names_the_work_that_it_meets_and_is_named_by_other_requests() {
    let server = shop().await;
    let dump = RunRequest { command: vec!["dump".into()], ..runs::of("db") };
    let run = server.call(runs::start(dump)).await.unwrap().run;
    runs::place(&server, &run);
    let instance = "shop-db-0.g1".parse().unwrap();
    let session = OpenSession { instance, kind: SessionKind::Exec };
    server.daemon.sessions.lock().unwrap().insert("a".into(), vec![session]);

    let work = server.call(begin(of_db(None))).await.unwrap().moving.unwrap().work;
    assert_eq!(
        Vec::from_iter(work.into_iter().map(|view| (view.kind, view.outcome))),
        [(WorkKind::OneOffRun, WorkOutcome::Awaited), (WorkKind::Session, WorkOutcome::Ended)]
    );

    let stop = StopServices { name: "shop".into(), body: SwitchRequest::default() };
    let work = server.call(stop).await.unwrap().work;
    let moving = work.iter().find(|view| view.kind == WorkKind::Move).unwrap();
    assert_eq!(moving.description, "move of shop/db");
    assert_eq!(moving.cancel.as_deref(), Some("jaco move shop/db --cancel"));
}

#[actix_web::test]
async fn the_moves_of_a_deployment_must_fit_together() {
    let compose = "
services:
  db: {image: db, volumes: ['db:/data']}
  files: {image: files, volumes: ['files:/data']}
volumes: {db: {}, files: {}}
";
    let server = cluster(compose).await;
    set_room(&server, "c", 11 * GB);
    for service in ["db", "files"] {
        start_with_volume(&server, service);
        set_size(&server, &format!("shop/{service}"), Ok(6 * GB));
    }
    let of_files = |to| MoveRequest { service: "files".into(), ..of_db(to) };
    let nodes = async |moves: [MoveRequest; 2]| {
        let body = MovesRequest { moves: moves.into() };
        let plans = server.call(PlanMoves { name: "shop".into(), body }).await;
        plans.map(|plans| Vec::from_iter(plans.into_iter().map(|plan| plan.to)))
    };
    let fault = nodes([of_db(Some("b")), of_files(Some("b"))]).await.unwrap_err();
    assert!(fault.message.contains("beside the other data that moves there"), "{fault:?}");
    assert_eq!(nodes([of_db(None), of_files(None)]).await.unwrap(), ["c", "b"]);
    assert_eq!(nodes([of_db(Some("a")), of_files(Some("b"))]).await.unwrap(), ["a", "b"]);
    let twice = nodes([of_db(None), of_db(None)]).await.unwrap_err();
    assert_eq!(twice.message, "shop/db is named twice");
}

#[actix_web::test]
async fn a_move_warns_of_a_sqlite_journal_but_not_of_what_a_stop_writes_out() {
    let server = shop().await;
    let examined = DataReport::Examined {
        instance: "shop-db-0.g1".parse().expect("an id"),
        volatility: vec![Volatility::NoAppendOnlyFile, Volatility::SqliteJournal("/app.db".into())],
        replaced_mounts: Vec::new(),
    };
    report(&server, "a", examined);
    let warnings = server.call(plan(of_db(None))).await.expect("a plan").warnings;
    let messages = Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str()));
    assert_eq!(messages, ["a copy of the data may lack the journal of /app.db in db"]);
}

#[actix_web::test]
async fn a_move_that_would_wait_for_a_paused_rollout_is_refused_with_the_way_on() {
    let server = shop().await;
    runs::apply(&server, &SHOP.replace("image: db,", "image: db, command: [fail],")).await;
    server.call(plan(of_db(None))).await.expect("a rollout that goes on is awaited");

    let state = RolloutState::Paused;
    let rollout = Rollout { service: "db".into(), to: Revision(2), state, ..fixtures::rollout() };
    decide(&server, vec![Step::SetRollout { rollout }]);
    let fault = refusal(&server, of_db(None)).await;
    assert_eq!(
        fault.to_string(),
        "conflict: shop/db cannot move while the rollout of shop/db is paused"
    );
    assert!(fault.detail("hint").unwrap().contains("`jaco rollback shop --to 1`"), "{fault:?}");
}
