//! Tests of promotions in sync: their times, and the fate of the old primary.

use super::Cluster;
use super::bad_days::{booted, database, declare, report};
use super::sync::SYNC;
use crate::world::data;
use crate::world::standbys::FINGERPRINT;
use jaco_fixtures::data as fixtures;
use jaco_model::Millis;
use jaco_model::command::{Command, DataReport, StandbyReport, SyncReport};
use std::time::Duration;

const DAY_SECONDS: u64 = 86_400;

/// Returns the time from now until the switch, with nodes that work at once.
fn seconds_until_switch(cluster: &mut Cluster) -> u64 {
    let old = cluster.primary();
    let start = cluster.world.clock().mono;
    for _ in 0..5_000 {
        cluster.world.pass();
        data::work(&mut cluster.world, false);
        if cluster.primary() != old {
            return cluster.world.clock().mono.since(start).as_secs();
        }
        cluster.world.advance(Duration::from_millis(150));
    }
    panic!("no switch: {}", cluster.standby("list"));
}

/// Returns a cluster in which `b` has taken over from `a`, which is back.
fn after_takeover() -> Cluster {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.lose("a");
    cluster.world.set_alive("a", true);
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["a.0 retired", "b.1 primary", "c.2 standby"]);
    cluster
}

fn check(cluster: &mut Cluster, fingerprint: Option<u64>) {
    let node = cluster.world.node_id("a");
    let old = cluster.world.state.old_primaries(&node).concat();
    let copies = old.iter().map(|copy| copy.key.clone()).collect();
    cluster
        .world
        .send(fixtures::report(&node, DataReport::Checked { copies, fingerprint }))
        .unwrap();
}

#[test]
fn the_event_of_a_takeover_gives_no_time_for_the_commits() {
    let events = format!("{:?}", after_takeover().world.state.events);
    assert!(events.contains("promoted with every commit; any other files are as of"), "{events}");
}

#[test]
fn a_takeover_waits_for_no_lease_but_one_that_follows_soon_waits_a_minute() {
    for (pause_seconds, expected) in [(60, 60), (600, 3)] {
        let mut cluster = after_takeover();
        cluster.enter_sync();
        declare(&mut cluster, pause_seconds, false);
        assert_eq!(seconds_until_switch(&mut cluster), expected);
    }
}

#[test]
fn an_announced_shutdown_needs_a_last_point_of_its_own() {
    for (has_last_point, has_returned, expected) in
        [(true, false, 3), (false, false, 600), (true, true, 600)]
    {
        let mut cluster = Cluster::in_sync(SYNC);
        if has_last_point {
            cluster.report_sync(SyncReport::LastPoint { number: cluster.record().number });
        }
        if has_returned {
            declare(&mut cluster, 0, false);
            declare(&mut cluster, 1, true);
        }
        let node = cluster.world.node_id("a");
        let epoch = cluster.world.state.nodes[&node].liveness_epoch + 1;
        let evidence = vec!["a".into()];
        cluster.world.send(Command::SetLiveness { node, up: false, epoch, evidence }).unwrap();
        assert_eq!(seconds_until_switch(&mut cluster), expected);
    }
}

#[test]
fn other_writers_need_fresh_files_and_the_lease_from_the_fence() {
    for (is_of_earlier_loss, expected) in [(false, 3 + 17), (true, 120 + 17)] {
        let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
        declare(&mut cluster, 0, false);
        let lost_since = cluster.world.state.lost_primary(&database(&cluster)).unwrap().since;
        report(&mut cluster, StandbyReport::FreshFiles { lost_since });
        if is_of_earlier_loss {
            declare(&mut cluster, 1, true);
            declare(&mut cluster, 600, false);
            report(&mut cluster, StandbyReport::FreshFiles { lost_since });
        }
        assert_eq!(seconds_until_switch(&mut cluster), expected);
        assert_eq!(cluster.copies()[0], "a.0 diverged");
    }
}

#[test]
fn the_promotion_of_a_stale_standby_in_sync_awaits_the_lease_of_other_writers() {
    let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
    cluster.standby("stale db");
    let withdrawals = cluster.world.state.instances.values().map(|own| {
        jaco_fixtures::instance_report(own.id.clone(), own.status.state, own.status.since)
    });
    let instances = withdrawals.collect();
    let node = cluster.world.node_id("a");
    cluster.world.send(Command::Report { node, instances, volumes: Vec::new() }).unwrap();
    assert!(cluster.world.state.instances.values().all(|own| own.status.data_lease.is_none()));
    declare(&mut cluster, 0, false);
    assert_eq!(cluster.standby("promote db"), "");
    assert_eq!(seconds_until_switch(&mut cluster), 17);
}

