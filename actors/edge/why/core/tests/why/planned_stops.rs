//! A stop that waits for running requests, and the requests that are held until it has ended.

use crate::why;
use crate::world::World;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, RestartTarget, Step};
use jaco_model::level;
use std::sync::Arc;

const STILL_SERVES: &str = "stopping: shop-db-0.g1 still serves: its stop waits for running";

/// Returns a world with a route to `shop/web`, which depends on `shop/db`.
fn routed() -> World {
    let mut world = World::new();
    world.run("route shop.test shop/web off");
    Arc::make_mut(world.state.cluster.as_mut().unwrap()).feature_level = level::NEWEST;
    world
}

#[test]
fn a_staged_successor_names_the_requests_that_its_predecessor_waits_for() {
    let mut world = routed();
    let revision = world.state.deployments["shop"].revision.0;
    let retire = Step::Retire { instance: "shop-db-0.g1".parse().unwrap() };
    world.send(fixtures::schedule(vec![retire, fixtures::place("shop-db-0", 2, "n2", revision)]));
    for subject in ["shop", "shop/db", "shop-db-0.g1"] {
        let text = why(&world, subject);
        assert!(text.contains(STILL_SERVES), "{text}");
    }
    assert!(!why(&world, "shop.test").contains("request_hold"));

    world.run("report shop-db-0 stopped");
    assert!(!why(&world, "shop/db").contains(STILL_SERVES));
    let text = why(&world, "shop.test");
    assert!(text.contains("request_hold: requests are held for the return of shop/db;"), "{text}");
}

#[test]
fn a_restart_in_place_names_the_requests_that_it_waits_for() {
    let mut world = routed();
    assert!(!why(&world, "shop/db").contains(STILL_SERVES));
    let target = RestartTarget::Service { deployment: "shop".into(), service: "db".into() };
    world.send(Command::Restart { target, in_place: true });
    for subject in ["shop", "shop/db"] {
        let text = why(&world, subject);
        assert!(text.contains(STILL_SERVES), "{text}");
    }
}
