//! The choice among frequent backups, their ranges, and sessions with a backup.

use super::volume_backups::{SHOP, backup, shop, target};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::reply::DESCRIPTION;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_kit::Clock;
use jaco_model::catalog::{Notes, WalHistory};
use jaco_model::command::{Command, DataReport};
use jaco_model::entity::{Backup, Coverage, DataWork, FrequentBackups, LastingFault};
use jaco_model::{ErrorCode, Fault, WallMs};

const MINUTE: u64 = 60_000;

/// Gives [`shop`] the frequent backups `cc01` to `cc04`. Returns the present second too.
async fn busy_shop() -> (Server, u64) {
    let server = shop().await;
    let now = Clock::new().wall().0 / 1_000 * 1_000;
    for (id, age) in [("cc01", 300), ("cc02", 200), ("cc03", 10), ("cc04", 9)] {
        let frequent = backup(id, now - age * MINUTE);
        let notes = Notes { is_frequent: true, ..Notes::default() };
        server.daemon.backup_notes.lock().unwrap().insert(frequent.id.clone(), notes);
        server.daemon.backups.lock().unwrap().get_mut("shop/db").unwrap().push(frequent);
    }
    (server, now)
}

async fn plan(server: &Server, request: RestoreRequest) -> Result<RestorePlanView, Fault> {
    let body = RestoreRequest { service: "db".into(), ..request };
    server.call(PlanRestore { name: "shop".into(), body }).await
}

fn at(time: u64) -> RestoreRequest {
    RestoreRequest { at: Some(time), ..Default::default() }
}

#[actix_web::test]
async fn a_list_has_ranges_in_place_of_frequent_backups() {
    let (server, now) = busy_shop().await;
    let query = BackupsQuery { service: "db".into(), ..Default::default() };
    let view = server.call(ListVolumeBackups { name: "shop".into(), query }).await.unwrap();
    let range = |from: u64, to: u64, is_hourly| BackupRangeView {
        from: WallMs(now - from * MINUTE).to_string(),
        to: WallMs(now - to * MINUTE).to_string(),
        count: 2,
        is_hourly,
        any_second_of: None,
    };
    assert_eq!(view.ranges, [range(300, 200, true), range(10, 9, false)]);
    assert_eq!((view.backups.len(), view.warnings), (3, Vec::new()));
}

#[actix_web::test]
async fn a_restore_over_present_data_takes_the_newest_frequent_backup_only_by_name() {
    let (server, _) = busy_shop().await;
    let refusal = plan(&server, RestoreRequest::default()).await.unwrap_err();
    let hint = refusal.detail("hint").unwrap();
    assert!(hint.contains("--at cc040000") && hint.contains("--at bb330000"), "{hint}");
    let named = RestoreRequest { backup: Some("cc04".into()), ..Default::default() };
    plan(&server, named).await.unwrap();

    server.daemon.change(|state| {
        let lost = state.nodes.get_mut("a").unwrap();
        std::sync::Arc::make_mut(lost).status = jaco_model::entity::NodeStatus::Down;
    });
    let elsewhere = RestoreRequest { node: Some("b".into()), ..Default::default() };
    assert!(plan(&server, elsewhere).await.unwrap().backup.id.starts_with("cc04"));
}

#[actix_web::test]
async fn a_time_without_a_backup_names_the_nearest_ones() {
    let (server, now) = busy_shop().await;
    let time = |age: u64| WallMs(now - age * MINUTE).to_string();
    let gaps = async |age: u64| {
        let view = plan(&server, at(now - age * MINUTE + 5_000)).await.unwrap();
        Vec::from_iter(view.warnings.into_iter().filter(|one| one.code == ErrorCode::NotFound))
    };
    assert_eq!(gaps(10).await, []);
    let gap = &gaps(100).await[0].message;
    assert!(gap.contains(&time(200)) && gap.contains(&time(10)), "{gap}");
    assert!(gaps(1).await[0].message.ends_with(&time(9)));

    let future = plan(&server, at(now + 60 * MINUTE)).await.unwrap_err().message;
    assert!(future.contains("in the future") && future.ends_with(&time(9)), "{future}");
    let past = plan(&server, at(0)).await.unwrap_err().message;
    assert!(past.ends_with("the oldest is of 1970-01-01T10:00:00Z"), "{past}");
    plan(&shop().await, at(now + 60 * MINUTE)).await.expect("without `every`, it is the newest");
}

