//! Standbys: their age in each view, their promotion, and the warnings and refusals about them.

use super::moves::{
    GB, begin, change_node, cluster, finish, list_parts, of_db, set_room, set_size,
};
use super::volume_backups::{report, start, stock, target};
use crate::server::backend::{Membership, StandbyReading};
use crate::server::stream::POLL_EVERY;
use crate::testing::TestDaemon;
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{DataReport, DataStep, StandbyReport, StandbyStep, Step};
use jaco_model::entity::{GroupKey, NodeStatus, Part, PartKind};
use jaco_model::{ErrorCode, Millis, WallMs};
use tokio::time::timeout;

pub(crate) const SHOP: &str = "
services:
  db: {image: db, volumes: ['data:/data'], x-jaco: {standby: manual}}
volumes: {data: {name: shopdata}}
";

const AS_OF: WallMs = WallMs(1_800_000_000_000);

pub(crate) fn db() -> GroupKey {
    fixtures::data::group_key("shop", "db", 0)
}

/// Returns a cluster whose `db` runs on `a`, and whose standby is being filled on `b`.
async fn filling() -> Server {
    let server = cluster(SHOP).await;
    start(&server, "shop", "db", "shopdata");
    let change = DataStep::Standby { group: db(), step: StandbyStep::Place { node: "b".into() } };
    super::moves::decide(&server, vec![Step::Data { change }]);
    let group = server.daemon.state().group(&db()).expect("a group");
    let parts = group.parts.into_iter().map(|(part, _)| part).collect();
    report_standby(&server, StandbyReport::Listed { parts });
    server
}

/// Like [`filling`], with a whole standby that is three seconds old.
pub(crate) async fn whole() -> Server {
    let server = filling().await;
    report_standby(&server, StandbyReport::Whole { data_as_of: WallMs(1) });
    let reading =
        StandbyReading { as_of: Some(AS_OF), age: Some(Millis::secs(3)), ..Default::default() };
    set_reading(&server, Some(reading));
    server
}

fn report_standby(server: &Server, step: StandbyReport) {
    let id = server.daemon.state().standbys[&db()].place.as_ref().expect("a place").id;
    report(server, "b", DataReport::Standby { id, step });
}

fn set_reading(server: &Server, reading: Option<StandbyReading>) {
    server.daemon.disks.lock().expect("no panic").standby = reading;
}

pub(crate) fn lose_primary(server: &Server) {
    let now = server.daemon.state().cluster_time();
    change_node(server, "a", |node| {
        node.status = NodeStatus::Down;
        node.liveness_since = Some(now);
    });
}

pub(crate) async fn shown(server: &Server) -> StandbyView {
    let status = server.call(GetStatus { query: StatusQuery::default() }).await.expect("a status");
    status.deployments[0].standbys[0].clone()
}

fn of_standby() -> PromoteRequest {
    PromoteRequest { service: "db".into(), ..PromoteRequest::default() }
}

pub(crate) fn plan() -> PlanPromotion {
    PlanPromotion { name: "shop".into(), body: of_standby() }
}

fn promote(body: PromoteRequest) -> Promote {
    Promote { name: "shop".into(), body }
}

pub(crate) fn messages(warnings: &[Warning]) -> String {
    warnings.iter().map(|warning| warning.message.clone() + "\n").collect()
}

#[actix_web::test]
async fn the_age_comes_from_the_standby_and_needs_no_leader() {
    let server = whole().await;
    server.daemon.set_membership(Membership::Member { node: "b".into(), leader: None });
    let standby = shown(&server).await;
    assert_eq!(standby.state, StandbyState::Current);
    assert_eq!((standby.primary.as_deref(), standby.node.as_deref()), (Some("a"), Some("b")));
    assert_eq!((standby.data_as_of, standby.age_ms), (Some(AS_OF.to_string()), Some(3_000)));

    let copy = async || {
        let volumes = server.call(ListVolumes {}).await.unwrap();
        let copy = volumes.into_iter().find(|volume| volume.role == CopyRole::Standby).unwrap();
        (copy.data_as_of, copy.age_ms)
    };
    assert_eq!(copy().await, (Some(AS_OF.to_string()), Some(3_000)));
    set_reading(&server, None);
    assert_eq!(copy().await, (None, None), "the recorded time is that of the first filling");
    assert_eq!(shown(&server).await.age_ms, None);
}

