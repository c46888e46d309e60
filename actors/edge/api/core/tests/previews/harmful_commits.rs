//! The kind under which each of the most common harmful commits is listed.

use crate::world::World;

fn assert_listed(world: &World, services: &str, start: &str) {
    let changes = world.data_changes(services);
    assert!(changes.iter().any(|change| change.starts_with(start)), "{changes:?}");
}

fn db(image: &str, options: &str) -> String {
    format!("db: {{image: '{image}', volumes: ['data:/data'], x-jaco: {{{options}}}}}")
}

#[test]
fn a_rename_deletes_the_volume_of_an_image() {
    let world = World::running("db: {image: 'redis:7'}");
    assert_listed(&world, "cache: {image: 'redis:7'}", "deleted: db");
}

#[test]
fn a_lower_keep_is_less_protection() {
    let keeping =
        |count: u32| db("app", &format!("backup: {{to: offsite, keep: {{last: {count}}}}}"));
    assert_listed(
        &World::running(&keeping(20)),
        &keeping(1),
        "less_protected: this revision keeps fewer",
    );
}

#[test]
fn a_dropped_standby_is_less_protection() {
    let world = World::running(&db("app", "standby: manual"));
    assert_listed(&world, &db("app", ""), "less_protected: this revision gives up the standby");
}

#[test]
fn a_mount_above_the_volume_of_an_image_starts_without_data() {
    let mounting = |path: &str| format!("db: {{image: 'postgres:15', volumes: ['data:{path}']}}");
    let world = World::running(&mounting("/var/lib/postgresql/data"));
    assert_listed(&world, &mounting("/var/lib/postgresql"), "starts_without: db");
}

#[test]
fn an_image_with_a_moved_volume_starts_without_data() {
    let world = World::running("db: {image: 'redis:7'}");
    assert_listed(&world, "db: {image: moved}", "starts_without: db");
}

#[test]
fn a_revert_to_a_rolled_back_image_is_listed() {
    let mut world = World::running(&db("app:1", ""));
    world.apply(&world.compile(&db("app:2", "")));
    world.roll_back();
    world.apply(&world.compile(&db("app:3", "")));
    assert_listed(&world, &db("app:2", ""), "rolled_back_image: db");
}

#[test]
fn a_rollback_counts_beyond_the_history_until_the_image_has_run_again() {
    let mut world = World::running(&db("app:1", ""));
    world.apply(&world.compile(&db("app:2", "")));
    world.roll_back();
    for number in 0..world.state.cluster.as_ref().unwrap().history_limit {
        world.apply(&world.compile(&db(&format!("app:1.{number}"), "")));
    }
    assert_listed(&world, &db("app:2", ""), "rolled_back_image: db");

    world.apply(&world.compile(&db("app:2", "")));
    world.apply(&world.compile(&db("app:3", "")));
    assert_eq!(world.data_changes(&db("app:2", "")), [""; 0]);
}
