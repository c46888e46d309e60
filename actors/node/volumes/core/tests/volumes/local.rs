//! The times, the budget and the expiry of local backups.

use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_model::command::DataReport;
use jaco_model::local_backup::{
    Incarnation, LOCAL_KEPT, LocalBackup, OmissionReason, RepositoryKey,
};
use jaco_state::State;
use jaco_volumes_core::{
    Demand, Disk, LocalRecord, LocalRoom, LocalStore, LocalSubject, LocalTimes, SteadyClock, Stray,
    Upkeep, next_upkeep,
};
use std::sync::Arc;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const NOON: u64 = 20_000 * DAY + 12 * HOUR;

fn key(name: &str) -> RepositoryKey {
    RepositoryKey { deployment: name.into(), incarnation: Incarnation(1), node: "me".into() }
}

fn subject(position: u64, n_nodes: u64) -> LocalSubject {
    LocalSubject { key: key("shop"), started_at: Some(WallMs(NOON)), position, n_nodes }
}

fn record(name: &str, bytes: u64, times: &[u64]) -> LocalRecord {
    let mut record = LocalRecord { bytes, ..LocalRecord::new(key(name)) };
    for time in times.iter().copied().map(WallMs) {
        let backup = jaco_fixtures::data::backup(time, Vec::new());
        record.repository.backups.push(LocalBackup { backup, request: None });
        record.repository.attempted_at = time;
        record.began_at = Some(time);
    }
    record
}

fn store(records: &[LocalRecord]) -> LocalStore {
    let records = records.iter().map(|own| (own.repository.key.clone(), own.clone())).collect();
    LocalStore { records, ..LocalStore::default() }
}

fn disk(used: u64) -> Disk {
    Disk { used, available: 10_000 - used, ..Disk::default() }
}

fn next_at(subject: &LocalSubject, record: Option<&LocalRecord>, now: u64) -> u64 {
    LocalTimes::new("UTC", WallMs(NOON)).next_at(subject, record, WallMs(now)).0
}

fn upkeep(store: &LocalStore, disk: Disk, now: u64) -> Option<Upkeep> {
    next_upkeep(&State::default(), store, disk, |_| false, WallMs(now))
}

#[test]
fn only_new_data_is_backed_up_before_the_night() {
    let mut subject = subject(0, 1);
    assert_eq!(next_at(&subject, None, NOON), NOON + 5 * MINUTE);
    subject.key.incarnation = Incarnation(0);
    assert!((NOON + 14 * HOUR..NOON + 17 * HOUR).contains(&next_at(&subject, None, NOON)));
}

#[test]
fn the_nodes_of_a_deployment_take_turns_at_night_and_after_a_missed_one() {
    let record = record("shop", 1, &[NOON]);
    for now in [NOON, NOON + 9 * DAY, NOON + 9 * DAY + 50_000] {
        let mut times =
            [0, 1, 2].map(|position| next_at(&subject(position, 3), Some(&record), now));
        times.sort_unstable();
        assert!(
            times[1] - times[0] >= MINUTE / 2 && times[2] - times[1] >= MINUTE / 2,
            "{times:?}"
        );
        assert!(times[2] <= (NOON + 17 * HOUR).max(now + 3 * MINUTE));
    }
}

#[test]
fn an_attempt_that_never_ends_is_retried_three_times() {
    let mut record = record("shop", 0, &[]);
    let mut now = NOON;
    let mut minutes = Vec::new();
    while now < NOON + 12 * HOUR {
        minutes.push((now - NOON) / MINUTE);
        record.begin(WallMs(now));
        now = next_at(&LocalSubject { started_at: None, ..subject(0, 1) }, Some(&record), now);
    }
    assert_eq!(minutes, [0, 5, 25, 105]);
}

#[test]
fn no_admission_exceeds_the_budget_or_fills_the_disk() {
    let sizes = [0, 1, 300, 900, 1_900, 5_000];
    for used in (2_000..10_000).step_by(350) {
        for stored in [0, 700, 2_000] {
            for case in 0..216_usize {
                let demands = [case % 6, case / 6 % 6, case / 36].map(|position| {
                    let size = sizes[position];
                    Demand { size, growth: size, spool: size / 4, ..Demand::default() }
                });
                let store = store(&[record("shop", stored, &[NOON])]);
                let admission = LocalRoom::free(&store, disk(used)).admit(&demands);
                let taken = admission.growth + admission.work_bytes();
                assert!(stored + taken <= 2_000 && (taken == 0 || used + taken <= 7_000));
                let sizes_of = |is_refused| {
                    let all = demands.iter().zip(&admission.refusals);
                    all.filter(move |(_, refusal)| refusal.is_some() == is_refused)
                        .map(|(demand, _)| demand.size)
                };
                assert!(sizes_of(true).all(|size| sizes_of(false).all(|other| other <= size)));
            }
        }
    }
}