#[actix_web::test]
async fn a_host_directory_with_a_standby_is_listed_as_the_primary() {
    let compose = "services: {db: {image: db, volumes: ['/srv/db:/d'], x-jaco: {standby: manual}}}";
    let server = cluster(compose).await;
    start(&server, "shop", "db", "unused");
    let change = DataStep::Standby { group: db(), step: StandbyStep::Place { node: "b".into() } };
    super::moves::decide(&server, vec![Step::Data { change }]);
    let volumes = server.call(ListVolumes {}).await.unwrap();
    let directory = volumes.iter().find(|volume| volume.name == "/srv/db").unwrap();
    assert_eq!((directory.host.as_str(), &directory.role), ("a", &CopyRole::Primary));
}

#[actix_web::test]
async fn an_anonymous_volume_with_a_standby_is_listed_as_the_primary() {
    let server = cluster(SHOP).await;
    start(&server, "shop", "db", "shopdata");
    let change = DataStep::Standby { group: db(), step: StandbyStep::Place { node: "b".into() } };
    super::moves::decide(&server, vec![Step::Data { change }]);
    let part =
        Part { kind: PartKind::Anonymous, service: "db".into(), target: "/n".into(), replica: 0 };
    report_standby(&server, StandbyReport::Listed { parts: vec![part] });
    let volumes = server.call(ListVolumes {}).await.unwrap();
    let first = volumes.iter().find(|volume| volume.name.starts_with("jaco_shop-db-0_")).unwrap();
    assert_eq!((first.host.as_str(), &first.role), ("a", &CopyRole::Primary));
    assert_eq!(first.in_use_by, ["shop-db-0.g1"]);
}

#[actix_web::test]
async fn a_retired_standby_is_announced_and_listed_as_one() {
    let server = whole().await;
    server.call(target("spare", "s3://spare")).await.unwrap();
    stock(&server, "shop/db");
    let body =
        RestoreRequest { service: "db".into(), target: Some("spare".into()), ..Default::default() };
    let view = server.call(PlanRestore { name: "shop".into(), body }).await.unwrap();
    assert!(messages(&view.warnings).contains("stays on b as a retired copy"), "{view:?}");

    report_standby(&server, StandbyReport::Unfit);
    let volumes = server.call(ListVolumes {}).await.unwrap();
    assert_eq!(Vec::from_iter(volumes.iter().map(|volume| volume.former_standby)), [false, true]);
    assert_eq!(volumes[0].data_until, None);
    let until = volumes[1].data_until.clone().unwrap();
    assert_ne!(volumes[1].data_as_of.as_ref(), Some(&until));
    let state = server.daemon.state();
    let retired = state.volume_copies.values().find(|copy| copy.is_former_standby()).unwrap();
    assert_eq!(until, retired.changed_at.to_string());
    let group = state.group(&retired.group).unwrap();
    let hint =
        state.find_retired_set(&group, 9, None).unwrap_err().detail("hint").unwrap().to_owned();
    assert!(hint.contains(&format!("between {} and {until}", retired.data_as_of)), "{hint}");
}