#[actix_web::test]
async fn a_session_reads_only_the_mounts_of_the_chosen_backup() {
    let (server, now) = busy_shop().await;
    let open = async |target: &str, body: CopyRequest| {
        let at = Some(now - 10 * MINUTE);
        let query = SessionQuery { target: target.into(), at, ..Default::default() };
        let response = server.send(CopyFiles { query, body }.encode()).await?;
        let description = response.headers().get(DESCRIPTION).unwrap();
        Ok::<_, Fault>(serde_json::from_slice::<Opened>(description.as_bytes()).unwrap())
    };
    let download = |path: &str| CopyRequest::Download { path: path.into(), follow_link: false };
    let opened = open("shop/db", download("/data/tea.jpg")).await.unwrap();
    assert_eq!((opened.host.as_str(), opened.replica.as_str()), ("a", "shop-db-backup-cc030000"));
    for (target, path, expected) in [
        ("shop/db", "/etc/passwd", "/etc/passwd is not in backup cc030000 of shop/db"),
        ("shop/db", "/data/../etc", "/data/../etc is not in backup cc030000 of shop/db"),
        ("shop/cache", "/cache", "shop/cache has no local backup"),
    ] {
        let message = open(target, download(path)).await.unwrap_err().message;
        assert!(message.starts_with(expected), "{message}");
    }
}

fn add_history(server: &Server, ids: [&str; 2]) {
    let history = WalHistory {
        part: backup(ids[0], 0).contents.parts.remove(0),
        timeline: 1,
        backups: ids.map(|id| backup(id, 0).id).into(),
    };
    server.daemon.wal_histories.lock().unwrap().insert(1, history);
}

#[actix_web::test]
async fn a_time_in_a_history_is_replayed_to_its_second_unless_another_backup_is_named() {
    let (server, now) = busy_shop().await;
    add_history(&server, ["cc02", "cc03"]);
    let time = now - 100 * MINUTE;
    let planned = async |id: Option<&str>, time: u64| {
        let request = RestoreRequest { backup: id.map(str::to_owned), ..at(time) };
        let view = plan(&server, request).await.unwrap();
        let has_gap = view.warnings.iter().any(|warning| warning.code == ErrorCode::NotFound);
        (view.backup.id[..4].to_owned(), view.commits_until, has_gap)
    };
    let replayed = ("cc02".to_owned(), Some(WallMs(time).to_string()), false);
    assert_eq!(planned(None, time).await, replayed);
    assert_eq!(planned(Some("cc02"), time).await, replayed);
    assert_eq!(planned(Some("cc01"), time).await, ("cc01".to_owned(), None, false));
    let end = now - 10 * MINUTE;
    assert_eq!(planned(None, end).await, ("cc03".to_owned(), None, false));
    assert_eq!(planned(None, end + 1_000).await, ("cc03".to_owned(), None, true));
    assert_eq!(planned(None, end + MINUTE + 1_000).await, ("cc04".to_owned(), None, true));
}

async fn recovery_points(server: &Server, at: Option<u64>) -> RecoveryPointsView {
    let query = RecoveryPointsQuery { service: "db".into(), replica: None, at };
    server.call(GetRecoveryPoints { name: "shop".into(), query }).await.unwrap()
}

