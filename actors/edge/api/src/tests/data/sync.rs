//! A group with `sync` in the status, the advice, a promotion and an apply.

use super::moves::change_node;
use super::standbys::{SHOP, db, lose_primary, messages, plan, shown, whole};
use super::volume_backups::report;
use crate::SyncReading;
use crate::data::volume_copies::with_copy;
use crate::testing::TestDaemon;
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::GetAdvice;
use jaco_endpoints::view::{AdviceResult, AdviceTopic, FailoverMode, SyncView, VolumeView};
use jaco_fixtures::data::directory_copy;
use jaco_model::command::{DataReport, SyncReport};
use jaco_model::entity::{OutOfSync, Role, Takeover};
use jaco_model::{Millis, WallMs};
use jaco_scheduler::Cancellation;

const MIB: u64 = 1 << 20;

fn report_sync(server: &Server, step: SyncReport) {
    report(server, "a", DataReport::Sync { group: db(), step });
}

fn number(server: &Server) -> u64 {
    server.daemon.state().sync_record(&db()).expect("a record").number
}

/// Returns a cluster whose `db` has a sync record, which it does not hold yet.
async fn entering() -> Server {
    let server = whole().await;
    runs::apply(&server, &SHOP.replace("manual", "sync")).await;
    let standby = server.daemon.state().whole_standby(&db()).expect("a standby").id;
    let instance = server.daemon.state().instances.keys().next().expect("an instance").clone();
    report_sync(&server, SyncReport::Wanted { standby, server: instance });
    measure(&server, 800, 70 * MIB);
    server
}

async fn in_sync() -> Server {
    let server = entering().await;
    report_sync(&server, SyncReport::Held { number: number(&server) });
    server
}

fn leave(server: &Server) {
    report_sync(
        server,
        SyncReport::Withdrawn { number: number(server), reason: OutOfSync::SlowStandby },
    );
}

fn measure(server: &Server, delay_us: u64, wal_bytes: u64) {
    let reading = SyncReading { commit_delay_us: Some(delay_us), wal_bytes };
    server.daemon.disks.lock().expect("no panic").sync = Some(reading);
}

async fn advice(server: &Server, result: AdviceResult) -> String {
    let mut all = server.call(GetAdvice {}).await.expect("advice");
    all.retain(|advice| advice.topic == AdviceTopic::Standbys && advice.result == result);
    all.into_iter().map(|advice| advice.message).collect()
}

#[actix_web::test]
async fn only_a_held_record_is_shown_as_in_sync() {
    let server = entering().await;
    let early = shown(&server).await.sync.unwrap();
    assert_eq!((early.in_sync, early.acts_as), (false, Some(FailoverMode::Auto)));

    report_sync(&server, SyncReport::Held { number: number(&server) });
    let expected = SyncView {
        in_sync: true,
        commit_delay_us: Some(800),
        log_bytes: Some(70 * MIB),
        takeover_ms: Some(15_000),
        ..SyncView::default()
    };
    assert_eq!(shown(&server).await.sync, Some(expected));

    leave(&server);
    let left = shown(&server).await.sync.unwrap();
    assert_eq!((left.in_sync, left.acts_as), (false, Some(FailoverMode::Manual)));
    assert_eq!((left.reason, left.takeover_ms), (Some(OutOfSync::SlowStandby.to_string()), None));
    assert!(left.since.is_some() && left.remedy.is_some());
}

#[actix_web::test]
async fn the_advice_names_a_high_price_and_a_group_out_of_sync() {
    let server = in_sync().await;
    measure(&server, 10_000, 3_210 * MIB);
    let unleased = advice(&server, AdviceResult::ToDo).await;
    assert!(unleased.contains("would not take over") && !unleased.contains("after"), "{unleased}");

    server.daemon.change(|state| {
        *state = jaco_scheduler::settled(state, &["shop".into()].into(), &Cancellation::default())
            .unwrap();
    });
    measure(&server, 10_000, 1_410 * MIB);
    let at_limits = advice(&server, AdviceResult::ToDo).await;
    assert!(!at_limits.contains("waits"), "{at_limits}");

    measure(&server, 12_000, 3_210 * MIB);
    let slow = advice(&server, AdviceResult::ToDo).await;
    assert!(slow.contains("waits 12 ms") && slow.contains("only after about 2m"), "{slow}");

    server.daemon.disks.lock().unwrap().sync = None;
    assert!(advice(&server, AdviceResult::NotChecked).await.contains("shop/db"));
    leave(&server);
    assert!(advice(&server, AdviceResult::ToDo).await.starts_with("shop/db is not in sync"));
}

