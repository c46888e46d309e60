//! Properties of a follow under random pushes, commands and faults.

use crate::world::World;
use proptest::prelude::*;

const COMMANDS: &[&str] = &[
    "push shop v2",
    "push shop v3",
    "push shop invalid",
    "push shop late",
    "push blog v2",
    "apply shop fix",
    "add shop 10",
    "pause shop",
    "resume shop",
    "rollout shop runs",
    "rollout shop pauses",
    "rollout shop fails",
    "server away",
    "server cut",
    "server damaged",
    "server sound",
    "reports lost",
    "reports kept",
    "agents slow",
    "agents finish",
    "resign",
    "lead",
    "crash",
    "wait 7",
    "wait 70",
    "wait 700",
];

proptest! {
    #[test]
    fn a_fix_stands_and_a_sound_world_ends_at_rest_on_the_head(
        commands in prop::collection::vec(prop::sample::select(COMMANDS), 0..40),
    ) {
        play(&commands);
    }
}

fn play(commands: &[&str]) {
    let mut world = World::new();
    let run = |world: &mut World, lines: &str| lines.split("; ").for_each(|line| world.run(line));
    run(&mut world, "apply shop v1; add shop 60; apply blog v1; add blog 60");
    let mut has_fix = false;
    for &command in commands {
        match command {
            "apply shop fix" => has_fix |= world.running("shop") != "fix",
            "resume shop" | "rollout shop fails" => has_fix = false,
            _ => {}
        }
        world.run(command);
        assert!(!has_fix || world.running("shop") == "fix", "{}", world.take_log());
    }

    run(&mut world, "server sound; reports kept; agents finish; lead");
    run(&mut world, "push blog last; wait 1000");
    assert_eq!(world.running("blog"), "last");
    run(&mut world, "push shop last; resume shop");
    assert_eq!(world.running("shop"), "last");

    world.take_log();
    let index = world.state.applied_index;
    run(&mut world, "wait 200; crash; wait 200");
    let log = world.take_log();
    assert!(world.state.applied_index == index && !log.contains("fetch"), "{log}");
    assert!(world.packs.is_empty());
}
