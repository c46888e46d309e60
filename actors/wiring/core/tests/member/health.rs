//! The findings of a node about itself.

use crate::World;
use jaco_wiring::{Io, Step};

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
