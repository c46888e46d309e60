//! Tests of the old containers while new code waits for its backups, and of the end of that wait.

use crate::world::{World, shop, specs};
use jaco_model::entity::{Desired, InstanceState};
use jaco_model::new_code::{BACKUP_WAIT_MAX, NewCode};
use jaco_model::spec::DeploymentSpec;
use std::time::Duration;

const DB: &str = "db image=postgres:17 volume=data";

fn revision(service: &str) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, DB);
    specs::add(&mut spec, service);
    spec
}

/// Replaces `web` by `next`, whose backup no node reports.
fn waiting(next: &str) -> World {
    let mut world = World::new(1);
    world.apply(revision("web image=1")).unwrap();
    world.converge();
    world.send_unchanged(jaco_fixtures::apply(revision(next))).unwrap();
    world
}

fn is_pending_after(world: &mut World, time: Duration) -> bool {
    world.advance(time);
    world.pass();
    world.pass();
    world.state.pending_code(&shop()).is_some()
}

fn has_retired(world: &World) -> bool {
    world.state.instances.values().any(|instance| instance.desired == Desired::Stop)
}

#[test]
fn a_renamed_service_runs_until_its_successor_has_waited_long_enough() {
    let mut world = waiting("site image=2");
    assert!(is_pending_after(&mut world, Duration::from_mins(2)), "a pull is no wait");
    let id = "shop-site-0.g1".parse().unwrap();
    world.report(&id, InstanceState::Pulling, Some(NewCode::waiting_reason()), 0);
    assert!(is_pending_after(&mut world, BACKUP_WAIT_MAX.std() / 2));
    assert!(!has_retired(&world));
    assert!(!is_pending_after(&mut world, BACKUP_WAIT_MAX.std() / 2));
    world.pass();
    assert!(has_retired(&world));
}

#[test]
fn a_replacement_that_is_not_staged_stops_nothing_before_the_backups() {
    let mut world = waiting("web image=2 singleton");
    world.report(&"shop-web-0.g1".parse().unwrap(), InstanceState::Degraded, None, 0);
    assert!(is_pending_after(&mut world, Duration::ZERO));
    assert!(!has_retired(&world));
    assert!(!is_pending_after(&mut world, BACKUP_WAIT_MAX.std()));
    world.pass();
    assert!(has_retired(&world));
}

#[test]
fn a_request_for_which_nothing_waits_ends_too() {
    let mut world = waiting("web image=2 replicas=0");
    assert!(is_pending_after(&mut world, Duration::from_mins(14)));
    assert!(!is_pending_after(&mut world, Duration::from_mins(2)));
}
