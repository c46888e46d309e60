//! Tests of cluster time with correct, wrong and missing host clocks.

use super::*;

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

/// The true time at which every test begins: 2026-01-01.
const START: i64 = 1_767_225_600_000;

/// One voter and its host.
struct Host {
    node: NodeId,
    clock: ClusterClock,
    /// Offset of its wall clock from the true time.
    offset: i64,
    is_synchronised: bool,
    /// Its clock readings do not arrive.
    is_silent: bool,
}

struct Hosts {
    /// True time elapsed since the start.
    time: i64,
    hosts: Vec<Host>,
}

impl Hosts {
    /// Daemons that just started. The last stamp in their logs is `age` old.
    fn new(count: usize, age: i64) -> Hosts {
        let mut hosts = Hosts { time: 0, hosts: Vec::new() };
        for number in 0..count {
            let stamp = WallMs(u64::try_from(START - age).unwrap());
            let clock = ClusterClock::new(hosts.now(0), ClockSettings::default(), stamp);
            let node = NodeId::new(format!("n{number}"));
            let host = Host { node, clock, offset: 0, is_synchronised: true, is_silent: false };
            hosts.hosts.push(host);
        }
        hosts
    }

    /// Returns hosts that have run long enough for all clocks to vote.
    fn settled(count: usize) -> Hosts {
        let mut hosts = Hosts::new(count, 0);
        hosts.run(HOUR);
        assert_eq!(hosts.offset(), vec![0; count]);
        hosts
    }

    fn now(&self, offset: i64) -> Now {
        let wall = u64::try_from(START + self.time + offset).unwrap_or(0);
        Now { mono: Mono(u64::try_from(self.time + 5_000).unwrap()), wall: Wall(wall) }
    }

    fn run(&mut self, time: i64) {
        let end = self.time + time;
        // Fewer heartbeats keep long runs fast.
        let pause = if time > HOUR { 4 * SECOND } else { SECOND / 2 };
        while self.time < end {
            self.time += pause;
            self.exchange_readings();
        }
    }

    fn exchange_readings(&mut self) {
        let mut readings = Vec::new();
        for at in 0..self.hosts.len() {
            let now = self.now(self.hosts[at].offset);
            let host = &mut self.hosts[at];
            host.clock.observe_local(now, host.is_synchronised);
            let reading = (!host.is_silent).then(|| host.clock.reading(now));
            readings.push((host.node.clone(), reading));
        }
        let voters: Vec<&NodeId> = readings.iter().map(|(node, _)| node).collect();
        for at in 0..self.hosts.len() {
            let now = self.now(self.hosts[at].offset);
            let host = &mut self.hosts[at];
            for (node, reading) in readings.iter().filter(|(node, _)| *node != host.node) {
                host.clock.observe_peer(now, node, *reading);
            }
            host.clock.correct(now, &host.node, &voters);
        }
    }

    /// Lets the first host win an election before any heartbeat has arrived.
    fn elect_first(&mut self) {
        let now = self.now(0);
        let voters = Vec::from_iter(self.hosts.iter().map(|host| host.node.clone()));
        let clock = &mut self.hosts[0].clock;
        clock.begin_leading(now.mono);
        clock.correct(now, &voters[0], &Vec::from_iter(&voters));
    }

    fn first_expects_step(&self) -> bool {
        self.hosts[0].clock.expects_step(self.now(0).mono)
    }

    /// Returns each member's offset of cluster time from the true time.
    fn offset(&self) -> Vec<i64> {
        let mono = self.now(0).mono;
        self.hosts.iter().map(|host| host.clock.time_at(mono) - START - self.time).collect()
    }
}

#[test]
fn one_wrong_clock_of_three_moves_nothing() {
    for offset in [HOUR, -HOUR, 10 * YEAR, -10 * YEAR, -60 * YEAR] {
        let mut hosts = Hosts::settled(3);
        hosts.hosts[0].offset = offset;
        hosts.run(HOUR);
        assert_eq!(hosts.offset(), [0, 0, 0], "{offset}");
    }
}

#[test]
fn a_majority_of_stable_clocks_is_followed() {
    for offset in [HOUR, -HOUR, 10 * YEAR, -10 * YEAR] {
        let mut hosts = Hosts::settled(3);
        hosts.hosts[0].offset = offset;
        hosts.hosts[1].offset = offset;
        hosts.run(9 * 60 * SECOND);
        assert_eq!(hosts.offset(), [0, 0, 0], "{offset} after nine minutes");
        hosts.run(2 * 60 * SECOND);
        assert_eq!(hosts.offset(), [offset, offset, offset], "{offset} after eleven minutes");
        hosts.hosts[0].offset = 0;
        hosts.hosts[1].offset = 0;
        hosts.run(11 * 60 * SECOND);
        assert_eq!(hosts.offset(), [0, 0, 0], "{offset}, put right");
    }
}

#[test]
fn a_small_offset_is_slewed() {
    for offset in [60 * SECOND, -60 * SECOND] {
        let mut hosts = Hosts::settled(3);
        hosts.hosts[1].offset = offset;
        hosts.hosts[2].offset = offset;
        hosts.run(100 * SECOND);
        let share = hosts.offset()[0] * 100 / offset;
        assert!((14..=17).contains(&share), "{share} % after 100 s");
        hosts.run(HOUR);
        assert_eq!(hosts.offset(), [offset, offset, offset]);
    }
}

