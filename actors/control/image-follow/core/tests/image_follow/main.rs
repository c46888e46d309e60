//! The core with the real state machine and scheduler: golden scripts, and random ones.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod harmful_images;
mod indexes;
mod outages;
mod properties;
mod script;
mod world;

use jaco_fixtures::golden;

#[test]
fn the_scripts_have_their_output() {
    golden::check_scripts("tests/testdata", |text| {
        let mut world = world::World::new();
        golden::play(text, |commands| {
            commands.iter().for_each(|command| script::run(&mut world, command));
            script::output(&mut world)
        })
    });
}
