//! Deployments whose steps do not fit into one command.

use crate::world::{World, shop, specs};
use jaco_model::command::Command;
use jaco_model::entity::{Instance, InstanceState};
use std::collections::BTreeMap;
use std::sync::Arc;

#[test]
fn a_thousand_replicas_spread_over_fifty_nodes() {
    let mut world = World::new(50);
    let mut spec = specs::deployment("shop");
    for service in 0..10 {
        specs::add(&mut spec, &format!("s{service} replicas=100 cpu=10"));
    }
    world.apply(spec).unwrap();
    world.converge();
    let mut by_node = BTreeMap::new();
    for instance in world.state.instances.values() {
        *by_node.entry(instance.node.clone()).or_insert(0) += 1;
        assert_eq!(instance.status.state, InstanceState::Running);
    }
    assert_eq!(by_node.len(), 50);
    assert!(by_node.values().all(|n_instances| *n_instances == 20), "{by_node:?}");
    for command in &world.commands {
        let Command::Schedule { steps, .. } = command else { panic!("only schedules") };
        assert!(steps.len() <= 500);
    }
}

/// A command has at most 500 steps, so the large deployment needs many.
#[test]
fn a_small_deployment_does_not_wait_for_a_large_one() {
    let mut world = World::new(2);
    for (name, words) in [("a", "web replicas=2000"), ("b", "web")] {
        let mut spec = specs::deployment(name);
        specs::add(&mut spec, words);
        world.apply(spec).unwrap();
    }
    world.pass();
    world.pass();
    let is_small = |instance: &&Arc<Instance>| instance.deployment.as_str() == "b";
    assert_eq!(world.state.instances.values().filter(is_small).count(), 1);
}

/// With work in proportion to the desired count, or to the square of the slots, this does not end.
#[test]
fn a_mistyped_replica_count_can_be_corrected() {
    let mut world = World::new(2);
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, "web replicas=2");
    world.apply(spec).unwrap();
    world.converge();
    let placed = world.placed();
    let scale = |replicas| {
        let services = BTreeMap::from([("web".into(), replicas)]);
        Command::Scale { deployment: shop(), services }
    };
    world.send(scale(u32::MAX)).unwrap();
    for _ in 0..20 {
        world.pass();
    }
    assert_eq!(world.state.replicas.len(), 10_002);
    world.send(scale(2)).unwrap();
    world.converge();
    assert_eq!(world.state.replicas.len(), 2);
    assert_eq!(world.placed(), placed);
}

/// Each reason lists fifty nodes; together they exceed the size limit of a raft entry.
#[test]
fn reasons_of_many_slots_come_in_several_commands() {
    let mut world = World::new(50);
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, "web replicas=1000 memory=99999");
    world.apply(spec).unwrap();
    world.converge();
    let waiting = world.state.replicas.values().filter(|replica| replica.waiting.is_some());
    assert_eq!(waiting.count(), 1_000);
    let longest = world.commands.iter().map(|command| format!("{command:?}").len()).max();
    assert!(longest < Some(1 << 20), "{longest:?}");
}