#[actix_web::test]
async fn the_recovery_point_of_a_time_is_that_of_a_restore() {
    let (server, now) = busy_shop().await;
    add_history(&server, ["cc02", "cc03"]);
    let ages = [100_000_000, 400, 300, 250, 200, 100, 10, 9, 1];
    let times = ages.map(|age| now.saturating_sub(age * MINUTE));
    let mut outcomes = Vec::new();
    for time in times.into_iter().chain([now + 60 * MINUTE]) {
        let chosen = recovery_points(&server, Some(time)).await.chosen.unwrap();
        match plan(&server, at(time)).await {
            Ok(plan) => {
                assert_eq!(chosen.backup, Some(plan.backup.time));
                assert_eq!(chosen.commits_until, plan.commits_until);
                assert_eq!(chosen.paths, ["/data"]);
                assert!(chosen.warnings.iter().all(|warning| plan.warnings.contains(warning)));
            }
            Err(refusal) => assert_eq!(chosen.refusal.as_ref().unwrap().message, refusal.message),
        }
        outcomes.push(match chosen {
            RecoveryPointView { refusal: Some(_), .. } => "refused",
            RecoveryPointView { commits_until: Some(_), .. } => "replay",
            RecoveryPointView { warnings, .. } if warnings.is_empty() => "backup",
            _ => "gap",
        });
    }
    assert_eq!(
        outcomes.join(" "),
        "refused gap backup gap replay replay backup backup gap refused"
    );
}

#[actix_web::test]
async fn each_listed_recovery_point_gets_the_data_of_its_own_time() {
    let (server, _) = busy_shop().await;
    let damaged = Notes { is_damaged: true, ..Notes::default() };
    server.daemon.backup_notes.lock().unwrap().insert(backup("aa11", 0).id, damaged);
    let view = recovery_points(&server, None).await;
    assert_eq!((view.backups.len(), view.ranges.len(), view.warnings.len()), (2, 2, 1));
    let ends = view.ranges.into_iter().flat_map(|range| [range.from, range.to]);
    for time in view.backups.into_iter().chain(ends) {
        let at = WallMs::parse_rfc3339(&time).unwrap().0;
        assert_eq!(recovery_points(&server, Some(at)).await.chosen.unwrap().backup, Some(time));
    }
}

/// Reports that `newest` has all writes up to `saved_until`.
fn report(server: &Server, newest: Backup, saved_until: u64, failure: Option<LastingFault>) {
    let until = WallMs(saved_until);
    let progress = FrequentBackups {
        attempted_at: until,
        stretch: None,
        coverage: Some(Coverage { oldest: WallMs(0), newest, until, full_backup_cause: None }),
        failure,
        maintained_at: None,
        pruned_at: until,
        maintenance_fault: None,
    };
    let group = server.daemon.state().groups_of(&"shop".into()).into_iter();
    let group = group.map(|group| group.key).find(|key| key.service.as_str() == "db").unwrap();
    let report = DataReport::FrequentBackup { group, target: "offsite".into(), progress };
    let command = Command::ReportData { node: "a".into(), report: Box::new(report) };
    server.daemon.commit(command).unwrap();
}

#[actix_web::test]
async fn a_second_after_the_newest_backup_waits_for_the_next_one_if_that_can_come() {
    let (server, now) = busy_shop().await;
    with_every(&server).await;
    add_history(&server, ["cc03", "cc04"]);
    let time = now - 10_000;
    let planned = async |saved_until: u64, failure: Option<LastingFault>| {
        report(&server, backup("cc04", now - 9 * MINUTE), saved_until, failure);
        let view = plan(&server, at(time)).await?;
        Ok::<_, Fault>(view.warnings.iter().any(|warning| warning.code == ErrorCode::NotFound))
    };
    let refusal = planned(now - 20_000, None).await.unwrap_err();
    assert!(refusal.lasts_until_next_backup() && refusal.retry_after_seconds().is_some());
    assert!(refusal.detail("hint").unwrap().starts_with("--at cc040000"), "{refusal:?}");
    let chosen = recovery_points(&server, Some(time)).await.chosen.unwrap();
    assert!(chosen.awaits_next_backup && chosen.refusal.is_none(), "{chosen:?}");
    let named = RestoreRequest { backup: Some("cc04".into()), ..Default::default() };
    plan(&server, named).await.unwrap();

    assert_eq!(planned(time, None).await, Ok(false), "nothing has changed up to then");
    let fault = Fault::new(ErrorCode::TargetUnavailable, "it is away");
    let failure = LastingFault { since: WallMs(now), fault };
    assert_eq!(planned(now - 20_000, Some(failure)).await, Ok(true));
    assert_eq!(planned(now - 3 * MINUTE, None).await, Ok(true), "it is overdue");
}

