//! The anonymous volumes of a removed service stay for a week, and the service finds them again.

use crate::world::{World, shop};

const BOTH: &str = "web: {image: app}, my-cache: {image: 'redis:7'}";

/// Returns a world whose cache has run beside `web` on `a`, where no new replica would be placed.
fn with_retired_cache() -> World {
    let mut world = World::crowded(BOTH);
    world.apply(&world.compile("web: {image: app}"));
    world
}

fn keeps_volumes(world: &World) -> bool {
    world.state.keeps_anonymous_volumes(&(shop(), "my-cache".into()))
}

#[test]
fn a_rollback_or_an_apply_leads_back_to_the_volumes() {
    let ways_back: [fn(&mut World); 2] =
        [World::roll_back, |world| world.apply(&world.compile(BOTH))];
    for go_back in ways_back {
        let mut world = with_retired_cache();
        world.pass_days(6);
        assert!(keeps_volumes(&world));
        go_back(&mut world);
        assert_eq!(world.nodes_of("my-cache"), ["a"]);
        world.pass_days(2);
        assert!(keeps_volumes(&world) && world.state.deployments["shop"].retired.is_empty());
    }
}

#[test]
fn the_volumes_go_after_seven_days() {
    let mut world = with_retired_cache();
    world.pass_days(7);
    assert!(!keeps_volumes(&world));
    world.roll_back();
    assert_ne!(world.nodes_of("my-cache"), ["a"]);
}

#[test]
fn a_deletion_does_not_prolong_the_seven_days() {
    let mut world = with_retired_cache();
    world.pass_days(4);
    world.delete(false);
    assert!(keeps_volumes(&world));
    world.pass_days(3);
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
