//! A node's checks of itself, and the leader's judgement, second by second.

use jaco_fixtures::{self as fixtures, START};
use jaco_kit_core::{Mono, Now, Wall};
use jaco_liveness_core::health::{Check, Cluster, Judge, Outcome, OwnHealth};
use jaco_liveness_core::{ClockReading, Heartbeat};
use jaco_model::entity::{Defect, Defects, Node, NodeStatus};

const HOUR: u64 = 3_600_000;
const YEAR: u64 = 365 * 24 * HOUR;

/// A node whose checks have the outcomes that a test sets.
#[derive(Default)]
struct Host {
    health: OwnHealth,
    now: u64,
    applied: u64,
    newest: u64,
    failing: Vec<Check>,
    hanging: Vec<Check>,
    is_overloaded: bool,
    trials: u32,
}

impl Host {
    /// Lets time pass, and returns the defects at its end.
    fn wait(&mut self, seconds: u64) -> Vec<Defect> {
        for _ in 0..seconds {
            self.now += 1_000;
            for check in self.health.advance(Mono(self.now), self.applied, self.newest) {
                self.trials += u32::from(check == Check::Start);
                if self.failing.contains(&check) {
                    self.health.checked(check, Outcome::Failed("no".to_owned()));
                } else if !self.hanging.contains(&check) {
                    self.health.checked(check, Outcome::Passed);
                }
            }
            if self.is_overloaded {
                self.health.note_overload();
            }
        }
        self.health.defects().into_keys().collect()
    }
}

#[test]
fn a_bad_service_causes_few_trials_and_no_defect() {
    let mut host = Host::default();
    assert_eq!((host.wait(60), host.trials), (vec![], 0));
    for _ in 0..120 {
        host.health.doubt_starts();
        assert_eq!(host.wait(1), []);
    }
    assert_eq!(host.trials, 4);
}

#[test]
fn failing_trials_are_a_defect_until_one_passes() {
    let mut host = Host { failing: vec![Check::Start], ..Host::default() };
    host.health.doubt_starts();
    assert_eq!(host.wait(1), []);
    assert_eq!(host.wait(100), [Defect::StartsFailing]);
    host.failing.clear();
    assert_eq!(host.wait(10), []);
}

#[test]
fn a_defect_outlasts_a_restart_until_its_check_passes() {
    let listed = Defects::from([(Defect::StartsFailing, "no".to_owned())]);
    let mut host = Host { failing: vec![Check::Start], ..Host::default() };
    host.health.inherit(&listed);
    assert_eq!(
        (host.wait(0), host.wait(60)),
        (vec![Defect::StartsFailing], vec![Defect::StartsFailing])
    );
    host.failing.clear();
    assert_eq!(host.wait(10), []);
    host.health.inherit(&listed);
    assert_eq!(host.wait(0), []);
}

#[test]
fn a_hanging_disk_is_found_in_an_idle_cluster_and_needs_no_restart() {
    let mut host = Host { hanging: vec![Check::Disk], ..Host::default() };
    assert_eq!(host.wait(29), []);
    assert_eq!(host.wait(2), [Defect::DiskFailing, Defect::LogStalled]);
    host.newest = 1;
    host.wait(600);
    assert!(!host.health.needs_restart());
}

#[test]
fn an_overloaded_host_gets_time_and_the_load_is_named() {
    let mut host = Host { hanging: vec![Check::Disk], ..Host::default() };
    host.wait(2);
    host.is_overloaded = true;
    assert_eq!(host.wait(90), []);
    assert_eq!(host.wait(10), [Defect::LogStalled]);
    assert_eq!(host.health.defects()[&Defect::LogStalled], Defect::OVERLOADED);
    host.newest = 1;
    host.wait(600);
    assert!(!host.health.needs_restart());
}

#[test]
fn the_first_report_of_a_stall_names_the_load() {
    let mut host = Host { hanging: vec![Check::Disk], newest: 1, ..Host::default() };
    host.wait(2);
    host.is_overloaded = true;
    assert_eq!(host.wait(25), [Defect::LogStalled]);
    assert_eq!(host.health.defects()[&Defect::LogStalled], Defect::OVERLOADED);
}

#[test]
fn a_disk_that_still_hangs_after_an_overload_is_named() {
    let mut host = Host { hanging: vec![Check::Disk], is_overloaded: true, ..Host::default() };
    host.wait(40);
    host.is_overloaded = false;
    assert_eq!(host.wait(29), []);
    assert_eq!(host.wait(1), [Defect::DiskFailing, Defect::LogStalled]);
}

#[test]
fn an_overload_does_not_excuse_an_earlier_hang() {
    let mut host = Host { hanging: vec![Check::Disk], ..Host::default() };
    host.wait(31);
    host.is_overloaded = true;
    assert_eq!(host.wait(1), [Defect::DiskFailing, Defect::LogStalled]);
}

#[test]
fn a_slow_disk_that_stores_entries_is_no_defect() {
    let mut host = Host { hanging: vec![Check::Disk], newest: 1_000, ..Host::default() };
    for _ in 0..20 {
        host.applied += 1;
        assert_eq!(host.wait(15), []);
    }
}

