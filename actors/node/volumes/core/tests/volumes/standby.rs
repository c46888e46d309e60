//! Tests of the work and the reports of a standby's nodes.

use crate::samples::{copy, group, movement, operation, restore, state_with};
use jaco_fixtures as fixtures;
use jaco_kit_core::Mono;
use jaco_model::command::StandbyReport;
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, Marker, PartKind, Role, Standby, StandbyPhase,
    StandbyPlace, SyncRecord, VolumeCopy,
};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_state::State;
use jaco_volumes_core::{
    Fence, Permission, Tracker, Work, is_lent_to_move, is_misjudged, may_feed, must_have_part,
    needs_histories, needs_settling, next_work, should_maintain, should_retry_promotion,
};
use jaco_wire::agent::{StandbyNews, StandbyState};
use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const ID: u64 = 7;
const MAX_AGE: Duration = Duration::from_mins(15);

/// Returns the standby on `me` of the group `db` on `old`.
pub(crate) fn standby(phase: StandbyPhase) -> Standby {
    let place = StandbyPlace {
        id: ID,
        node: "me".into(),
        source: "old".into(),
        copies: Vec::new(),
        phase,
        changed_at: WallMs(0),
        awaits_ready: false,
        unclean_boot: None,
        kept: Vec::new(),
    };
    Standby { place: Some(place), ..Standby::absent(group("db"), WallMs(0)) }
}

/// Returns a cluster of the node `old`, on which `db` is placed.
pub(crate) fn state_with_standby(operations: &[DataOperation]) -> State {
    let mut database = fixtures::service("db", &[]);
    database.container.mounts.push(fixtures::data::mount("data"));
    let mut shop = fixtures::deployment("shop", &[database]);
    shop.volumes.insert("data".to_owned(), fixtures::data::volume("shop", "data"));
    let steps =
        vec![fixtures::add_replica("shop", "db", 0), fixtures::place("shop-db-0", 1, "old", 1)];
    let commands = [
        fixtures::init("c-1", fixtures::node("old", "old", 1), None),
        fixtures::apply(shop),
        fixtures::schedule(steps),
    ];
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        let envelope = fixtures::envelope(u128::from(index), fixtures::START, "local", command);
        jaco_state::apply(&mut state, index, &envelope).result.expect("the commands are valid");
    }
    state.data_operations = state_with(operations).data_operations;
    state.standbys.insert(group("db"), Arc::new(standby(StandbyPhase::Current)));
    state
}

fn move_to_standby(phase: DataPhase) -> DataOperation {
    let mut operation = movement(1, "db", phase);
    if let DataWork::Move(work) = &mut operation.work {
        work.takes_standby = true;
    }
    operation
}

fn refresh(tracker: &mut Tracker, second: u64) {
    let state = StandbyState::Whole {
        time: WallMs(second * 1_000),
        is_covered_by_wal: false,
        wal_time: None,
    };
    tracker.record(&StandbyNews { state, age: Some(Millis(0)) }, Mono(second * 1_000));
}

#[test]
fn a_move_takes_the_standby_only_once_its_maintenance_has_ended() {
    let me = "me".into();
    let maintenance = BTreeSet::from([Work::Maintain(ID)]);
    assert_eq!(next_work(&state_with_standby(&[]), &me, &BTreeSet::new()), [Work::Maintain(ID)]);

    let state = state_with_standby(&[move_to_standby(DataPhase::Filling)]);
    assert!(next_work(&state, &me, &maintenance).is_empty());
    assert_eq!(next_work(&state, &me, &BTreeSet::new()), [Work::Move(1, group("db"))]);
}

#[test]
fn a_fence_holds_until_a_state_as_late_as_its_own_has_the_standby_back() {
    let before = state_with_standby(&[]);
    let mut taken = state_with_standby(&[move_to_standby(DataPhase::Filling)]);
    taken.applied_index += 1;
    let mut failed = before.clone();
    failed.applied_index += 2;
    let mut switched = failed.clone();
    switched.standbys.remove(&group("db"));
    let fence = Fence::at(&taken);
    let is_lifted = |state: State| fence.is_lifted(&state, &"me".into(), ID);
    assert_eq!([before, taken, switched, failed].map(is_lifted), [false, false, false, true]);
}

#[test]
fn no_copy_is_marked_while_a_maintenance_ends() {
    let me = "me".into();
    let mut state = state_with(&[]);
    let diverged = copy("/data", 1, Role::Diverged);
    state.volume_copies.insert(diverged.key.clone(), Arc::new(diverged));
    assert!(next_work(&state, &me, &BTreeSet::from([Work::Maintain(ID)])).is_empty());
    assert_eq!(next_work(&state, &me, &BTreeSet::new()), [Work::Mark("/data".to_owned())]);
}

