//! Tests of the sync record by which a group is in sync.

use super::bad_days::{database, declare, report};
use super::{AUTO, Cluster};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{Command, DataReport, Rescue, StandbyReport, SyncReport};
use jaco_model::entity::{DataPhase, OutOfSync, StandbySync, SyncRecord};
use jaco_state::{NoLease, NoSync};

pub(super) const SYNC: &str = "db volume=data standby=sync";

impl Cluster {
    pub(super) fn in_sync(services: &str) -> Cluster {
        let mut cluster = Cluster::protected(services);
        cluster.enter_sync();
        cluster
    }

    pub(super) fn enter_sync(&mut self) {
        self.want_sync();
        self.standby("leases");
        self.report_sync(SyncReport::Held { number: self.record().number });
    }

    fn want_sync(&mut self) {
        let state = &self.world.state;
        let standby = state.placed_standbys().next().unwrap().1.id;
        let server = state.instances.values().find(|instance| instance.service.as_str() == "db");
        self.report_sync(SyncReport::Wanted { standby, server: server.unwrap().id.clone() });
    }

    pub(super) fn withdraw(&mut self, number: u64) {
        self.report_sync(SyncReport::Withdrawn { number, reason: OutOfSync::SlowStandby });
    }

    pub(super) fn report_sync(&mut self, step: SyncReport) {
        self.report_sync_from(&self.primary(), step);
    }

    fn report_sync_from(&mut self, host: &str, step: SyncReport) {
        let report = DataReport::Sync { group: group_key("shop", "db", 0), step };
        self.world.send(fixtures::report(&self.world.node_id(host), report)).unwrap();
    }

    fn sync(&self) -> &StandbySync {
        &self.world.state.standbys.values().next().unwrap().sync
    }

    pub(super) fn record(&self) -> SyncRecord {
        self.sync().record.clone().unwrap()
    }

    fn why_no_sync(&self) -> Option<NoSync> {
        self.world.state.why_no_sync(&database(self))
    }
}

#[test]
fn a_report_counts_only_from_the_source_and_with_the_number_of_the_record() {
    let mut cluster = Cluster::in_sync(SYNC);
    let earlier = cluster.record().number;
    cluster.withdraw(earlier);
    cluster.want_sync();
    let wanted = cluster.record();
    cluster.want_sync();
    cluster.report_sync(SyncReport::Held { number: earlier });
    cluster.report_sync(SyncReport::LastPoint { number: earlier });
    cluster.withdraw(earlier);
    cluster.report_sync_from("b", SyncReport::Held { number: wanted.number });
    assert_eq!(cluster.record(), wanted);
}

/// As in patroni#3662, where the primary lost its power between two steps.
#[test]
fn a_group_that_is_lost_while_it_enters_sync_again_waits_for_a_user() {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.withdraw(cluster.record().number);
    cluster.want_sync();
    cluster.lose("a");
    cluster.report_sync(SyncReport::Held { number: cluster.record().number });
    cluster.wait(3_600);
    assert!(cluster.standby("list").ends_with("it is not in sync"));
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["a.0 diverged", "b.1 primary", "c.2 standby"]);
}

#[test]
fn a_group_that_was_never_in_sync_acts_as_auto() {
    let mut cluster = Cluster::protected(SYNC);
    cluster.lose("a");
    cluster.wait(60);
    assert_eq!(cluster.primary(), "a");
    cluster.wait(61);
    assert_eq!(cluster.copies(), ["a.0 diverged", "b.1 primary", "c.2 standby"]);
}

/// As in patroni#1054, where a primary that was cut off kept its standby from taking over.
#[test]
fn a_node_that_is_down_cannot_withdraw_and_the_switch_releases_no_commit() {
    let mut cluster = Cluster::in_sync(SYNC);
    let record = cluster.record();
    declare(&mut cluster, 0, false);
    cluster.withdraw(record.number);
    cluster.wait(3);
    cluster.assert_serves_on("b");
    assert_eq!(cluster.sync().record, None);
    assert!(!cluster.world.state.may_release_commits(&record.server));
}

