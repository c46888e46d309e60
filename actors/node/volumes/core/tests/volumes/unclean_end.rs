//! Tests of the wait of a standby for the start of its primary after a boot.

use crate::samples::group;
use jaco_fixtures as fixtures;
use jaco_kit_core::Mono;
use jaco_model::entity::InstanceState;
use jaco_runtime_core::Activity;
use jaco_state::State;
use jaco_volumes_core::StartRecord;
use std::sync::Arc;
use std::time::Duration;

/// Returns a state in which `db` has one instance, which writes to a volume.
fn state_with(instance_state: InstanceState) -> State {
    let mut database = fixtures::service("db", &[]);
    database.container.mounts.push(fixtures::data::mount("data"));
    let mut shop = fixtures::deployment("shop", &[database]);
    shop.volumes.insert("data".to_owned(), fixtures::data::volume("shop", "data"));
    let steps =
        vec![fixtures::add_replica("shop", "db", 0), fixtures::place("shop-db-0", 1, "me", 1)];
    let commands = [
        fixtures::init("c-1", fixtures::node("me", "me", 1), None),
        fixtures::apply(shop),
        fixtures::schedule(steps),
    ];
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        let envelope = fixtures::envelope(u128::from(index), fixtures::START, "local", command);
        jaco_state::apply(&mut state, index, &envelope).result.expect("the commands are valid");
    }
    let id = state.instances.keys().next().expect("it was placed").clone();
    Arc::make_mut(state.instances.get_mut(&id).expect("it is there")).status.state = instance_state;
    state
}

/// The source of a standby, whose clock moves by a second for each update.
#[derive(Default)]
struct Source {
    record: StartRecord,
    boot: u32,
    now: Mono,
}

impl Source {
    /// Returns a source that has booted while `db` was running with this activity.
    fn booted_after(activity: &Activity) -> Source {
        let mut source = Source::default();
        assert!(source.may_refresh(InstanceState::Running, Some(activity)));
        source.boot();
        source
    }

    /// Keeps only what is on the disk.
    fn boot(&mut self) {
        let note = serde_json::to_vec(&self.record).expect("it is text");
        let record = serde_json::from_slice(&note).expect("it was just written");
        *self = Source { record, boot: self.boot + 1, now: Mono(0) };
    }

    /// Updates the record as its node does, and returns true if the standby may be refreshed.
    fn may_refresh(&mut self, reported: InstanceState, activity: Option<&Activity>) -> bool {
        let state = state_with(reported);
        let mut group = state.group(&group("db")).expect("it has data");
        group.node = Some("me".into());
        self.now = self.now.plus(Duration::from_secs(1));
        self.record.update(&state, &group, &self.boot.to_string());
        for instance in self.record.candidates(&state, &group) {
            self.record.observe(instance, activity, self.now);
        }
        for instance in self.record.begin_port_count(&state, &group, self.now) {
            self.record.note_ports(instance, activity.map_or(0, |activity| activity.n_ports));
        }
        self.record.check(&group).is_ok()
    }

    /// Returns the seconds for which this activity holds the standby back, but at most `limit`.
    fn holds(&mut self, activity: &Activity, limit: u32) -> u32 {
        let release = (0..limit).find(|_| self.may_refresh(InstanceState::Running, Some(activity)));
        release.unwrap_or(limit)
    }
}

fn worker() -> Activity {
    Activity::default()
}

fn server() -> Activity {
    Activity { n_ports: 1, ..worker() }
}

fn busy(processes: &[u32]) -> Activity {
    Activity { busy_processes: processes.iter().copied().collect(), ..server() }
}

#[test]
fn a_writer_that_ran_before_a_boot_must_start_and_stay_up() {
    let mut source = Source::booted_after(&worker());
    // The state still shows the process of the first boot.
    assert!(!source.may_refresh(InstanceState::Running, None));
    assert_eq!(source.holds(&worker(), 4), 4);
    assert!(!source.may_refresh(InstanceState::Pending, None));
    source.boot();
    assert!(!source.may_refresh(InstanceState::Pending, None));
    assert_eq!(source.holds(&worker(), 60), 5);
    assert!(source.may_refresh(InstanceState::Pending, None));
}

