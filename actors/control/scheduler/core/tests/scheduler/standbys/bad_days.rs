//! Tests of standbys after a drain with data, a power cut of all hosts, and on a flapping node.

use super::{AUTO, Cluster, MANUAL};
use crate::world::{World, data, shop};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{Command, DataReport, StandbyReport};
use jaco_model::entity::DataPhase;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_scheduler::survey;
use jaco_state::DataGroup;
use std::time::Duration;

pub(super) fn database(cluster: &Cluster) -> DataGroup {
    cluster.world.state.group(&group_key("shop", "db", 0)).unwrap()
}

pub(super) fn report(cluster: &mut Cluster, step: StandbyReport) {
    let place = cluster.world.state.placed_standbys().next().unwrap().1;
    let command = fixtures::report(&place.node, DataReport::Standby { id: place.id, step });
    cluster.world.send(command).unwrap();
}

/// Returns the report of a host whose last note is of this moment.
pub(super) fn booted(cluster: &Cluster) -> StandbyReport {
    let leased_at_index = cluster.world.state.applied_index;
    StandbyReport::Booted { boot_id: "second".to_owned(), leased_at_index }
}

/// Records that a node has just returned from several outages.
fn flap(cluster: &mut Cluster, host: &str, n_outages: usize) {
    let now = WallMs(cluster.world.clock().wall.0);
    cluster.world.change_node(host, |node| {
        (0..n_outages).for_each(|_| node.steadiness.record_down(now));
        node.liveness_since = Some(now);
    });
}

/// Declares the primary's node up or down after some time.
pub(super) fn declare(cluster: &mut Cluster, seconds: u64, up: bool) {
    cluster.world.advance(Duration::from_secs(seconds));
    let node = database(cluster).node.unwrap();
    let epoch = cluster.world.state.nodes[&node].liveness_epoch + 1;
    cluster.world.send(Command::SetLiveness { node, up, epoch, evidence: Vec::new() }).unwrap();
}

/// Takes the primary's node into the last of several outages of 12 s.
fn interrupt(cluster: &mut Cluster, n_outages: usize, up_seconds: u64) {
    for _ in 0..n_outages {
        declare(cluster, 12, true);
        declare(cluster, up_seconds, false);
    }
}

fn is_held_down(cluster: &Cluster) -> bool {
    !cluster.world.state.held_down_nodes().is_empty()
}

fn verdict(cluster: &Cluster) -> String {
    survey(&cluster.world.state).remove(&shop()).unwrap().summary
}

#[test]
fn a_standby_leaves_a_node_that_is_drained_with_its_data() {
    let mut cluster = Cluster::protected(AUTO);
    assert_eq!(cluster.moves("drain a db:b"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
    assert_eq!(cluster.copies(), ["a.0 retired", "b.1 primary", "c.2 standby"]);
}

#[test]
fn a_standby_stays_on_the_drained_node_until_another_fits() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.world.change_node("c", |node| node.schedulable = false);
    assert_eq!(cluster.moves("drain b"), "");
    cluster.wait(60);
    assert_eq!(cluster.copies(), ["b.1 standby"]);
    let advice = cluster.world.state.promotion_advice(&database(&cluster));
    assert_eq!(advice, "`jaco node uncordon b`, then `jaco promote shop/db`");
    cluster.world.change_node("c", |node| node.schedulable = true);
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 retired", "c.2 standby"]);
}

#[test]
fn level_7_does_not_record_the_kind_of_a_drain() {
    let world = World::at_level(3, None, 7);
    let mut cluster = Cluster { world, spec: super::revision(MANUAL) };
    assert_eq!(cluster.moves("drain b"), "");
    assert!(cluster.world.state.nodes.values().all(|node| !node.drains_data));
}

/// As in patroni#2222, where a data centre came back without its last primary.
#[test]
fn auto_promotes_ten_minutes_after_a_power_cut_and_says_so_at_once() {
    let mut cluster = Cluster::protected(AUTO);
    let boot = booted(&cluster);
    cluster.world.advance(Duration::from_hours(24));
    report(&mut cluster, boot);
    let lost_at = cluster.world.clock().wall.0;
    cluster.lose("a");
    let forecast = cluster.world.state.auto_promotion_at(&database(&cluster));
    assert_eq!(forecast, Some(WallMs(lost_at + 600_000)));
    cluster.wait(540);
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(61);
    cluster.assert_serves_on("b");
}

#[test]
fn the_ten_minutes_count_only_with_a_leader() {
    let mut cluster = Cluster::protected(AUTO);
    let boot = booted(&cluster);
    report(&mut cluster, boot);
    cluster.world.set_alive("a", false);
    cluster.wait(3_600);
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(601);
    cluster.assert_serves_on("b");
}

/// As in patroni#178, where the standby was off before its primary was lost.
#[test]
fn a_lease_from_after_the_note_proves_nothing_until_a_refresh() {
    let mut cluster = Cluster::started(AUTO);
    cluster.wait(60);
    let boot = booted(&cluster);
    cluster.standby("leases");
    report(&mut cluster, boot);
    cluster.lose("a");
    assert!(cluster.standby("list").ends_with("while the host of its standby was off"));
    cluster.wait(3_600);
    assert!(cluster.world.state.data_operations.is_empty());
    report(&mut cluster, StandbyReport::Resumed);
    cluster.wait(0);
    cluster.assert_serves_on("b");
}

#[test]
fn a_boot_postpones_a_promotion_that_has_not_checked_the_age() {
    let mut cluster = Cluster::protected(AUTO);
    let boot = booted(&cluster);
    cluster.lose("a");
    cluster.world.advance(Duration::from_secs(121));
    cluster.world.converge();
    report(&mut cluster, boot);
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    cluster.wait(601);
    cluster.assert_serves_on("b");
}

#[test]
fn no_takeover_is_announced_for_a_standby_that_was_too_old() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.lose("a");
    let age_fault = Some(Fault::new(ErrorCode::RestoreFailed, "it was 2m old"));
    report(&mut cluster, StandbyReport::Judged { age_fault });
    assert_eq!(cluster.world.state.auto_promotion_at(&database(&cluster)), None);
    assert!(cluster.standby("list").ends_with("it was 2m old"));
    assert_eq!(cluster.standby("promote db"), "");
}