#[test]
fn a_single_node_follows_a_jump_after_ten_minutes() {
    let mut hosts = Hosts::settled(1);
    hosts.hosts[0].offset = HOUR;
    hosts.run(9 * 60 * SECOND);
    hosts.hosts[0].offset = 0;
    hosts.run(9 * 60 * SECOND);
    assert_eq!(hosts.offset(), [0], "put right in time");
    hosts.hosts[0].offset = HOUR;
    hosts.run(11 * 60 * SECOND);
    assert_eq!(hosts.offset(), [HOUR]);
}

#[test]
fn a_date_set_by_hand_counts_after_a_day() {
    let mut hosts = Hosts::settled(1);
    // Setting the clock manually clears its synchronised status.
    (hosts.hosts[0].offset, hosts.hosts[0].is_synchronised) = (-10 * YEAR, false);
    hosts.run(23 * HOUR);
    assert_eq!(hosts.offset(), [0]);
    hosts.run(2 * HOUR);
    assert_eq!(hosts.offset(), [-10 * YEAR], "no node will correct the clock");
}

#[test]
fn hosts_that_boot_in_1970_go_on_from_the_last_stamp() {
    let mut hosts = Hosts::new(3, 8 * HOUR);
    for host in &mut hosts.hosts {
        host.offset = -START;
        host.is_synchronised = false;
    }
    hosts.run(2 * 60 * SECOND);
    assert_eq!(hosts.offset(), [-8 * HOUR; 3]);
    for synchronised in 0..3 {
        let host = &mut hosts.hosts[synchronised];
        host.offset = 0;
        host.is_synchronised = true;
        hosts.run(SECOND);
        let expected = if synchronised == 0 { -8 * HOUR } else { 0 };
        assert_eq!(hosts.offset(), [expected; 3], "{} know the time", synchronised + 1);
    }
}

#[test]
fn after_a_start_clocks_tell_how_long_it_was_away() {
    for (count, is_synchronised) in [(1, true), (1, false), (3, true), (3, false)] {
        for away in [5 * 60 * SECOND, 8 * HOUR, 100 * DAY] {
            let mut hosts = Hosts::new(count, away);
            hosts.hosts.iter_mut().for_each(|host| host.is_synchronised = is_synchronised);
            hosts.run(SECOND);
            assert_eq!(hosts.offset(), vec![0; count], "{count} hosts, away for {away}");
        }
    }
}

#[test]
fn a_clock_without_the_others_moves_nothing() {
    let mut hosts = Hosts::settled(3);
    hosts.hosts[1].is_silent = true;
    hosts.hosts[2].is_silent = true;
    hosts.hosts[0].offset = -HOUR;
    hosts.run(HOUR);
    assert_eq!(hosts.offset(), [0, 0, 0]);
    // Cluster time follows the stamps of another leader.
    let now = hosts.now(0);
    let stamp = hosts.hosts[0].clock.read(hosts.now(0).mono).0 + 90_000;
    hosts.hosts[0].clock.observe_stamp(now, WallMs(stamp));
    assert_eq!(hosts.offset()[0], 90 * SECOND);
}

#[test]
fn a_timestamp_far_ahead_of_the_agreed_time_is_ignored() {
    let mut hosts = Hosts::settled(3);
    let now = hosts.now(0);
    let wrong = WallMs(u64::try_from(START + YEAR).unwrap());
    let clock = &mut hosts.hosts[0].clock;
    clock.observe_stamp(now, wrong);
    assert_eq!(hosts.offset()[0], 0);
}

#[test]
fn two_voters_must_agree() {
    let known = |offset: &[i64]| {
        majority_offset(&offset.iter().map(|offset| Some((true, *offset))).collect::<Vec<_>>())
    };
    assert_eq!(known(&[5, 9]), 5);
    assert_eq!(known(&[-5, -9]), -5);
    assert_eq!(known(&[-5, 9]), 0);
    assert_eq!(known(&[7]), 7);
    assert_eq!(known(&[1, 2, 3, 4]), 2);
    assert_eq!(known(&[-1, -2, -3, 4, 5]), -1);
    assert_eq!(majority_offset(&[Some((true, 7)), None, None]), 0);
    assert_eq!(majority_offset(&[]), 0);
}

#[test]
fn a_leader_stamps_nothing_until_it_has_skipped_the_downtime() {
    let mut hosts = Hosts::new(3, HOUR);
    hosts.elect_first();
    assert_eq!((hosts.offset()[0], hosts.first_expects_step()), (-HOUR, true));
    hosts.run(SECOND / 2);
    assert_eq!((hosts.offset()[0], hosts.first_expects_step()), (0, false));
}

#[test]
fn a_leader_does_not_wait_alone_after_a_short_restart_or_for_long() {
    for (count, age) in [(1, HOUR), (3, 5 * SECOND)] {
        let mut hosts = Hosts::new(count, age);
        hosts.elect_first();
        assert!(!hosts.first_expects_step(), "{count} voters after {age} ms");
    }
    let mut hosts = Hosts::new(3, HOUR);
    hosts.hosts[1].is_silent = true;
    hosts.hosts[2].is_silent = true;
    hosts.elect_first();
    hosts.run(2 * SECOND);
    assert!(hosts.first_expects_step());
    hosts.run(SECOND);
    assert!(!hosts.first_expects_step());
}

#[test]
fn a_host_that_has_long_waited_for_the_others_skips_the_downtime() {
    let mut hosts = Hosts::new(3, 300 * SECOND);
    hosts.time += HOUR;
    hosts.elect_first();
    assert!(hosts.first_expects_step());
    hosts.run(SECOND / 2);
    assert_eq!(hosts.offset(), [0; 3]);
}