#[actix_web::test]
async fn a_watched_status_follows_the_age_in_steps() {
    let server = whole().await;
    let set_age = |seconds| {
        let age = Some(Millis::secs(seconds));
        let as_of = Some(WallMs(seconds));
        set_reading(&server, Some(StandbyReading { as_of, age, ..Default::default() }));
    };
    let query = StatusQuery { watch: true, ..Default::default() };
    let mut lines = server.lines(GetStatus { query }).await;
    let mut next_age = async || lines.next().await.unwrap().deployments[0].standbys[0].age_ms;
    assert_eq!(next_age().await, Some(3_000));
    set_age(9);
    assert!(timeout(2 * POLL_EVERY, next_age()).await.is_err(), "the step is the same");
    set_age(12);
    assert_eq!(next_age().await, Some(12_000));
}

#[actix_web::test]
async fn the_status_says_why_auto_is_off_and_why_nothing_is_copied() {
    let server = whole().await;
    assert_eq!(shown(&server).await.auto_off, None);
    runs::apply(&server, &SHOP.replace("manual", "auto")).await;
    change_node(&server, "c", |node| node.voter = false);
    let standby = shown(&server).await;
    assert_eq!((standby.failover, standby.reason), (FailoverMode::Auto, None));
    assert_eq!(standby.auto_off.unwrap(), "the cluster has fewer than three voters");

    change_node(&server, "c", |node| node.voter = true);
    change_node(&server, "b", |node| node.status = NodeStatus::Down);
    let standby = shown(&server).await;
    assert_eq!(standby.reason.unwrap(), "b is down");
    assert_eq!(standby.auto_off.unwrap(), "the node of its standby is down");
}

#[actix_web::test]
async fn a_standby_that_is_filling_shows_its_progress_and_is_not_promoted() {
    let server = filling().await;
    let progress = MoveProgressView { done_bytes: 2, total_bytes: 5, ..Default::default() };
    set_reading(&server, Some(StandbyReading { progress: Some(progress), ..Default::default() }));
    let standby = shown(&server).await;
    assert_eq!((standby.state, standby.filled_percent), (StandbyState::Filling, Some(40)));
    let early = server.call(promote(of_standby())).await.unwrap_err();
    assert!(early.detail("hint").unwrap().contains("try again"), "{early:?}");

    lose_primary(&server);
    let refusal = server.call(promote(of_standby())).await.unwrap_err();
    assert!(refusal.detail("hint").unwrap().contains("--copy N"), "{refusal:?}");
    assert_eq!(refusal.code, ErrorCode::NotFound);
    assert_eq!(refusal.message, "the standby of shop/db on b is not complete yet");
}

#[actix_web::test]
async fn a_promotion_is_a_move_while_the_primary_is_up() {
    let server = whole().await;
    let view = server.call(plan()).await.unwrap();
    assert!(view.is_move && view.lost.is_none(), "{view:?}");
    let operation = server.call(promote(of_standby())).await.unwrap();
    assert_eq!((operation.kind, &*operation.node), (OperationKind::Move, "b"));
}

#[actix_web::test]
async fn a_move_to_the_standby_does_not_advise_the_removal_of_the_next_one() {
    let server = whole().await;
    let id = server.call(promote(of_standby())).await.unwrap().id;
    list_parts(&server, id);
    finish(&server, id);
    let ended = server.call(GetOperation { id: id.to_string() }).await.unwrap();
    assert_eq!(ended.phase, OperationPhase::Succeeded);
    let moving = ended.moving.unwrap();
    assert!(moving.leaves_standby && moving.old_copies.is_empty(), "{moving:?}");
    assert_eq!(shown(&server).await.node.as_deref(), Some("a"));
}