#[test]
fn a_standstill_on_a_working_disk_asks_for_a_restart() {
    let mut host = Host { newest: 1, ..Host::default() };
    assert_eq!(host.wait(30), [Defect::LogStalled]);
    assert!(host.health.is_outdated() && !host.health.needs_restart());
    host.wait(100);
    assert!(host.health.needs_restart());
}

#[test]
fn a_pause_of_the_daemon_does_not_count() {
    let mut host = Host { hanging: vec![Check::Disk], newest: 1, ..Host::default() };
    host.wait(2);
    host.now += HOUR;
    assert_eq!(host.wait(1), []);
}

/// A leader at index 100 that hears from three nodes, and writes its decisions into their records.
struct Leader {
    judge: Judge,
    now: u64,
    nodes: Vec<Node>,
}

impl Leader {
    fn new() -> Leader {
        let nodes = ["a", "b", "c"].map(|name| fixtures::node(name, name, 1)).into();
        Leader { judge: Judge::default(), now: 0, nodes }
    }

    /// Lets time pass, and returns the defects of `c`. `change` alters its heartbeats, or returns
    /// false to drop them.
    fn wait(
        &mut self,
        seconds: u64,
        mut change: impl FnMut(&mut Heartbeat) -> bool,
    ) -> Vec<Defect> {
        for _ in 0..seconds {
            self.now += 1_000;
            let now = Now { mono: Mono(self.now), wall: Wall(START + self.now) };
            let cluster = Cluster { now, applied: 100 };
            for node in &self.nodes {
                let clock = Some(ClockReading { wall_ms: now.wall.0, votes: true });
                let mut heartbeat = Heartbeat { applied_index: 100, clock, ..Heartbeat::default() };
                if node.name.as_str() != "c" || change(&mut heartbeat) {
                    self.judge.observe(cluster, &node.id, &heartbeat);
                }
            }
            for (id, defects) in self.judge.changes(cluster, &Vec::from_iter(&self.nodes)) {
                assert_eq!(id.as_str(), "c");
                if defects.contains_key(&Defect::LogStalled) {
                    self.nodes[2].status = NodeStatus::Down;
                }
                self.nodes[2].defects = defects;
            }
        }
        self.nodes[2].defects.keys().copied().collect()
    }
}

fn stands_at(index: u64) -> impl FnMut(&mut Heartbeat) -> bool {
    move |heartbeat| {
        heartbeat.applied_index = index;
        true
    }
}

fn reports(condition: &'static str) -> impl FnMut(&mut Heartbeat) -> bool {
    move |heartbeat| heartbeat.defects.insert(condition.to_owned(), "why".to_owned()).is_none()
}

fn is_ahead_by(ms: u64) -> impl FnMut(&mut Heartbeat) -> bool {
    move |heartbeat| heartbeat.clock.as_mut().map(|clock| clock.wall_ms += ms).is_some()
}

#[test]
fn a_node_that_applies_nothing_is_stalled_without_a_word_of_its_own() {
    let mut leader = Leader::new();
    assert_eq!(leader.wait(24, stands_at(7)), []);
    assert_eq!(leader.wait(3, stands_at(7)), [Defect::LogStalled]);
    leader.judge = Judge::default();
    assert_eq!(leader.wait(5, stands_at(100)), [Defect::LogStalled], "until it is declared up");
    leader.nodes[2].status = NodeStatus::Joining;
    assert_eq!(leader.wait(1, stands_at(100)), []);
}

#[test]
fn a_node_that_is_far_behind_or_awaits_its_first_snapshot_is_not_stalled() {
    let mut leader = Leader::new();
    for index in 0..10 {
        assert_eq!(leader.wait(if index == 0 { 300 } else { 20 }, stands_at(index)), []);
    }
}

#[test]
fn a_reported_defect_ends_after_a_while_or_with_the_loss_of_the_node() {
    let mut leader = Leader::new();
    assert_eq!(leader.wait(5, reports("from_a_later_version")), []);
    assert_eq!(leader.wait(1, reports("packets_dropped")), [Defect::PacketsDropped]);
    assert_eq!(leader.wait(9, stands_at(100)), [Defect::PacketsDropped]);
    assert_eq!(leader.wait(2, stands_at(100)), []);
    leader.wait(1, reports("disk_failing"));
    assert_eq!(leader.wait(29, |_| false), [Defect::DiskFailing]);
    assert_eq!(leader.wait(2, |_| false), []);
}

#[test]
fn a_clock_that_stays_far_off_is_a_defect_also_for_the_next_leader() {
    let mut leader = Leader::new();
    assert_eq!(leader.wait(100, is_ahead_by(HOUR / 12)), []);
    assert_eq!(leader.wait(25, is_ahead_by(10 * YEAR)), []);
    assert_eq!(leader.wait(10, is_ahead_by(10 * YEAR)), [Defect::ClockSkew]);
    leader.judge = Judge::default();
    assert_eq!(leader.wait(20, is_ahead_by(HOUR)), [Defect::ClockSkew]);
    assert_eq!(leader.wait(12, is_ahead_by(0)), []);
}
