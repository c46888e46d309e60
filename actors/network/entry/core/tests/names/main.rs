//! Tests of the records of `entry.names`: scripts in `testdata`, and random histories.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod random;
mod world;
mod zone;

use jaco_fixtures::golden;
use world::World;

#[test]
fn scripts_give_their_recorded_output() {
    golden::check_scripts("tests/names/testdata", |script| {
        let mut world = World::new();
        golden::play(script, |lines| {
            lines.iter().for_each(|line| world.run(line));
            world.take_output()
        })
    });
}
