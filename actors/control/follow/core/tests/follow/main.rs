//! The core with the real state machine, in the scripts of `testdata` and in random histories.

mod properties;
mod world;

use jaco_fixtures::golden;
use world::World;

#[test]
fn scripts_match_their_golden_output() {
    golden::check_scripts(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata"), |script| {
        let mut world = World::new();
        golden::play(script, |commands| {
            commands.iter().for_each(|command| world.run(command));
            world.take_log()
        })
    });
}
