//! Tests of replicas that lose their node while their new revision waits for a dependency.

use crate::world::{World, specs};
use jaco_model::Revision;
use jaco_model::entity::Instance;
use std::time::Duration;

fn apply(world: &mut World, image: u32) {
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, "db hosts=a");
    specs::add(&mut spec, &format!("api after=db:healthy image={image}"));
    world.apply(spec).unwrap();
}

fn newest_api(world: &World) -> Instance {
    let all = world.state.instances.values().filter(|own| own.service.as_str() == "api");
    Instance::clone(all.max_by_key(|own| own.id.generation).unwrap())
}

#[test]
fn a_successor_that_is_lost_before_its_start_is_replaced_too() {
    let mut world = World::new(4);
    apply(&mut world, 1);
    world.converge();
    apply(&mut world, 2);
    world.set_alive("a", false);
    for _ in 0..2 {
        let lost = newest_api(&world);
        let host = world.node_name(&lost.node);
        world.set_alive(&host, false);
        world.advance(Duration::from_mins(1));
        // The first pass places the successor, and the second retires the lost instance.
        world.pass();
        world.pass();
        let successor = newest_api(&world);
        assert_ne!(successor.id, lost.id);
        assert_eq!(successor.revision, Revision(1));
    }
}