#[test]
fn only_the_source_feeds_and_only_the_node_of_the_standby() {
    let state = state_with_standby(&[]);
    let answer = |me: &str, caller: &str| may_feed(&state, &me.into(), &caller.into(), ID);
    assert_eq!(answer("old", "me"), Permission::Granted);
    assert_eq!(answer("other", "me"), Permission::NotYet);
    assert_matches!(answer("old", "other"), Permission::Refused(_));
}

#[test]
fn a_source_feeds_during_a_backup_but_not_while_a_switch_is_prepared() {
    for (open, expected) in [
        (operation(1, "db", DataPhase::Capturing), Permission::Granted),
        (movement(1, "db", DataPhase::Filling), Permission::Granted),
        (movement(1, "db", DataPhase::Stopping), Permission::NotYet),
        (restore(1, "db", DataPhase::Switched), Permission::NotYet),
    ] {
        let state = state_with_standby(&[open]);
        assert_eq!(may_feed(&state, &"old".into(), &"me".into(), ID), expected);
        assert!(should_maintain(&state, &"me".into(), ID));
    }
}

#[test]
fn a_source_whose_data_has_diverged_does_not_feed() {
    let mut state = state_with_standby(&[]);
    let name = fixtures::data::volume("shop", "data").name;
    let mut diverged = fixtures::data::directory_copy(&"old".into(), &name, 0, Role::Diverged);
    diverged.part.kind = PartKind::Volume("data".to_owned());
    state.volume_copies.insert(diverged.key.clone(), Arc::new(diverged));
    assert_eq!(may_feed(&state, &"old".into(), &"me".into(), ID), Permission::NotYet);
}

/// Returns the tracker of a standby with WAL, whose other files are of the second 100.
fn logged_tracker() -> Tracker {
    let mut tracker = Tracker::new(ID, Mono(0));
    let state =
        StandbyState::Whole { time: WallMs(100_000), is_covered_by_wal: true, wal_time: None };
    tracker.record(&StandbyNews { state, age: Some(Millis(0)) }, Mono(100_000));
    tracker
}

#[test]
fn wal_that_arrives_during_a_long_point_allows_a_promotion() {
    for (wal_s, arrival_s, loss_s, is_allowed) in [
        (400, 400, 460, true),
        (400, 400, 461, false),
        // The batch was held up on its way.
        (200, 400, 400, false),
        // The clock of the source has jumped ahead.
        (9_000, 400, 461, false),
        // The other files are older than `max_age`.
        (1_001, 1_001, 1_001, false),
    ] {
        let mut tracker = logged_tracker();
        tracker.wal_reached(WallMs(wal_s * 1_000), Mono(arrival_s * 1_000));
        let verdict = tracker.freshness.check_age_at_loss(MAX_AGE, Mono(loss_s * 1_000));
        assert_eq!(verdict.is_ok(), is_allowed, "{wal_s} {arrival_s} {loss_s}");
    }
}

#[test]
fn copies_that_settle_at_an_earlier_time_count_with_that_age() {
    for (found_s, is_allowed) in [(100, true), (50, true), (49, false)] {
        let mut tracker = logged_tracker();
        tracker.wal_reached(WallMs(110_000), Mono(110_000));
        tracker.found(WallMs(found_s * 1_000));
        let verdict = tracker.freshness.check_age_at_loss(MAX_AGE, Mono(110_000));
        assert_eq!(verdict.is_ok(), is_allowed, "{found_s}");
    }
}

#[test]
fn only_transitions_are_reported() {
    let mut tracker = Tracker::new(ID, Mono(0));
    refresh(&mut tracker, 1);
    let report =
        |phase, second: u64| tracker.next_report(&standby(phase), MAX_AGE, Mono(second * 1_000));
    let data_as_of = WallMs(1_000);
    assert_eq!(report(StandbyPhase::Filling, 1), Some(StandbyReport::Whole { data_as_of }));
    assert_eq!(report(StandbyPhase::Current, 901), None);
    assert_eq!(report(StandbyPhase::Current, 902), Some(StandbyReport::Stale { data_as_of }));
    assert_eq!(report(StandbyPhase::Stale, 902), None);
    assert_eq!(report(StandbyPhase::Stale, 2), Some(StandbyReport::Current));
}