#[test]
fn a_refusal_names_the_budget_or_the_disk() {
    let refusal = |used, size| {
        let demand = Demand { size, growth: size, ..Demand::default() };
        LocalRoom::free(&store(&[]), disk(used)).admit(&[demand]).refusals.remove(0)
    };
    assert_eq!(refusal(5_000, 1_000), None);
    assert_eq!(refusal(6_500, 1_000), Some(OmissionReason::DiskFull));
    assert_eq!(
        refusal(5_000, 5_000),
        Some(OmissionReason::OverBudget { size: 5_000, budget: 2_000 })
    );
}

#[test]
fn a_disk_short_of_bytes_or_inodes_loses_repositories_before_the_runtime_reports_it() {
    let store = store(&[record("new", 10, &[NOON]), record("old", 10, &[NOON - DAY])]);
    assert_eq!(upkeep(&store, disk(7_900), NOON), None);
    let without_inodes = Disk { used_inodes: 100, ..disk(100) };
    for disk in [disk(8_100), disk(10_000), without_inodes] {
        assert_eq!(upkeep(&store, disk, NOON), Some(Upkeep::Evict(key("old"))));
    }
}

#[test]
fn backups_expire_by_age_also_after_a_wrong_clock() {
    let record = record("shop", 10, &[NOON + 400 * DAY, NOON - 8 * DAY, NOON - 7 * DAY, NOON]);
    let kept = record.repository.backups[2..].to_vec();
    let store = store(&[record]);
    assert_eq!(upkeep(&store, disk(100), NOON), Some(Upkeep::Keep(key("shop"), kept)));
    assert_eq!(upkeep(&store, disk(100), NOON + 9 * DAY), Some(Upkeep::Remove(key("shop"))));
    assert_eq!(next_upkeep(&State::default(), &store, disk(100), |_| true, WallMs(NOON)), None);
}

#[test]
fn backups_without_a_record_or_of_another_cluster_stay_only_for_their_time() {
    let keeps_all_until = Some(WallMs(NOON).after(LOCAL_KEPT));
    let lost = store(&[LocalRecord { keeps_all_until, ..record("shop", 10, &[]) }]);
    let stray = Stray { directory: "other/shop.1".to_owned(), bytes: 10, changed_at: WallMs(NOON) };
    let foreign = LocalStore { strays: vec![stray], ..LocalStore::default() };
    for store in [lost, foreign] {
        assert_eq!(store.due_reports(&State::default(), &"me".into()), []);
        assert_eq!(upkeep(&store, disk(100), NOON + 7 * DAY), None);
        assert!(upkeep(&store, disk(100), NOON + 8 * DAY).is_some());
    }
}

#[test]
fn only_a_difference_from_the_state_is_reported() {
    let record = record("shop", 10, &[NOON]);
    let repository = record.repository.clone();
    let own = store(&[record]);
    let me = "me".into();
    let mut state = State::default();
    assert_eq!(
        own.due_reports(&state, &me),
        [DataReport::LocalRepository(Box::new(repository.clone()))]
    );
    state.local_repositories.insert(key("shop"), Arc::new(repository));
    assert_eq!(own.due_reports(&state, &me), []);
    let gone = DataReport::LocalRepositoryGone { key: key("shop"), is_for_space: false };
    assert_eq!(store(&[]).due_reports(&state, &me), [gone]);
}

#[test]
fn the_pauses_of_two_nodes_never_begin_within_a_second() {
    let pause_at = |position, now| now + subject(position, 3).wait_before_pause(WallMs(now)).0;
    let times = || (NOON..NOON + 9_000).step_by(250);
    for (one, other) in [(0, 1), (1, 2), (2, 0)] {
        for now in times() {
            let own = pause_at(one, now);
            assert!(own < now + 9_000);
            assert!(times().all(|other_now| own.abs_diff(pause_at(other, other_now)) > 1_000));
        }
    }
    assert!(times().all(|now| subject(0, 1).wait_before_pause(WallMs(now)).0 == 0));
}

#[test]
fn a_clock_that_has_just_started_or_stepped_expires_nothing() {
    let mut clock = SteadyClock::default();
    let mut observe = |wall, mono| clock.observe(WallMs(wall), Mono(mono));
    assert!(!observe(NOON + 400 * DAY, 0));
    assert!(!observe(NOON + 400 * DAY + 50 * MINUTE, 50 * MINUTE));
    assert!(!observe(NOON, HOUR));
    assert!(observe(NOON + HOUR, 2 * HOUR));

    let store = LocalStore { doubts_clock: true, ..store(&[record("shop", 10, &[NOON])]) };
    for now in [NOON + 400 * DAY, 0] {
        assert_eq!(upkeep(&store, disk(100), now), None);
    }
    assert_eq!(upkeep(&store, disk(9_000), NOON), Some(Upkeep::Evict(key("shop"))));
}
