//! A replica gets back to the anonymous volumes that it has left, or the changes to data say so.

use crate::world::{World, answer, shop};
use jaco_api_core::{Undecided, rollback, scale_warnings};
use jaco_endpoints::view::{DATA_CHANGE, RollbackRequest, Warning};
use jaco_model::Millis;
use jaco_model::command::{Command, NodeAction, RestartTarget};
use jaco_model::entity::NodeStatus;
use std::collections::BTreeMap;

const WEB: &str = "web: {image: app}";
const ON_B: &str = "placement: {constraints: ['node.hostname == b']}";

fn services(deploy: &str) -> String {
    format!("{WEB}, cache: {{image: 'redis:7', deploy: {{{deploy}}}}}")
}

/// Returns a world in which everything runs on `a`, where no new replica would be placed.
fn crowded(deploy: &str) -> World {
    let mut world = World::new();
    manage(&mut world, &["b", "c"], &NodeAction::Cordon);
    apply(&mut world, &services(deploy));
    manage(&mut world, &["b", "c"], &NodeAction::Uncordon);
    world
}

fn manage(world: &mut World, nodes: &[&str], action: &NodeAction) {
    for &node in nodes {
        world.send(Command::ManageNode { node: node.into(), action: action.clone() }).unwrap();
    }
}

/// Also restarts, because a placement alone moves no running replica.
fn apply(world: &mut World, services: &str) {
    world.apply(&world.compile(services));
    let target = RestartTarget::Deployment { deployment: shop() };
    world.send(Command::Restart { target, in_place: false }).unwrap();
    world.settle();
}

fn nodes_of_cache(world: &World) -> Vec<String> {
    let instances = world.state.instances.values();
    let own = instances.filter(|instance| instance.service.as_str() == "cache");
    own.map(|instance| instance.node.to_string()).collect()
}

fn changes(warnings: &[Warning]) -> Vec<String> {
    let line =
        |warning: &Warning| Some(format!("{}: {}", warning.detail(DATA_CHANGE)?, warning.message));
    warnings.iter().filter_map(line).collect()
}

/// Rolls back, and returns the changes to data that were listed for it.
fn roll_back(world: &mut World) -> Vec<String> {
    let decision = world.decide_rollback(&RollbackRequest::default());
    let mut facts = world.facts();
    world.roll_back();
    loop {
        match rollback::data_changes(&decision.command, &facts) {
            Err(Undecided::Needs(need)) => answer(*need, &mut facts),
            outcome => return changes(&outcome.unwrap()),
        }
    }
}

fn scale(world: &mut World, replicas: u32) -> Vec<String> {
    let services = BTreeMap::from([("cache".into(), replicas)]);
    let warnings = scale_warnings(&world.facts(), &shop(), services.clone());
    world.send(Command::Scale { deployment: shop(), services }).unwrap();
    world.settle();
    changes(&warnings)
}

fn missed(world: &World, cause: &str) -> String {
    format!(
        "starts_without: shop-cache-0 runs on {} without the anonymous volumes that it has left on a{cause}",
        nodes_of_cache(world)[0]
    )
}

#[test]
fn dropped_slots_return_to_their_volumes() {
    for fewer in ["replicas: 0", "replicas: 1"] {
        let mut world = crowded("replicas: 2");
        apply(&mut world, &services(fewer));
        assert_eq!(roll_back(&mut world), [""; 0]);
        assert_eq!(nodes_of_cache(&world), ["a", "a"]);
        assert!(world.state.deployments["shop"].former_homes.is_empty());
    }
}

#[test]
fn the_rollback_of_a_placement_returns_to_the_volumes() {
    let mut world = crowded("");
    apply(&mut world, &services(ON_B));
    assert_eq!(
        roll_back(&mut world),
        [
            "unused: shop-cache-0 returns to its anonymous volumes on a, and leaves those on b unused"
        ]
    );
    assert_eq!(nodes_of_cache(&world), ["a"]);
}

#[test]
fn an_apply_and_a_rollback_to_it_keep_the_newer_volumes() {
    let mut world = crowded("");
    apply(&mut world, &services(ON_B));
    assert_eq!(world.data_changes(&services("")), [missed(&world, "")]);
    apply(&mut world, &services(""));
    apply(&mut world, &services(ON_B));
    world.roll_back();
    assert_eq!(nodes_of_cache(&world), ["b"]);
}

#[test]
fn a_way_back_to_a_node_that_is_down_is_listed() {
    for away in [WEB.to_owned(), services("replicas: 0"), services(ON_B)] {
        let mut world = crowded("");
        apply(&mut world, &away);
        world.set_status("a", NodeStatus::Down);
        world.settle();
        let of_apply = world.data_changes(&services(""));
        let of_rollback = roll_back(&mut world);
        assert_eq!(of_rollback, [missed(&world, ", which is unavailable")], "{away}");
        assert_eq!(of_apply, of_rollback, "{away}");
    }
}

#[test]
fn a_rollback_lists_what_the_same_apply_would() {
    let mut world = World::running(WEB);
    apply(&mut world, &services(""));
    let of_apply = world.data_changes(WEB);
    assert!(of_apply[0].starts_with("deleted: "), "{of_apply:?}");
    assert_eq!(roll_back(&mut world), of_apply);
}

#[test]
fn a_rollback_names_the_images_that_it_could_not_read() {
    let mut world = World::running(WEB);
    apply(&mut world, &services(""));
    let command = world.decide_rollback(&RollbackRequest::default()).command;
    let warnings = rollback::data_changes_without_images(&command, world.facts()).unwrap();
    assert!(warnings[0].message.starts_with("cannot tell where"), "{warnings:?}");
}

#[test]
fn scaling_lists_the_data_that_it_leaves_or_misses() {
    let mut world = crowded("");
    let left = scale(&mut world, 0);
    assert!(left.len() == 1 && left[0].starts_with("unused: "), "{left:?}");
    manage(&mut world, &["a"], &NodeAction::Cordon);
    let listed = scale(&mut world, 1);
    assert_eq!(listed, [missed(&world, "")]);
}

#[test]
fn the_records_last_as_long_as_the_volumes() {
    for (away, n_records) in [(WEB.to_owned(), 0), (services("replicas: 0"), 1)] {
        let mut world = crowded("");
        apply(&mut world, &away);
        world.wait(Millis::secs(8 * 86_400));
        world.settle();
        assert_eq!(world.state.deployments["shop"].former_homes.len(), n_records, "{away}");
    }
}