#[actix_web::test]
async fn the_plan_after_a_loss_has_both_times() {
    let server = whole().await;
    lose_primary(&server);
    let refusal = server.call(begin(of_db(None))).await.unwrap_err();
    assert!(refusal.detail("hint").unwrap().contains("`jaco promote shop/db`"), "{refusal:?}");
    let lost_at = server.daemon.state().nodes["a"].down_since().map(|time| time.to_string());
    let view = server.call(plan()).await.unwrap();
    assert_eq!((&*view.node, view.data_as_of), ("b", AS_OF.to_string()));
    assert_eq!(view.lost, Some(LostPrimaryView { node: "a".into(), lost_at }));
    set_reading(&server, None);
    assert_eq!(server.call(plan()).await.unwrap().data_as_of, "");

    let elsewhere = PromoteRequest { node: Some("c".into()), ..of_standby() };
    assert_eq!(server.refusal(promote(elsewhere)).await, ErrorCode::NotFound);
    let operation = server.call(promote(of_standby())).await.unwrap();
    assert_eq!((operation.kind, &*operation.node), (OperationKind::Promotion, "b"));
}

#[actix_web::test]
async fn the_answer_to_a_loss_changes_nothing_unless_that_node_is_still_lost() {
    let server = whole().await;
    let after_loss_of =
        |host: &str| promote(PromoteRequest { lost: Some(host.to_owned()), ..of_standby() });
    let before = server.daemon.state();
    let refusal = server.call(after_loss_of("a")).await.unwrap_err();
    assert_eq!(refusal.message, "a is not lost: it is up, and has the data of shop/db");
    assert_eq!(server.daemon.state(), before);

    lose_primary(&server);
    let refusal = server.call(after_loss_of("c")).await.unwrap_err();
    assert_eq!(refusal.message, "the data in use of shop/db is not on c");
    assert_eq!(server.call(after_loss_of("a")).await.unwrap().kind, OperationKind::Promotion);
}

#[actix_web::test]
async fn a_standby_that_was_stale_at_the_loss_is_not_promoted_without_a_word() {
    let server = whole().await;
    report_standby(&server, StandbyReport::Stale { data_as_of: WallMs(1) });
    lose_primary(&server);
    let warnings = messages(&server.call(plan()).await.unwrap().warnings);
    assert!(warnings.contains("has fallen behind by more than its max_age"), "{warnings}");
}

#[actix_web::test]
async fn a_move_goes_to_the_standby_although_another_node_has_more_room() {
    let server = whole().await;
    set_size(&server, "shop/db", Ok(2 * GB));
    set_room(&server, "b", GB);
    let elsewhere = PlanMove { name: "shop".into(), body: of_db(Some("c")) };
    let warnings = messages(&server.call(elsewhere).await.unwrap().warnings);
    assert!(warnings.contains("while its standby stays on b"), "{warnings}");

    let body = DrainNodeRequest { with_data: true, ..Default::default() };
    assert_eq!(server.call(PlanDrain { name: "a".into(), body }).await.unwrap().moves[0].to, "b");
    assert_eq!(server.call(begin(of_db(None))).await.unwrap().node, "b");
}

#[actix_web::test]
async fn removals_name_the_standby_of_a_lost_primary() {
    let server = whole().await;
    let removal = async |name: &str| {
        let call = PlanNodeRemoval { name: name.into(), query: RemoveNodeRequest { force: true } };
        server.call(call).await.unwrap().warnings
    };
    let deletion = async || {
        let call =
            PlanDelete { name: "shop".into(), query: DeleteQuery { volumes: false, purge: false } };
        messages(&server.call(call).await.unwrap().warnings)
    };
    assert!(removal("b").await.is_empty());
    assert_eq!(deletion().await, "");

    lose_primary(&server);
    // No voter can be removed while another one of three is down.
    change_node(&server, "a", |node| node.voter = false);
    let hint = "`jaco promote shop/db` starts the service there";
    assert_eq!(removal("a").await[0].detail("hint"), Some(hint));
    let warnings = messages(&removal("b").await);
    assert!(warnings.contains("may be its last copy, because a is lost"), "{warnings}");
    assert!(deletion().await.starts_with("the standby of shop/db stays on b"));
}

#[actix_web::test]
async fn the_removal_of_its_node_names_the_standby_that_stays_on_the_disk() {
    let server = whole().await;
    let removal = PlanNodeRemoval { name: "b".into(), query: RemoveNodeRequest { force: false } };
    assert_eq!(server.call(removal).await.unwrap().abandoned_copies, ["shopdata.c1"]);
}