#[test]
fn the_lease_of_other_writers_counts_from_the_last_beat_or_the_loss_if_that_is_later() {
    for (silent_seconds, expected) in [(0, 17), (2, 15), (60, 14)] {
        let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
        declare(&mut cluster, 0, false);
        let group = database(&cluster);
        let lost_since = cluster.world.state.lost_primary(&group).unwrap().since;
        report(&mut cluster, StandbyReport::FreshFiles { lost_since });
        cluster.world.pass();
        cluster.world.advance(Duration::from_secs(3));
        // The first pass may only advance the cluster's time.
        cluster.world.pass();
        cluster.world.pass();
        let promotion = cluster.world.state.open_operation(&group.key).unwrap();
        let settled = DataReport::Settled {
            operation: promotion.id,
            data_as_of: lost_since,
            wal_as_of: None,
            fingerprint: None,
            silence: Some(Millis::secs(silent_seconds)),
            anonymous: Vec::new(),
        };
        let command = fixtures::report(&promotion.node, settled);
        cluster.world.send(command).unwrap();
        assert_eq!(seconds_until_switch(&mut cluster), expected);
    }
}

#[test]
fn a_standby_that_has_booted_waits_ten_minutes_and_the_old_primary_diverges() {
    let mut cluster = Cluster::in_sync(SYNC);
    let boot = booted(&cluster);
    declare(&mut cluster, 0, false);
    report(&mut cluster, boot);
    assert_eq!(seconds_until_switch(&mut cluster), 600);
    assert_eq!(cluster.copies()[0], "a.0 diverged");
}

#[test]
fn an_old_primary_goes_a_day_after_its_check_and_only_in_sync() {
    let mut cluster = after_takeover();
    cluster.enter_sync();
    cluster.wait(9 * DAY_SECONDS);
    check(&mut cluster, Some(FINGERPRINT));
    cluster.wait(DAY_SECONDS - 600);
    cluster.withdraw(cluster.record().number);
    cluster.wait(DAY_SECONDS);
    assert_eq!(cluster.copies()[0], "a.0 retired");
    cluster.enter_sync();
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 primary", "c.2 standby"]);
}

#[test]
fn a_standby_reuses_only_an_old_primary_that_has_passed_each_check() {
    let cases: [(&[Option<u64>], &str); 4] = [
        (&[], "a.0 retired, a.3 standby, b.1 primary"),
        (&[Some(FINGERPRINT)], "a.0 standby, b.1 primary"),
        (&[None], "a.0 diverged, a.3 standby, b.1 primary"),
        (&[Some(FINGERPRINT), Some(1)], "a.0 diverged, a.3 standby, b.1 primary"),
    ];
    for (checks, expected) in cases {
        let mut cluster = after_takeover();
        checks.iter().for_each(|found| check(&mut cluster, *found));
        cluster.world.set_alive("c", false);
        cluster.apply("db volume=data standby=sync@a");
        cluster.wait(0);
        assert_eq!(cluster.copies().join(", "), format!("{expected}, c.2 removing"));
    }
}

/// Announces the shutdown of the primary's node, after its last recovery point.
fn shut_down(cluster: &mut Cluster) {
    cluster.report_sync(SyncReport::LastPoint { number: cluster.record().number });
    let host = cluster.primary();
    let node = cluster.world.node_id(&host);
    let epoch = cluster.world.state.nodes[&node].liveness_epoch + 1;
    let evidence = vec![host.as_str().into()];
    cluster.world.send(Command::SetLiveness { node, up: false, epoch, evidence }).unwrap();
}

#[test]
fn a_clean_shutdown_leaves_no_diverged_copy_of_a_site_with_uploads() {
    let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
    shut_down(&mut cluster);
    seconds_until_switch(&mut cluster);
    assert_eq!(cluster.copies()[0], "a.0 retired");
}

#[test]
fn a_clean_shutdown_soon_after_a_takeover_does_not_wait() {
    let mut cluster = after_takeover();
    cluster.enter_sync();
    shut_down(&mut cluster);
    assert_eq!(seconds_until_switch(&mut cluster), 3);
}

#[test]
fn a_group_needs_its_lease_only_from_its_next_attempt_to_enter_sync() {
    let mut cluster = Cluster::in_sync(SYNC);
    let needs_lease = |cluster: &Cluster| {
        let state = &cluster.world.state;
        state.instances.values().any(|instance| state.needs_data_lease(instance))
    };
    assert!(needs_lease(&cluster));
    cluster.withdraw(cluster.record().number);
    assert!(!needs_lease(&cluster));
    cluster.enter_sync();
    assert!(needs_lease(&cluster));
}
