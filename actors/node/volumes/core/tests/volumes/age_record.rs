//! Tests of the age of a standby across boots of its host.

use crate::standby::standby;
use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_model::command::StandbyReport;
use jaco_model::entity::{Lineage, Standby, StandbyBoot, StandbyPhase, SyncRecord};
use jaco_volumes_core::{AgeDuties, AgeRecord, Tracker};
use std::time::Duration;

const MAX_AGE: Duration = Duration::from_mins(15);
const AS_OF: WallMs = WallMs(500);

/// The host of a standby, and the cluster as it sees it.
struct Host {
    tracker: Tracker,
    stored: Option<AgeRecord>,
    n_boots: u32,
    now: Mono,
    standby: Standby,
    lost_since: Option<WallMs>,
    lineage: Lineage,
    leased_at_index: Option<u64>,
    has_leader: bool,
}

impl Host {
    fn refreshed(follows_log: bool) -> Host {
        let now = Mono(1_000_000);
        let mut tracker = Tracker::new(7, now);
        tracker.found(AS_OF);
        tracker.freshness.refreshed(Duration::ZERO, follows_log, now);
        Host {
            tracker,
            stored: None,
            n_boots: 0,
            now,
            standby: standby(StandbyPhase::Current),
            lost_since: None,
            lineage: Lineage::FIRST,
            leased_at_index: Some(40),
            has_leader: true,
        }
    }

    fn boot(&mut self) {
        self.n_boots += 1;
        self.now = Mono(0);
        self.tracker = Tracker::new(7, self.now);
    }

    fn run(&mut self, seconds: u64) {
        let boot_id = self.n_boots.to_string();
        for _ in 0..seconds {
            self.now = self.now.plus(Duration::from_secs(1));
            let duties = AgeDuties {
                standby: &self.standby,
                lost_since: self.lost_since,
                auto_max_age: Some(MAX_AGE),
                lineage: self.lineage,
                feature_level: jaco_model::level::QUIESCED_STOPS,
                leased_at_index: self.leased_at_index,
                boot_id: &boot_id,
                now: self.now,
            };
            let (record, report) = duties.next(&mut self.tracker, self.stored.as_ref());
            self.stored = record.or(self.stored.take());
            if !self.has_leader {
                continue;
            }
            match report {
                Some(StandbyReport::Booted { boot_id, leased_at_index }) => {
                    self.standby.boot =
                        Some(StandbyBoot { boot_id, leased_at_index, reported_at: WallMs(0) });
                }
                Some(StandbyReport::Resumed) => self.standby.boot = None,
                Some(StandbyReport::Judged { age_fault }) => self.standby.age_fault = age_fault,
                Some(StandbyReport::FreshFiles { .. }) => {
                    let record = self.standby.sync.record.as_mut().expect("the group is in sync");
                    record.has_fresh_files = true;
                }
                Some(StandbyReport::OldFiles { .. }) => {
                    let record = self.standby.sync.record.as_mut().expect("the group is in sync");
                    assert!(!record.has_old_files, "the report is repeated");
                    record.has_old_files = true;
                }
                other => assert_eq!(other, None),
            }
        }
    }

    /// Loses the primary. The forecast of the first seconds must be the verdict of the promotion.
    fn is_promoted(&mut self) -> bool {
        self.lost_since = Some(WallMs(1_000));
        self.run(3);
        let is_announced = self.standby.age_fault.is_none();
        self.run(600);
        let mut freshness = self.tracker.freshness;
        if let Some(stored) = &self.stored
            && stored.boot_id == self.n_boots.to_string()
        {
            freshness.recall(&stored.age, self.tracker.as_of.unwrap_or(AS_OF));
        }
        assert_eq!(freshness.check_age_at_loss(MAX_AGE, self.now).is_ok(), is_announced);
        is_announced
    }
}

