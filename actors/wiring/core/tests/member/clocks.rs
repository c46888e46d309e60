//! Cluster time, with which commands are stamped.

use crate::*;

#[test]
fn a_forwarded_command_gets_the_time_of_the_leader() {
    let mut world = World::new();
    world.run(1_000);
    let envelope = fixtures::envelope(77, world.now().wall.0 + YEAR, "local", unknown_delete());
    let data = jaco_wiring::encode(&envelope, 1).unwrap();
    let steps = world.router.forwarded(world.now(), &NodeId::from("n2"), CallId(5), &data);
    world.steps.extend(steps);
    world.drain();
    assert_eq!(world.replies.last().map(|(call_id, ..)| *call_id), Some(CallId(5)));
    let cluster_time = world.router.state().cluster.as_ref().unwrap().cluster_time;
    assert!(cluster_time <= WallMs(world.now().wall.0), "{cluster_time}");
}

#[test]
fn cluster_time_that_ran_ahead_is_set_back() {
    let mut world = World::new();
    world.wall_offset = YEAR;
    world.run(50);
    world.submit(1, 11, unknown_delete());
    let ahead = |world: &World| world.router.state().cluster_time().0 > YEAR;
    assert!(ahead(&world), "a node alone has nothing but its clock");
    world.wall_offset = 0;
    world.router.observe_local_clock(world.now(), true);
    world.run(9 * MINUTE);
    assert!(ahead(&world), "the clock may not stay as it is");
    world.run(2 * MINUTE);
    assert!(!ahead(&world));
    assert!(world.router.state().audit().any(|line| line.kind.as_str() == "clock_set_back"));
    let seen = world.router.cluster_now(world.now()).wall.0;
    assert!(seen.abs_diff(world.now().wall.0) < MINUTE);
}