#[actix_web::test]
async fn a_standby_is_neither_removed_by_hand_nor_scaled_into_a_cluster() {
    let server = whole().await;
    let number = server.daemon.state().whole_standby(&db()).unwrap().copies[0].number;
    let query = VolumeQuery { node: None, copy: Some(number) };
    let refusal = server.call(RemoveVolume { name: "shopdata".into(), query }).await.unwrap_err();
    assert!(refusal.message.contains("is the standby"), "{refusal:?}");

    let server = cluster(&SHOP.replace("name: shopdata", "x-jaco: {per_replica: true}")).await;
    let body = ScaleRequest { services: [("db".to_owned(), 2)].into() };
    let refusal = server.call(Scale { name: "shop".into(), body }).await.unwrap_err();
    assert!(refusal.message.contains("cannot have a standby"), "{refusal:?}");
}

#[actix_web::test]
async fn an_apply_says_what_the_cluster_lacks_for_auto_and_succeeds() {
    let compose = "
services:
  db: {image: db, volumes: ['data:/data'], x-jaco: {standby: auto}}
  files: {image: files, volumes: ['files:/files']}
volumes: {data: {}, files: {}}
";
    let alone = Server::of(TestDaemon::member_of(&["a"]));
    let warnings = messages(&runs::apply(&alone, compose).await.warnings);
    assert!(
        warnings.contains("no new standby for now: the cluster has no other node"),
        "{warnings}"
    );

    let two = Server::of(TestDaemon::member_of(&["a", "b"]));
    let warnings = runs::apply(&two, compose).await.warnings;
    let hint = Some("add a third node; a small cordoned one is enough");
    assert!(warnings.iter().any(|warning| warning.detail("hint") == hint), "{warnings:?}");
    assert!(!messages(&warnings).contains("no new standby"), "{warnings:?}");

    let three = Server::of(TestDaemon::member_of(&["a", "b", "c"]));
    let first = messages(&runs::apply(&three, compose).await.warnings);
    assert!(first.contains("does not start without a leader"), "{first}");
    let again = messages(&runs::apply(&three, compose).await.warnings);
    assert!(again.contains("the data of shop/files has no `standby: auto`"), "{again}");
    assert!(!again.contains("without a leader") && !again.contains("three voters"), "{again}");
}

#[actix_web::test]
async fn an_apply_that_adds_the_key_warns_of_pauses_and_of_a_service_without_data() {
    let warnings_for = async |keys: &str| {
        let server = Server::of(TestDaemon::member_of(&["a", "b"]));
        let compose =
            format!("services: {{db: {{image: db, x-jaco: {{standby: manual}}, {keys}}}}}");
        messages(&runs::apply(&server, &compose).await.warnings)
    };
    let checked = warnings_for("volumes: [/data], healthcheck: {test: [CMD, ready]}").await;
    assert!(checked.contains("`docker ps` then shows db as unhealthy"), "{checked}");
    assert!(!checked.contains("mounts no local volume"), "{checked}");
    let unchecked = warnings_for("healthcheck: {disable: true}").await;
    assert!(unchecked.contains("shop/db mounts no local volume"), "{unchecked}");
    assert!(!unchecked.contains("unhealthy"), "{unchecked}");
}

#[actix_web::test]
async fn a_lone_writer_with_sync_is_not_warned_of_pauses() {
    let server = Server::of(TestDaemon::member_of(&["a", "b", "c"]));
    let compose = "services: {db: {image: supabase, x-jaco: {standby: sync}, volumes: [/data], \
                   healthcheck: {test: [CMD, ready]}}}";
    let warnings = messages(&runs::apply(&server, compose).await.warnings);
    assert!(!warnings.contains("pauses"), "{warnings}");
}