#[test]
fn only_the_time_in_which_the_cluster_worked_counts() {
    for (follows_log, before_s, after_s, expected) in [
        (true, 5, 15, true),
        (true, 70, 0, false),
        (true, 5, 70, false),
        (false, 800, 15, true),
        // The primary may have written until the end of its lease.
        (false, 860, 0, false),
        (false, 450, 450, false),
    ] {
        let mut host = Host::refreshed(follows_log);
        host.run(before_s);
        host.boot();
        host.has_leader = false;
        host.run(3_600);
        assert_eq!(host.tracker.next_report(&host.standby, MAX_AGE, host.now), None);
        host.has_leader = true;
        host.run(after_s);
        assert_eq!(host.is_promoted(), expected, "{follows_log} {before_s} {after_s}");
    }
}

#[test]
fn a_record_that_proves_nothing_leaves_the_promotion_to_the_user() {
    let troubles: [fn(&mut Host); 3] = [
        |host| host.stored = None,
        |host| host.lineage.epoch += 1,
        |host| host.tracker.found(WallMs(AS_OF.0 - 1)),
    ];
    for trouble in troubles {
        let mut host = Host::refreshed(true);
        host.run(5);
        host.boot();
        trouble(&mut host);
        assert!(!host.is_promoted());
    }
    let mut host = Host::refreshed(true);
    host.run(1);
    host.leased_at_index = None;
    host.run(1);
    host.boot();
    assert!(!host.is_promoted());
}

#[test]
fn a_daemon_without_an_agent_still_counts_its_time() {
    let mut host = Host::refreshed(true);
    host.run(5);
    host.tracker = Tracker::new(7, host.now);
    host.run(120);
    host.boot();
    assert!(!host.is_promoted());
}

#[test]
fn further_boots_keep_the_first_lease_and_the_age_at_the_loss() {
    let mut host = Host::refreshed(true);
    host.run(5);
    host.leased_at_index = Some(90);
    for _ in 0..20 {
        host.boot();
        assert!(host.is_promoted());
        assert_eq!(host.standby.boot.as_ref().map(|boot| boot.leased_at_index), Some(40));
    }
}

#[test]
fn no_age_is_shown_from_a_boot_until_a_refresh() {
    let mut host = Host::refreshed(true);
    host.run(5);
    host.boot();
    host.run(5);
    host.tracker.freshness.recall(&host.stored.as_ref().unwrap().age, AS_OF);
    assert_eq!(host.tracker.freshness.age(host.now), None);
    assert!(host.standby.boot.is_some());
    host.tracker.freshness.refreshed(Duration::ZERO, true, host.now);
    host.run(1);
    assert_eq!(host.standby.boot, None);
}

#[test]
fn an_age_that_rules_auto_out_is_reported_before_a_loss() {
    let mut host = Host::refreshed(true);
    host.run(60);
    assert_eq!(host.standby.age_fault, None);
    host.run(1);
    let fault = host.standby.age_fault.clone().unwrap();
    assert!(fault.message.ends_with("of PostgreSQL's WAL"), "{fault}");
    host.run(60);
    assert_eq!(host.standby.age_fault, Some(fault), "one report is enough");

    host.stored = None;
    host.boot();
    host.run(1);
    assert!(host.standby.age_fault.as_ref().unwrap().message.contains("is not known"));

    host.tracker.freshness.refreshed(Duration::ZERO, false, host.now);
    host.run(120);
    assert_eq!(host.standby.age_fault, None);
}

#[test]
fn files_are_reported_as_fresh_only_after_a_loss_at_which_they_were() {
    for (age_s, is_lost, expected) in [(12, true, true), (15, true, false), (1, false, false)] {
        let mut host = Host::refreshed(true);
        host.standby.sync.record = Some(SyncRecord {
            number: 1,
            standby: 7,
            server: "shop-db-0.g1".parse().unwrap(),
            service: "db".into(),
            is_held: true,
            has_last_point: false,
            has_fresh_files: false,
            has_old_files: false,
        });
        host.run(age_s);
        host.lost_since = is_lost.then_some(WallMs(1_000));
        host.run(3);
        let record = host.standby.sync.record.unwrap();
        assert_eq!(record.has_fresh_files, expected, "{age_s}");
        assert_eq!(record.has_old_files, is_lost && !expected, "{age_s}");
    }
}