async fn with_every(server: &Server) {
    runs::apply(server, &SHOP.replace("to: offsite", "to: offsite, every: 1m")).await;
}

fn set_clock_offset(server: &Server, clock_offset_ms: i64) {
    let mut notes = server.daemon.backup_notes.lock().unwrap();
    notes.values_mut().for_each(|notes| notes.clock_offset_ms = clock_offset_ms);
}

fn has_warning(view: &RestorePlanView, words: &str) -> bool {
    view.warnings.iter().any(|warning| warning.message.contains(words))
}

#[actix_web::test]
async fn a_target_that_the_group_has_left_does_not_pass_for_current() {
    let (server, now) = busy_shop().await;
    with_every(&server).await;
    server.call(target("old", "s3://old")).await.unwrap();
    // All targets of the test have the same list, which lacks this backup.
    report(&server, backup("dd01", now - 1_000), now - 1_000, None);
    let request = RestoreRequest { target: Some("old".into()), ..at(now - MINUTE) };
    let view = plan(&server, request.clone()).await.unwrap();
    assert!(has_warning(&view, "has no backup of"), "{view:?}");

    // It had no frequent backups.
    server.daemon.backup_notes.lock().unwrap().clear();
    let view = plan(&server, request).await.unwrap();
    assert!(has_warning(&view, "target old lacks the last backup"), "{view:?}");
}

#[actix_web::test]
async fn files_come_from_a_backup_that_precedes_the_time_by_both_clocks() {
    let (server, now) = busy_shop().await;
    let time = now - 9 * MINUTE + 10_000;
    for (offset_ms, id, is_warned) in
        [(0, "cc04", false), (30_000, "cc03", true), (-90_000, "cc04", false)]
    {
        set_clock_offset(&server, offset_ms);
        let view = plan(&server, at(time)).await.unwrap();
        assert_eq!((&view.backup.id[..4], has_warning(&view, "30s ahead")), (id, is_warned));
    }
}

#[actix_web::test]
async fn a_replay_needs_wal_up_to_its_time_by_a_clock_that_is_behind() {
    let (server, now) = busy_shop().await;
    with_every(&server).await;
    add_history(&server, ["cc02", "cc04"]);
    set_clock_offset(&server, -90_000);
    let end_of_wal = now - 9 * MINUTE - 90_000;
    let view = plan(&server, at(end_of_wal - 1_000)).await.unwrap();
    assert!(view.commits_until.is_some() && has_warning(&view, "1m30s behind"), "{view:?}");

    let refusal = plan(&server, at(end_of_wal + 1_000)).await.unwrap_err();
    assert!(refusal.message.contains("which was behind"), "{refusal:?}");
    let newest = backup("cc04", now - 9 * MINUTE);
    report(&server, newest, now - 20_000, None);
    plan(&server, at(end_of_wal + 1_000)).await.expect("nothing has changed up to then");
    let refusal = plan(&server, at(now - 100_000)).await.unwrap_err();
    assert!(refusal.lasts_until_next_backup(), "{refusal:?}");
    // The server's clock has yet to show this time, so it is from the user's.
    let refusal = plan(&server, at(now - 10_000)).await.unwrap_err().message;
    assert!(refusal.ends_with(&format!("--at {}", WallMs(now - 100_000))), "{refusal}");
}

fn in_cluster_time(time: u64) -> RestoreRequest {
    RestoreRequest { cluster_time: true, ..at(time) }
}

