//! The anonymous volumes of a removed service stay for a week, and the service finds them again.

use crate::world::{World, shop};
use jaco_model::Millis;
use jaco_model::command::{Command, NodeAction};

const BOTH: &str = "web: {image: app}, my-cache: {image: 'redis:7'}";
const DAY: u64 = 86_400;

/// Returns a world whose cache has run beside `web` on `a`, where no new replica would be placed.
fn with_retired_cache() -> World {
    let mut world = World::new();
    let manage_others = |world: &mut World, action: NodeAction| {
        for node in ["b", "c"] {
            world.send(Command::ManageNode { node: node.into(), action: action.clone() }).unwrap();
        }
    };
    manage_others(&mut world, NodeAction::Cordon);
    world.apply(&world.compile(BOTH));
    manage_others(&mut world, NodeAction::Uncordon);
    world.apply(&world.compile("web: {image: app}"));
    world
}

fn keeps_volumes(world: &World) -> bool {
    world.state.keeps_anonymous_volumes(&(shop(), "my-cache".into()))
}

fn node_of_cache(world: &World) -> String {
    world.state.instances_of(&"shop-my-cache-0".into()).next().unwrap().node.to_string()
}

fn pass_days(world: &mut World, days: u64) {
    world.wait(Millis::secs(days * DAY));
    world.settle();
}

#[test]
fn a_rollback_or_an_apply_leads_back_to_the_volumes() {
    let ways_back: [fn(&mut World); 2] =
        [World::roll_back, |world| world.apply(&world.compile(BOTH))];
    for go_back in ways_back {
        let mut world = with_retired_cache();
        pass_days(&mut world, 6);
        assert!(keeps_volumes(&world));
        go_back(&mut world);
        assert_eq!(node_of_cache(&world), "a");
        pass_days(&mut world, 2);
        assert!(keeps_volumes(&world) && world.state.deployments["shop"].retired.is_empty());
    }
}

#[test]
fn the_volumes_go_after_seven_days() {
    let mut world = with_retired_cache();
    pass_days(&mut world, 7);
    assert!(!keeps_volumes(&world));
    world.roll_back();
    assert_ne!(node_of_cache(&world), "a");
}

#[test]
fn the_volumes_go_with_their_deployment() {
    let mut world = with_retired_cache();
    world.send(Command::Delete { deployment: shop(), volumes: false }).unwrap();
    world.settle();
    assert!(!keeps_volumes(&world));
}

#[test]
fn no_other_deployment_gets_the_volumes_by_their_names() {
    let mut world = with_retired_cache();
    // The first revision holds the name too, for as long as it runs.
    world.apply(&world.compile("web: {image: other}"));
    let other = jaco_fixtures::deployment("shop-my", &[jaco_fixtures::service("cache", &[])]);
    let refusal = world.send(jaco_fixtures::apply(other)).unwrap_err();
    assert!(refusal.message.contains("a retired service of shop"), "{refusal}");
}