#[test]
fn a_service_that_was_stopped_before_the_boot_is_not_awaited() {
    let mut source = Source::default();
    assert!(source.may_refresh(InstanceState::Running, Some(&server())));
    assert!(source.may_refresh(InstanceState::Stopped, None));
    source.boot();
    assert!(source.may_refresh(InstanceState::Stopped, None));
}

#[test]
fn a_server_must_listen_again_also_after_a_second_boot() {
    let mut source = Source::booted_after(&server());
    assert_eq!(source.holds(&worker(), 300), 300);
    source.boot();
    assert_eq!(source.holds(&worker(), 300), 300);
    assert_eq!(source.holds(&server(), 60), 5);
}

#[test]
fn a_port_that_opened_long_after_the_start_is_awaited() {
    let mut source = Source::default();
    assert!(source.may_refresh(InstanceState::Running, Some(&worker())));
    assert!(source.may_refresh(InstanceState::Running, Some(&server())));
    source.boot();
    assert_eq!(source.holds(&worker(), 60), 60);
}

#[test]
fn the_port_of_a_sidecar_does_not_stand_in_for_a_later_one() {
    let both = Activity { n_ports: 2, ..worker() };
    let mut source = Source::default();
    assert!(source.may_refresh(InstanceState::Running, Some(&server())));
    for _ in 0..60 {
        assert!(source.may_refresh(InstanceState::Running, Some(&both)));
    }
    source.boot();
    assert_eq!(source.holds(&server(), 300), 300);
    assert_eq!(source.holds(&both, 60), 5);
}

#[test]
fn each_process_must_sleep_once_but_not_all_at_the_same_time() {
    let mut source = Source::booted_after(&server());
    assert_eq!(source.holds(&busy(&[7, 8]), 60), 60);
    assert_eq!(source.holds(&busy(&[7, 9]), 60), 60);
    assert_eq!(source.holds(&busy(&[8, 9]), 60), 5);
}

#[test]
fn a_sleep_before_the_port_opens_does_not_count() {
    let mut source = Source::booted_after(&server());
    assert_eq!(source.holds(&worker(), 10), 10);
    assert_eq!(source.holds(&busy(&[7]), 60), 60);
}

#[test]
fn each_run_of_a_crash_loop_begins_anew() {
    let mut source = Source::booted_after(&server());
    for started_at_ms in 0..4 {
        assert_eq!(source.holds(&Activity { started_at_ms, ..busy(&[7]) }, 200), 200);
        // The program has given up, and the engine has yet to learn of it.
        assert_eq!(source.holds(&Activity { started_at_ms, ..server() }, 4), 4);
    }
}

#[test]
fn a_missing_port_or_sleep_holds_the_standby_for_ten_minutes() {
    assert_eq!(Source::booted_after(&server()).holds(&busy(&[7]), 1000), 605);
    let mut source = Source::booted_after(&server());
    assert_eq!(source.holds(&worker(), 1000), 605);
    source.boot();
    assert_eq!(source.holds(&worker(), 1000), 5);
}

#[test]
fn the_pauses_of_backups_do_not_prolong_those_ten_minutes() {
    let mut source = Source::booted_after(&server());
    for _ in 0..10 {
        assert_eq!(source.holds(&busy(&[7]), 59), 59);
        assert!(!source.may_refresh(InstanceState::Running, None));
    }
    assert_eq!(source.holds(&busy(&[7]), 59), 5);
}

#[test]
fn a_recovery_of_postgresql_has_no_limit() {
    let mut source = Source::booted_after(&server());
    assert_eq!(source.holds(&Activity { is_postgres_recovering: true, ..server() }, 1000), 1000);
    assert_eq!(source.holds(&server(), 60), 5);
}
