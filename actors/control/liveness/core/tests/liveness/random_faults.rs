//! Injects random faults outside a healthy majority. No healthy node may be declared down, and all
//! nodes must be up again after the faults end.

use crate::network::Rng;
use crate::world::{World, voters};
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Picks the healthy nodes, which include a majority of the voters and the leader.
fn healthy(count: usize, rng: &mut Rng) -> BTreeSet<usize> {
    let needed = voters(count) / 2 + 1;
    let mut healthy: BTreeSet<usize> = (0..needed).collect();
    for spare in needed..count {
        if rng.below(3) == 0 {
            healthy.insert(spare);
        }
    }
    healthy
}

/// Injects one fault that spares the healthy nodes and the links between them.
fn inject_fault(world: &mut World, healthy: &BTreeSet<usize>) {
    let count = world.nodes.len();
    let outside: Vec<usize> = (0..count).filter(|node| !healthy.contains(node)).collect();
    if outside.is_empty() {
        return;
    }
    let victim = outside[world.rng.index(outside.len())];
    let other = world.rng.index(count);
    let is_alive = world.nodes[victim].core.is_some();
    match world.rng.below(10) {
        0 if is_alive => {
            let silently = world.rng.below(2) == 0;
            world.kill(victim, silently);
        }
        0 | 1 if !is_alive => world.start(victim),
        2 if is_alive && !world.nodes[victim].paused => world.pause(victim),
        2 | 3 if is_alive && world.nodes[victim].paused => world.resume(victim),
        4 => world.nodes[victim].late = world.rng.below(700),
        5 => world.network.cut(victim, other),
        6 => world.network.cut(other, victim),
        7 => {
            let percent = world.rng.below(101);
            world.network.set_loss(victim, other, percent);
            world.network.set_loss(other, victim, percent);
        }
        8 if is_alive => world.step(victim, jaco_liveness_core::Input::Pausing),
        9 => {
            let few_percent = world.rng.below(5);
            world.network.heal();
            world.network.loss_everywhere = few_percent;
        }
        _ => {}
    }
    // Any healthy node may become the leader.
    if world.rng.below(8) == 0 {
        let next = *healthy.iter().nth(world.rng.index(healthy.len())).unwrap();
        if world.may_lead(next) {
            world.set_leader(Some(next));
        }
    }
}

fn history(count: usize, seed: u64, steps: usize) -> (World, BTreeSet<usize>) {
    let mut world = World::new(count, seed);
    world.network.delay_max = 1 + world.rng.below(40);
    let healthy = healthy(count, &mut world.rng);
    for node in &healthy {
        // A busy machine, but below the stall threshold.
        world.nodes[*node].late = world.rng.below(150);
    }
    for _ in 0..steps {
        inject_fault(&mut world, &healthy);
        let next = world.rng.below(6_000);
        world.run(next);
        let wrong = world.proposed.iter().find(|(_, _, about, up)| !up && healthy.contains(about));
        assert_eq!(wrong, None, "{healthy:?} {:#?}", world.lines);
    }
    (world, healthy)
}

/// Kills an unhealthy node while the faults persist, and asserts that it is declared down.
fn kill_one(world: &mut World, healthy: &BTreeSet<usize>) {
    world.network.loss_everywhere = 0;
    // Let the grace period of any announced restart end.
    world.run(31_000);
    let mut outside = (0..world.nodes.len()).filter(|node| !healthy.contains(node));
    let Some(victim) = outside.next_back() else { return };
    world.kill(victim, true);
    world.run(5_200);
    assert!(world.raft.members[victim].is_down, "{victim} {healthy:?} {:#?}", world.lines);
}

fn heal_all(world: &mut World) {
    world.network.heal();
    for node in 0..world.nodes.len() {
        world.nodes[node].late = 0;
        if world.nodes[node].core.is_none() {
            world.start(node);
        } else if world.nodes[node].paused {
            world.resume(node);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_node_of_a_healthy_majority_is_ever_declared_down(
        count in 3..=10_usize, seed in any::<u64>(),
    ) {
        let (mut world, healthy) = history(count, seed, 25);
        kill_one(&mut world, &healthy);
        heal_all(&mut world);
        // Allow up to half an hour for all nodes to be declared up.
        let limit = world.now + 1_830_000;
        while world.now < limit && world.raft.members.iter().any(|peer| peer.is_down) {
            world.run(20_000);
        }
        let down: Vec<_> = world.raft.members.iter().filter(|peer| peer.is_down).collect();
        prop_assert!(down.is_empty(), "{down:?} {:#?}", world.lines);
        world.run(5_000);
        prop_assert!(world.nodes.iter().all(|node| node.suspects.is_empty()), "{:#?}", world.lines);
        let declared = world.declared.len();
        world.run(20_000);
        prop_assert_eq!(world.declared.len(), declared, "it goes on: {:#?}", world.lines);
    }

    #[test]
    fn equal_seeds_give_equal_histories(count in 3..=6_usize, seed in any::<u64>()) {
        let play = || {
            let (world, _) = history(count, seed, 10);
            (world.lines, world.probes)
        };
        prop_assert_eq!(play(), play());
    }
}