#[actix_web::test]
async fn an_age_is_the_same_instant_whatever_the_clock_of_the_host_has_shown() {
    let (server, now) = busy_shop().await;
    let after_the_last = now - 9 * MINUTE + 10_000;
    for offset_ms in [0, 3_600_000, -3_600_000] {
        set_clock_offset(&server, offset_ms);
        let view = plan(&server, in_cluster_time(after_the_last)).await.unwrap();
        assert_eq!((&view.backup.id[..4], has_warning(&view, "clock")), ("cc04", false));
    }

    with_every(&server).await;
    add_history(&server, ["cc02", "cc04"]);
    let time = now - 20 * MINUTE;
    for offset_ms in [0, 3_600_000, -3_600_000] {
        set_clock_offset(&server, offset_ms);
        let view = plan(&server, in_cluster_time(time)).await.unwrap();
        let by_postgres = WallMs(time.saturating_add_signed(offset_ms)).to_string();
        assert_eq!(view.commits_until, Some(by_postgres));
        assert!(!has_warning(&view, "clock") && !has_warning(&view, "no backup"), "{view:?}");

        report(&server, backup("cc04", now - 9 * MINUTE), now - 20_000, None);
        let refusal = plan(&server, in_cluster_time(now - 10_000)).await.unwrap_err();
        assert!(refusal.lasts_until_next_backup(), "{refusal:?}");
    }
}

#[actix_web::test]
async fn an_age_at_which_the_clock_was_changed_gets_no_later_commit() {
    let (server, now) = busy_shop().await;
    add_history(&server, ["cc02", "cc04"]);
    let time = now - 20 * MINUTE;
    for (ahead, other) in [("cc02", "cc03"), ("cc03", "cc02")] {
        for (id, offset_ms) in [(ahead, 90_000), (other, 0)] {
            let mut notes = server.daemon.backup_notes.lock().unwrap();
            notes.get_mut(&backup(id, 0).id).unwrap().clock_offset_ms = offset_ms;
        }
        let view = plan(&server, in_cluster_time(time)).await.unwrap();
        assert_eq!(view.commits_until, Some(WallMs(time).to_string()));
        assert!(has_warning(&view, "was changed by 1m30s"), "{view:?}");
    }
}

#[actix_web::test]
async fn the_newest_backup_is_restored_without_commits_after_the_time() {
    let (server, now) = busy_shop().await;
    add_history(&server, ["cc03", "cc04"]);
    let time = now - 8 * MINUTE;
    let view = plan(&server, at(time)).await.unwrap();
    assert_eq!(view.commits_until, None);
    let body = RestoreRequest { service: "db".into(), backup: Some(view.backup.id), ..at(time) };
    server.call(RestoreVolumes { name: "shop".into(), body }).await.unwrap();
    let state = server.daemon.state();
    let DataWork::Restore(work) = &state.open_operations().next().unwrap().work else { panic!() };
    let replay = work.replay.as_ref().unwrap();
    assert_eq!((&replay.wal_of, replay.until), (&work.backup.id, WallMs(time)));
    assert_eq!(work.data_as_of(), work.backup.time);
}

#[actix_web::test]
async fn a_run_has_the_image_of_a_backup_only_if_that_is_of_another_major_version() {
    let server = shop().await;
    let describe = async |image: &str| {
        let mut saved = backup("ee01", 0);
        saved.contents.image = image.to_owned();
        saved.contents.image_digest = format!("sha256:{image}");
        server.daemon.backups.lock().unwrap().insert("shop/db".to_owned(), vec![saved]);
        let backup = Some("ee01".to_owned());
        let query = SessionQuery { target: "shop/db".into(), backup, ..Default::default() };
        let response =
            server.send(Exec { query, body: Default::default() }.encode()).await.unwrap();
        let description = response.headers().get(DESCRIPTION).unwrap();
        let opened = serde_json::from_slice::<Opened>(description.as_bytes()).unwrap();
        opened.copy.unwrap().split_once("using its image ").map(|(_, image)| image.to_owned())
    };
    for image in ["postgres:16", "postgres:18"] {
        runs::apply(&server, &SHOP.replace("db:1", image)).await;
    }
    // The history has no revision with 13.
    for image in ["postgres:16", "postgres:13"] {
        assert_eq!(describe(image).await.as_deref(), Some(image));
    }
    for image in ["postgres:18", "postgres:18.1", "db:1"] {
        assert_eq!(describe(image).await, None, "{image}");
    }
}