#[actix_web::test]
async fn sync_is_suggested_only_where_it_would_work() {
    let server = whole().await;
    let is_suggested = async |image: &str, standby: &str| {
        let compose =
            SHOP.replace("manual", standby).replace("image: db", &format!("image: '{image}'"));
        runs::apply(&server, &compose).await;
        advice(&server, AdviceResult::Notice).await.contains("With `standby: sync`")
    };
    assert!(!is_suggested("postgres/exporter", "auto").await);
    assert!(is_suggested("postgres:17", "auto").await);
    assert!(!is_suggested("postgres:17", "{failover: auto, log: false}").await);
    change_node(&server, "c", |node| node.voter = false);
    assert!(!is_suggested("postgres:17", "auto").await);
}

#[actix_web::test]
async fn the_plan_of_a_promotion_says_whether_commits_may_be_missing() {
    for has_left in [false, true] {
        let server = in_sync().await;
        if has_left {
            leave(&server);
        }
        lose_primary(&server);
        let view = server.call(plan()).await.unwrap();
        assert_eq!(view.in_sync, !has_left);
        assert_eq!(messages(&view.warnings).contains("may lack commits"), has_left, "{view:?}");
    }
}

#[actix_web::test]
async fn an_apply_warns_of_two_nodes_of_mariadb_and_of_the_end_of_sync() {
    let server = Server::of(TestDaemon::member_of(&["a", "b"]));
    let warnings_for = async |failover: &str| {
        let compose = SHOP.replace("manual", failover).replace("image: db", "image: 'mariadb:11'");
        messages(&runs::apply(&server, &compose).await.warnings)
    };
    assert!(!warnings_for("auto").await.contains("sync"));
    let added = warnings_for("sync").await;
    assert!(added.contains("`sync` acts as `manual` for shop/db"), "{added}");
    assert!(added.contains("`sync` is only for PostgreSQL"), "{added}");
    assert!(!added.contains("ends the automatic failover"), "{added}");
    let removed = warnings_for("auto").await;
    assert!(removed.contains("lets a failover lose commits of shop/db"), "{removed}");
}

#[actix_web::test]
async fn an_apply_names_a_version_of_postgres_that_its_standby_does_not_support() {
    let server = Server::of(TestDaemon::member_of(&["a", "b"]));
    for (tag, standby, consequence) in [
        ("12-alpine", "sync", Some("`sync` acts as `auto`")),
        ("12-alpine", "manual", Some("the standby gets no WAL")),
        ("17", "sync", None),
        ("latest", "sync", None),
    ] {
        let image = format!("image: 'postgres:{tag}'");
        let compose = SHOP.replace("manual", standby).replace("image: db", &image);
        let said = messages(&runs::apply(&server, &compose).await.warnings);
        let is_named = said.contains("the image of db names PostgreSQL");
        assert_eq!(is_named, consequence.is_some(), "{tag}: {said}");
        assert!(said.contains(consequence.unwrap_or_default()), "{tag}: {said}");
    }
}

#[actix_web::test]
async fn a_lead_of_the_wal_shows_other_files_only_if_some_are_held_back() {
    let server = in_sync().await;
    for (held_back, expected) in [(None, (false, 2_000)), (Some("a dump grows"), (true, 40_000))] {
        if let Some(reading) = &mut server.daemon.disks.lock().unwrap().standby {
            reading.as_of = Some(WallMs(1_000));
            reading.wal_as_of = Some(WallMs(41_000));
            reading.age = Some(Millis::secs(2));
            reading.held_back = held_back.map(str::to_owned);
        }
        let standby = shown(&server).await;
        assert_eq!((standby.sync.unwrap().has_other_files, standby.age_ms.unwrap()), expected);
    }
}

#[test]
fn only_a_retired_copy_of_a_takeover_is_shown_as_replaced_in_sync() {
    let lossless = Some(Takeover { fingerprint: 1, checked_at: None });
    for (role, takeover, expected) in [
        (Role::Retired, lossless, true),
        (Role::Retired, None, false),
        (Role::Diverged, lossless, false),
    ] {
        let mut copy = directory_copy(&"a".into(), "/srv/db", 0, role);
        copy.takeover = takeover;
        assert_eq!(with_copy(VolumeView::default(), &copy).replaced_in_sync, expected);
    }
}
