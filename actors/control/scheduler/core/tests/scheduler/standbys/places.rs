//! Tests of `standby.node`, and of the standbys that cannot be filled.

use super::{Cluster, MANUAL};
use crate::broken_paths::cut;
use crate::world::{fault, shop};
use jaco_fixtures::data as fixtures;
use jaco_model::command::{Command, DataReport, StandbyReport};
use jaco_model::entity::PathTraffic;
use jaco_reports::standby_hindrance;
use std::time::Duration;

#[test]
fn the_named_node_holds_while_the_primary_is_elsewhere() {
    let mut cluster = Cluster::protected("db volume=data standby=manual@c");
    assert_eq!(cluster.copies(), ["c.1 standby"]);
    cluster.apply("db volume=data standby=manual@b");
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.2 standby"]);

    // No other node stands in for it.
    cluster.lose("b");
    cluster.wait(3_600);
    assert_eq!(cluster.copies(), ["b.2 standby"]);
    cluster.world.set_alive("b", true);

    assert_eq!(cluster.moves("db to b"), "");
    cluster.wait(60);
    assert_eq!(cluster.copies(), ["a.0 standby", "b.2 primary"]);
}

#[test]
fn a_named_node_that_does_not_exist_costs_no_standby() {
    let mut cluster = Cluster::started("db volume=data standby=manual@z");
    cluster.wait(0);
    assert_eq!(cluster.standby("list"), "shop/db: there is no node z");

    let mut cluster = Cluster::protected(MANUAL);
    cluster.apply("db volume=data standby=manual@z");
    cluster.wait(3_600);
    assert_eq!(cluster.copies(), ["b.1 standby"]);
}

#[test]
fn a_standby_that_is_cut_off_from_its_primary_says_so() {
    let mut cluster = Cluster::protected(MANUAL);
    cut(&mut cluster.world, PathTraffic::Control, "a-b");
    let state = &cluster.world.state;
    let (standby, _) = state.placed_standbys().next().unwrap();
    let hindrance = standby_hindrance(state, &state.group(&standby.group).unwrap(), standby);
    assert_eq!(hindrance.unwrap().to_string(), "the path between a and b is broken");
}

#[test]
fn a_standby_that_is_cut_off_goes_to_a_node_that_its_primary_reaches() {
    let mut cluster = Cluster::protected(MANUAL);
    for (traffic, paths, seconds, copy) in [
        (PathTraffic::Control, "a-b a-c", 600, "b.1 standby"),
        (PathTraffic::Mesh, "a-b", 600, "b.1 standby"),
        (PathTraffic::Control, "a-b", 200, "b.1 standby"),
        (PathTraffic::Control, "a-b", 101, "c.2 standby"),
    ] {
        cut(&mut cluster.world, traffic, paths);
        cluster.wait(seconds);
        assert_eq!(cluster.copies(), [copy]);
    }
}

#[test]
fn a_long_filling_is_given_up_only_after_fifteen_minutes_of_trouble() {
    let mut cluster = Cluster::started(MANUAL);
    cluster.world.converge();
    cluster.data("work");
    cluster.world.advance(Duration::from_hours(2));
    let place = cluster.world.state.placed_standbys().next().unwrap().1.clone();
    let step = StandbyReport::Hindered { cause: Some(fault("no_space", None)) };
    let hindered = DataReport::Standby { id: place.id, step };
    cluster.world.send(fixtures::report(&place.node, hindered)).unwrap();
    for (seconds, copy) in [(840, "b.1 filling"), (61, "b.1 removing")] {
        cluster.world.advance(Duration::from_secs(seconds));
        cluster.world.converge();
        assert_eq!(cluster.copies(), [copy]);
    }
}

#[test]
fn a_rollback_to_a_standby_that_cannot_be_says_why_and_blocks_no_scale() {
    let scale = |service: &str, replicas| Command::Scale {
        deployment: shop(),
        services: [(service.into(), replicas)].into(),
    };
    let mut cluster = Cluster::protected("db volume=data per_replica standby=manual; web");
    cluster.apply("db volume=data per_replica; web");
    cluster.wait(60);
    cluster.world.send(scale("db", 2)).unwrap();
    cluster.wait(60);
    let rollback = jaco_fixtures::rollback_request("shop");
    cluster.world.send(Command::Rollback(rollback)).unwrap();
    cluster.wait(60);
    assert!(cluster.standby("list").contains("its replicas have data of their own"));
    assert!(cluster.copies().is_empty());

    cluster.world.send(scale("web", 2)).unwrap();
    cluster.world.send(scale("db", 1)).unwrap();
    cluster.wait(60);
    assert!(cluster.standby("list").starts_with("shop/db: current on"));
}

#[test]
fn the_refusal_of_replicas_with_their_own_data_names_a_shared_volume() {
    let mut cluster = Cluster::protected("db volume=data per_replica standby=manual");
    let scale = Command::Scale { deployment: shop(), services: [("db".into(), 3)].into() };
    let fault = cluster.world.send(scale).unwrap_err();
    assert!(fault.detail("hint").unwrap().contains("`shared: true`"), "{fault:?}");
}