#[actix_web::test]
async fn an_apply_says_that_it_gives_up_a_standby() {
    let server = whole().await;
    let kept = messages(&runs::apply(&server, &SHOP.replace("manual", "auto")).await.warnings);
    assert!(!kept.contains("gives up"), "{kept}");
    let without = SHOP.replace(", x-jaco: {standby: manual}", "");
    let ended = messages(&runs::apply(&server, &without).await.warnings);
    assert!(ended.contains("gives up the standby of shop/db"), "{ended}");
}

#[actix_web::test]
async fn the_status_names_a_diverged_copy_and_its_remedy() {
    let server = whole().await;
    let before = server.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    assert!(before.diverged_copies.is_empty());
    report_standby(&server, StandbyReport::Diverged { data_as_of: WallMs(1), wal_as_of: None });
    let after = server.call(GetStatus { query: StatusQuery::default() }).await.unwrap();
    let hint = after.diverged_copies[0].hint.as_deref().unwrap();
    assert!(hint.contains("`jaco volume rm shopdata --copy 1 --node b`"), "{hint}");
}

#[actix_web::test]
async fn a_deletion_names_the_diverged_copy_that_it_keeps() {
    let server = whole().await;
    report_standby(&server, StandbyReport::Diverged { data_as_of: WallMs(1), wal_as_of: None });
    for volumes in [false, true] {
        let call = PlanDelete { name: "shop".into(), query: DeleteQuery { volumes, purge: false } };
        let warnings = messages(&server.call(call).await.unwrap().warnings);
        assert!(warnings.contains("the diverged copy 1 of shopdata stays on b"), "{warnings}");
    }
}

#[actix_web::test]
async fn the_removal_of_a_node_warns_of_its_diverged_copy() {
    let server = whole().await;
    report_standby(&server, StandbyReport::Diverged { data_as_of: WallMs(1), wal_as_of: None });
    let removal = PlanNodeRemoval { name: "b".into(), query: RemoveNodeRequest { force: false } };
    let warnings = messages(&server.call(removal).await.unwrap().warnings);
    assert!(warnings.contains("gives up the diverged copy 1 of shopdata"), "{warnings}");
}

fn apply_of(compose: &str) -> Apply {
    let compose = compose.to_owned();
    let documents = DocumentsRequest { name: "shop".into(), compose, ..Default::default() };
    Apply { body: ApplyRequest { documents, ..Default::default() } }
}

#[actix_web::test]
async fn the_key_needs_the_privileged_right_for_a_host_directory() {
    let plain = "services: {db: {image: db, volumes: ['/srv/db:/data']}}";
    let server = cluster(plain).await;
    let token = server.with_token("deploy:shop");
    token.call(apply_of(plain)).await.unwrap();
    let with_key = plain.replace("image: db", "image: db, x-jaco: {standby: auto}");
    let refusal = token.call(apply_of(&with_key)).await.unwrap_err();
    assert!(refusal.message.contains("keep a standby of"), "{refusal:?}");
}

#[actix_web::test]
async fn the_capture_of_a_privileged_standby_needs_the_privileged_right() {
    let compose = SHOP.replace("image: db", "image: db, privileged: true");
    let server = cluster(&compose).await;
    let token = server.with_token("deploy:shop");
    token.call(apply_of(&compose)).await.unwrap();
    let with_longer_pause = compose.replace("manual", "manual, max_pause: 1m");
    let refusal = token.call(apply_of(&with_longer_pause)).await.unwrap_err();
    assert!(refusal.message.contains("change the standby of"), "{refusal:?}");
}

#[actix_web::test]
async fn an_apply_that_replaces_a_standby_says_that_a_new_one_follows() {
    let server = whole().await;
    let compose = SHOP.replace("'data:/data'", "'data:/data', '/more'");
    let warnings = messages(&runs::apply(&server, &compose).await.warnings);
    assert!(warnings.contains("of shop/db on b, and fills a new one"), "{warnings}");
}