#[test]
fn a_record_holds_commits_and_bars_a_start_until_it_is_withdrawn() {
    let mut cluster = Cluster::in_sync(SYNC);
    let record = cluster.record();
    let server = cluster.world.state.instances[&record.server].clone();
    cluster.apply(AUTO);
    assert_eq!(cluster.why_no_sync(), Some(NoSync::NotWanted));
    assert!(!cluster.world.state.may_release_commits(&server.id));
    assert!(cluster.world.state.sync_record_barring_start(&server).is_some());
    cluster.withdraw(record.number);
    assert!(cluster.world.state.may_release_commits(&server.id));
    assert_eq!(cluster.world.state.sync_record_barring_start(&server), None);
    assert!(cluster.sync().is_none());
}

#[test]
fn a_promotion_fails_when_its_record_ends() {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.standby("halted db");
    assert_eq!(cluster.standby("promote db"), "");
    cluster.data("work");
    assert_eq!(cluster.why_no_sync(), None);
    cluster.withdraw(cluster.record().number);
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
}

#[test]
fn a_primary_that_returns_before_the_switch_stays_in_sync() {
    let mut cluster = Cluster::in_sync(SYNC);
    declare(&mut cluster, 0, false);
    cluster.world.converge();
    declare(&mut cluster, 1, true);
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    assert!(cluster.record().is_held);
}

#[test]
fn only_a_user_promotes_damaged_wal() {
    let mut cluster = Cluster::in_sync(SYNC);
    declare(&mut cluster, 0, false);
    cluster.world.converge();
    report(&mut cluster, StandbyReport::WalDamaged);
    cluster.wait(3_600);
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    assert_eq!(cluster.copies()[0], "a.0 diverged");
}

/// As in patroni#768, where a paused cluster chose a synchronous standby.
#[test]
fn no_record_is_made_while_no_promotion_could_follow() {
    let check = |change: fn(&mut Cluster), reason: Option<NoSync>| {
        let mut cluster = Cluster::protected(SYNC);
        cluster.data("target");
        change(&mut cluster);
        assert_eq!(cluster.why_no_sync(), reason);
        cluster.want_sync();
        assert_eq!(cluster.sync().record.is_none(), reason.is_some(), "{reason:?}");
    };
    check(Cluster::pause, Some(NoSync::Paused));
    check(|cluster| cluster.lose("b"), Some(NoSync::NoPromotion(NoLease::StandbyDown)));
    check(|cluster| cluster.lose("c"), Some(NoSync::NoPromotion(NoLease::ThinMajority)));
    check(|cluster| drop(cluster.data("restore db a data")), Some(NoSync::Switching));
    check(|cluster| drop(cluster.moves("drain a db:b")), Some(NoSync::Switching));
    check(|cluster| drop(cluster.standby("stale db")), None);
}

#[test]
fn a_record_ends_with_its_standby_its_primary_and_its_service() {
    let changes: [fn(&mut Cluster); 4] = [
        |cluster| drop(cluster.standby("gone db")),
        |cluster| drop(cluster.moves("drain a db:b")),
        |cluster| drop(cluster.moves("drain a db:c")),
        |cluster| cluster.apply("store volume=data standby=sync"),
    ];
    for change in changes {
        let mut cluster = Cluster::in_sync(SYNC);
        change(&mut cluster);
        cluster.wait(0);
        assert_eq!(cluster.sync().record, None);
        assert!(cluster.sync().has_been_in_sync);
    }
}

#[test]
fn a_rescue_ends_each_record() {
    let mut cluster = Cluster::in_sync(SYNC);
    let recovery = jaco_fixtures::first_rescue();
    let reachable = [cluster.world.node_id("a")].into();
    let rescue = Rescue { node: cluster.world.node_id("b"), raft_id: 9, recovery, reachable };
    cluster.world.send(Command::Rescue(Box::new(rescue))).unwrap();
    assert_eq!(cluster.sync().record, None);
    assert_eq!(cluster.sync().reason, Some(OutOfSync::Recovered));
}
