//! The findings of a node about itself.

use crate::World;
use jaco_runtime_core::{Condition, Input};
use jaco_wiring::{Delivery, Io, Step};

/// Returns the staleness that is published at this second, if any is.
fn staleness_at(world: &mut World, second: u64) -> Option<bool> {
    world.now = second * 1_000;
    world.router.watch_health(world.now()).into_iter().find_map(|step| match step {
        Step::Io(Io::PublishHealth(status)) => Some(status.is_stale),
        _ => None,
    })
}

#[test]
fn a_node_is_stale_from_ten_seconds_without_a_leader_until_it_has_one() {
    let mut world = World::new();
    let published = [0, 9, 10].map(|second| staleness_at(&mut world, second));
    assert_eq!(published, [None, None, Some(true)]);
    world.run(50);
    assert_eq!(staleness_at(&mut world, 11), Some(false));
}

/// Lets the proxy fail at these seconds. Returns the changes of the condition, with their seconds.
fn proxy_conditions(failures: &[u64]) -> Vec<(u64, bool)> {
    let mut world = World::new();
    let mut changes = Vec::new();
    for second in 0..900 {
        world.now = second * 1_000;
        if failures.contains(&second) {
            world.router.proxy_failed(world.now());
        }
        for step in world.router.watch_health(world.now()) {
            if let Step::Deliver(delivery) = step
                && let Delivery::Runtime(Input::Condition(Condition::ProxyFailing, holds)) =
                    *delivery
            {
                changes.push((second, holds));
            }
        }
    }
    changes
}

#[test]
fn only_a_proxy_that_keeps_failing_is_reported() {
    let each_minute = [0, 60, 120, 180];
    assert_eq!(proxy_conditions(&each_minute), [(120, true), (480, false)]);
    assert!(proxy_conditions(&[0, 1, 3, 60, 400, 800]).is_empty());
}
