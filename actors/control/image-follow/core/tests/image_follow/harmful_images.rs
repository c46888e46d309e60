//! The images that a follow does not deploy by itself.

use crate::script::{output, run};
use crate::world::World;

fn play(world: &mut World, commands: &[&str]) -> String {
    for command in commands {
        run(world, command);
    }
    output(world)
}

/// Returns a cluster that has found this new image for a database.
fn with_new_image(digest: &str) -> World {
    let mut world = World::new();
    let push = format!("push r.test/db {digest}");
    play(
        &mut world,
        &["service shop db r.test/db backup every=20m", "apply shop", &push, "wait 21 m"],
    );
    world
}

fn rolled_back() -> World {
    let mut world = with_new_image("v2");
    play(&mut world, &["backup succeeds", "wait 1 m", "rollback shop", "wait 1 m"]);
    world
}

#[test]
fn an_image_whose_volume_hides_data_is_blocked() {
    let output = output(&mut with_new_image("v2+/db/main"));
    assert!(output.contains("v1 v2+/db/main blocked"), "{output}");
}

#[test]
fn a_resume_after_a_pause_brings_no_rolled_back_image() {
    let output = play(&mut rolled_back(), &["pause shop", "resume shop"]);
    assert!(output.contains("v1 v2 held: image v2 was rolled back"), "{output}");
}

#[test]
fn a_resume_after_a_restore_brings_no_rolled_back_image() {
    let output = play(&mut rolled_back(), &["restore", "resume shop"]);
    assert!(output.contains("v1 v2 held: image v2 was rolled back"), "{output}");
}