#[test]
fn the_wait_for_the_first_start_is_forgotten_once_the_parts_are_listed() {
    let mut tracker = Tracker::new(ID, Mono(0));
    let waiting = Fault::new(ErrorCode::VolumeWaiting, "data does not exist yet");
    for now in [Mono(0), Mono(90_000)] {
        tracker.failed(waiting.clone(), now);
    }
    let report = |tracker: &Tracker| {
        tracker.next_report(&standby(StandbyPhase::Filling), MAX_AGE, Mono(91_000))
    };
    assert_eq!(report(&tracker), Some(StandbyReport::Hindered { cause: Some(waiting) }));
    tracker.listed();
    assert_eq!((report(&tracker), tracker.fault()), (None, None));
}

#[test]
fn a_source_that_has_answered_is_not_called_unreachable() {
    let mut tracker = Tracker::new(ID, Mono(0));
    for (code, remains) in [(ErrorCode::NodeUnreachable, false), (ErrorCode::NoSpace, true)] {
        tracker.failed(Fault::new(code, "the attempt has failed"), Mono(0));
        assert!(tracker.fault().is_some());
        tracker.reached_source();
        assert_eq!(tracker.fault().is_some(), remains, "{code}");
    }
}

#[test]
fn a_full_disk_is_reported_once_and_tried_ever_more_rarely() {
    let mut tracker = Tracker::new(ID, Mono(0));
    let mut record = standby(StandbyPhase::Current);
    let mut now = Mono(0);
    let mut n_attempts = 0;
    let mut n_reports = 0;
    while now < Mono(3_600_000) {
        // Each attempt confirms the time before its point fails.
        refresh(&mut tracker, now.0 / 1_000);
        let full = Fault::new(ErrorCode::NoSpace, format!("needs {n_attempts} bytes"));
        let delay = tracker.failed(full, now);
        if let Some(StandbyReport::Hindered { cause }) = tracker.next_report(&record, MAX_AGE, now)
        {
            record.fault = cause;
            n_reports += 1;
        }
        now = now.plus(delay);
        n_attempts += 1;
    }
    assert!(n_attempts < 150, "{n_attempts}");
    assert_eq!(n_reports, 1);

    refresh(&mut tracker, 4_000);
    let report = tracker.next_report(&record, MAX_AGE, Mono(4_000_000));
    assert_eq!(report, Some(StandbyReport::Hindered { cause: None }));
}

#[test]
fn a_state_that_has_forgotten_a_promotion_misjudges_the_copy() {
    let marker = Marker { role: Role::Primary, epoch: 2 };
    assert!(is_misjudged(None, &marker));
    for (role, epoch, is_marked, expected) in [
        (Role::Standby, 1, true, true),
        (Role::Standby, 1, false, true),
        (Role::Filling, 0, false, true),
        (Role::Removing, 0, false, true),
        (Role::Primary, 2, true, false),
        (Role::Retired, 2, false, false),
        (Role::Diverged, 1, false, false),
    ] {
        let record = VolumeCopy { epoch, is_marked, ..copy("/data", 1, role) };
        assert_eq!(is_misjudged(Some(&record), &marker), expected, "{role:?}");
    }
}

#[test]
fn the_histories_outlast_the_last_standby_and_the_last_move() {
    assert!(needs_histories(&State::default()));
    assert!(needs_histories(&state_with_standby(&[])));
    for (open, expected) in [
        (movement(1, "db", DataPhase::Filling), true),
        (operation(1, "db", DataPhase::Capturing), false),
    ] {
        let mut state = state_with_standby(&[open]);
        state.standbys.remove(&group("db"));
        assert_eq!(needs_histories(&state), expected);
    }
}

#[test]
fn the_work_files_stay_from_the_switch_until_the_end_of_a_move_to_the_standby() {
    for (open, node, expected) in [
        (move_to_standby(DataPhase::Switched), "me", true),
        (move_to_standby(DataPhase::Switched), "old", false),
        (move_to_standby(DataPhase::Succeeded), "me", false),
        (movement(1, "db", DataPhase::Switched), "me", false),
    ] {
        assert_eq!(is_lent_to_move(&state_with(&[open]), &node.into()), expected);
    }
}

#[test]
fn only_the_taking_of_a_standby_outlasts_five_errors_of_the_engine() {
    let taking = move_to_standby(DataPhase::Waiting);
    let killed = Fault::new(ErrorCode::DockerError, "the volume agent was killed");
    let damaged = Fault::new(ErrorCode::RestoreFailed, "the copy is damaged");
    assert!(should_retry_promotion(&taking, &killed, 4));
    assert!(!should_retry_promotion(&taking, &killed, 5));
    assert!(!should_retry_promotion(&taking, &damaged, 0));
    assert!(!should_retry_promotion(&restore(1, "db", DataPhase::Waiting), &killed, 0));
}