#[test]
fn only_auto_leaves_a_flapping_node_and_only_for_a_steady_one() {
    for (services, own_outages, standby_outages, expected) in
        [(AUTO, 4, 0, "b"), (AUTO, 3, 0, "a"), (AUTO, 4, 4, "a"), (MANUAL, 4, 0, "a")]
    {
        let mut cluster = Cluster::protected(services);
        flap(&mut cluster, "a", own_outages);
        flap(&mut cluster, "b", standby_outages);
        cluster.wait(0);
        cluster.assert_serves_on(expected);
        assert!(cluster.copies().iter().all(|copy| !copy.ends_with("diverged")));
    }
}

#[test]
fn a_switchover_that_gets_nowhere_frees_the_standby_and_waits_an_hour() {
    let mut cluster = Cluster::protected(AUTO);
    flap(&mut cluster, "a", 4);
    cluster.world.converge();
    assert_eq!(cluster.last_phase(), DataPhase::Waiting);
    cluster.world.advance(Duration::from_secs(41));
    cluster.world.converge();
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    assert_eq!(cluster.standby("list"), "shop/db: current on b from a; auto");
    for (seconds, expected) in [(3_400, "a"), (200, "b")] {
        cluster.world.advance(Duration::from_secs(seconds));
        flap(&mut cluster, "a", 4);
        cluster.wait(0);
        cluster.assert_serves_on(expected);
    }
}

#[test]
fn only_a_node_that_flaps_too_fast_for_a_move_is_held_down() {
    for (services, n_outages, up_seconds, standby_outages, expected) in [
        (AUTO, 4, 4, 0, true),
        (AUTO, 3, 4, 0, false),
        (AUTO, 4, 31, 0, false),
        (AUTO, 4, 4, 6, false),
        (MANUAL, 4, 4, 0, false),
    ] {
        let mut cluster = Cluster::protected(services);
        flap(&mut cluster, "b", standby_outages);
        interrupt(&mut cluster, n_outages, up_seconds);
        assert_eq!(is_held_down(&cluster), expected, "{services} {n_outages} {up_seconds}");
    }
}

#[test]
fn a_hold_down_lasts_only_while_a_promotion_is_to_follow() {
    let mut cluster = Cluster::protected(AUTO);
    interrupt(&mut cluster, 4, 4);
    let age_fault = Some(Fault::new(ErrorCode::RestoreFailed, "it was 2m old"));
    report(&mut cluster, StandbyReport::Judged { age_fault });
    assert!(!is_held_down(&cluster));
    report(&mut cluster, StandbyReport::Judged { age_fault: None });
    interrupt(&mut cluster, 1, 4);
    cluster.wait(0);
    assert!(is_held_down(&cluster));
    cluster.wait(121);
    cluster.assert_serves_on("b");
    assert!(!is_held_down(&cluster));
}

#[test]
fn a_hold_down_in_vain_is_not_repeated_for_an_hour() {
    let mut cluster = Cluster::protected("db volume=data memory=500 standby=auto");
    cluster.world.change_node("b", |node| node.facts.capacity.memory = 1 << 20);
    interrupt(&mut cluster, 4, 4);
    cluster.wait(121);
    assert!(!is_held_down(&cluster));
    interrupt(&mut cluster, 4, 4);
    assert!(!is_held_down(&cluster));
    cluster.world.advance(Duration::from_hours(1));
    interrupt(&mut cluster, 4, 4);
    assert!(is_held_down(&cluster));
}

#[test]
fn the_data_that_a_move_has_left_protects_only_after_a_refresh() {
    let mut cluster = Cluster::protected(AUTO);
    flap(&mut cluster, "a", 4);
    cluster.world.converge();
    let key = database(&cluster).key;
    while cluster.primary() == "a" || cluster.world.state.whole_standby(&key).unwrap().awaits_ready
    {
        assert!(data::work(&mut cluster.world, false));
        cluster.world.converge();
    }
    cluster.standby("leases");
    let line = verdict(&cluster);
    assert!(line.starts_with("Does not survive b") && line.contains("no refresh"), "{line}");
    cluster.wait(0);
    assert_eq!(verdict(&cluster), "Survives any host: back in about 130s");
}

#[test]
fn the_verdict_has_the_longer_wait_after_a_boot() {
    let mut cluster = Cluster::protected(AUTO);
    let boot = booted(&cluster);
    report(&mut cluster, boot);
    assert_eq!(verdict(&cluster), "Survives any host: back in about 10m");
}
