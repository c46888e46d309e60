//! Tests of the standbys that are given up while they may be the last copy.

use super::{Cluster, MANUAL};
use jaco_model::Millis;
use jaco_model::entity::{Role, Unsaved};

#[test]
fn a_damaged_standby_is_kept_as_the_last_copy_but_never_promoted() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.lose("a");
    cluster.standby("gone db");
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 retired"]);
    let state = &cluster.world.state;
    let copy = state.volume_copies.values().next().unwrap();
    assert_eq!(state.unsaved_files_of(copy), Some(Unsaved::Damaged));
    assert!(cluster.standby("promote db").contains("has no standby"));
    assert!(cluster.data("promote db 1").contains("copy 1 of shop/db on b is damaged"));
    assert_eq!(cluster.data("rm jaco_shop_data b 1"), "");
}

#[test]
fn a_damaged_standby_of_a_sound_primary_is_filled_anew() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.standby("gone db");
    assert_eq!(cluster.copies(), ["b.1 removing"]);
    cluster.wait(0);
    assert!(cluster.standby("list").starts_with("shop/db: current on"));
}

#[test]
fn a_standby_that_has_missed_the_return_of_its_source_is_retired() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.lose("b");
    cluster.lose("a");
    cluster.wait(3_600);
    assert_eq!(cluster.copies(), ["b.1 standby"]);
    cluster.world.set_alive("a", true);
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 retired", "c.2 standby"]);
}

#[test]
fn a_retired_standby_is_not_dated_after_the_loss_of_its_primary() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.wait(7_200);
    cluster.lose("a");
    let lost_at = cluster.world.state.nodes[&cluster.world.node_id("a")].down_since().unwrap();
    cluster.wait(7_200);
    cluster.data("target");
    assert_eq!(cluster.data("restore db c data"), "");
    cluster.wait(0);
    let node = cluster.world.node_id("b");
    let mut copies = cluster.world.state.volume_copies.values();
    let copy = copies.find(|copy| copy.key.node == node).unwrap();
    assert_eq!(copy.role, Role::Retired);
    assert_eq!(copy.data_as_of.after(Millis::secs(15 * 60)), lost_at);
}

#[test]
fn a_standby_diverges_from_other_data_also_after_a_move_elsewhere() {
    let mut cluster = Cluster::protected(MANUAL);
    assert_eq!(cluster.moves("db to c"), "");
    cluster.wait(0);
    cluster.standby("diverged db");
    assert_eq!(cluster.copies(), ["a.0 retired", "b.1 diverged", "c.2 primary"]);
}

fn switch(cluster: &mut Cluster, command: &str) {
    cluster.wait(3_600);
    assert_eq!(cluster.data(command), "");
    cluster.wait(0);
}

/// Returns a cluster in which a restore has retired `a.0` and its standby `b.1`.
fn restored() -> Cluster {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.data("target");
    switch(&mut cluster, "restore db a data");
    cluster
}

#[test]
fn restores_and_their_undoing_leave_one_former_standby() {
    let mut cluster = restored();
    for (command, expected) in [
        ("promote db 0", ["b.3 retired", "b.4 standby"]),
        ("restore db a data", ["b.4 retired", "b.6 standby"]),
    ] {
        switch(&mut cluster, command);
        let mut copies = cluster.copies();
        copies.retain(|copy| !copy.starts_with("a."));
        assert_eq!(copies, expected);
    }
}

#[test]
fn a_former_standby_stays_if_its_source_is_gone_or_may_have_changed() {
    let mut removed = restored();
    assert_eq!(removed.data("rm jaco_shop_data a 0"), "");
    let mut returned = restored();
    returned.lose("a");
    returned.world.set_alive("a", true);
    for mut cluster in [removed, returned] {
        switch(&mut cluster, "restore db a data");
        assert!(cluster.copies().contains(&"b.1 retired".to_owned()));
    }
}

#[test]
fn the_expiry_of_a_former_standby_looks_only_for_writes_after_its_retirement() {
    let mut cluster = restored();
    let node = cluster.world.node_id("b");
    let mut copies = cluster.world.state.volume_copies.values();
    let retired = copies.find(|copy| copy.key.node == node).unwrap().clone();
    cluster.apply("db volume=data standby=manual backup=offsite");
    switch(&mut cluster, "backup db");
    cluster.world.advance(Millis::secs(8 * 86_400).std());
    cluster.world.converge();
    let expired = &cluster.world.state.volume_copies[&retired.key];
    assert_eq!((expired.role, expired.data_as_of), (Role::Removing, retired.changed_at));
}