/// Adds a copy on `node` that is not marked yet.
fn add_copy(state: &mut State, node: &str, name: &str, role: Role) -> VolumeCopy {
    let added = fixtures::data::directory_copy(&node.into(), name, 1, role);
    state.volume_copies.insert(added.key.clone(), Arc::new(added.clone()));
    added
}

#[test]
fn a_missing_part_is_lost_only_if_the_standby_has_it_and_no_rename_is_due() {
    for (name, is_renamed) in [("/srv/db", true), ("shop_data", false)] {
        let mut state = State::default();
        let VolumeCopy { key, part, .. } = add_copy(&mut state, "other", name, Role::Filling);
        let must_have = |state: &State| must_have_part(state, &"me".into(), &part, &key.source());
        assert!(!must_have(&state), "{name}");
        add_copy(&mut state, "other", name, Role::Standby);
        assert!(must_have(&state), "{name}");
        let primary = add_copy(&mut state, "me", name, Role::Primary);
        assert_eq!(must_have(&state), !is_renamed, "{name}");
        let marked = VolumeCopy { is_marked: true, ..primary };
        state.volume_copies.insert(marked.key.clone(), Arc::new(marked));
        assert!(must_have(&state), "{name}");
    }
}

#[test]
fn an_ended_standby_is_settled_while_a_copy_may_be_promoted_and_none_is_in_use() {
    use Role::{Filling, Primary, Removing, Retired};
    for (first, second, is_first_kept, is_settled) in [
        (Retired, Removing, false, true),
        (Filling, Filling, true, true),
        (Filling, Filling, false, false),
        (Removing, Removing, false, false),
        (Retired, Primary, false, false),
        (Retired, Role::Standby, false, false),
    ] {
        let mut state = State::default();
        let keys = [("/srv/db", first), ("/srv/web", second)]
            .map(|(name, role)| add_copy(&mut state, "me", name, role).key);
        if is_first_kept {
            let mut next = standby(StandbyPhase::Filling);
            next.place.as_mut().unwrap().kept.push(keys[0].clone());
            state.standbys.insert(group("db"), Arc::new(next));
        }
        assert_eq!(needs_settling(&state, &keys), is_settled, "{first:?}, {second:?}");
    }
}

/// Returns whether a standby is stale after a base backup of an hour, with WAL up to that second.
fn is_stale_after_base_backup(server: Option<&str>, fault: Option<Fault>, wal_until: u64) -> bool {
    let state = state_with_standby(&[]);
    let mut standby = standby(StandbyPhase::Current);
    standby.sync.record = server.map(|service| SyncRecord {
        number: 1,
        standby: ID,
        server: state.instances.keys().next().expect("`db` is placed").clone(),
        service: service.into(),
        is_held: true,
        has_last_point: false,
        has_fresh_files: false,
        has_old_files: false,
    });
    let mut tracker = Tracker::new(ID, Mono(0));
    refresh(&mut tracker, 0);
    tracker.source_fault = fault;
    let now = Mono(3_600_000);
    tracker.wal_reached(WallMs(wal_until * 1_000), now);
    tracker.credit_wal(&state, &standby, now);
    let point = StandbyState::Whole { time: WallMs(0), is_covered_by_wal: true, wal_time: None };
    tracker.record(&StandbyNews { state: point, age: Some(Millis(now.0)) }, now);
    let is_stale = tracker.freshness.is_stale(MAX_AGE, now) == Some(true);
    assert_eq!(tracker.freshness.check_age_at_loss(MAX_AGE, now).is_err(), is_stale);
    is_stale
}

#[test]
fn a_long_base_backup_does_not_age_a_standby_in_sync_that_has_only_postgresql() {
    assert!(!is_stale_after_base_backup(Some("db"), None, 3_599));
    assert!(is_stale_after_base_backup(Some("db"), None, 60), "its WAL has ended");
    assert!(is_stale_after_base_backup(Some("other"), None, 3_599), "`db` writes files");
    assert!(is_stale_after_base_backup(None, None, 3_599), "it is not in sync");
    let fault = Fault::new(ErrorCode::PauseTooLong, "its other files get no point");
    assert!(is_stale_after_base_backup(Some("db"), Some(fault), 3_599));
}
