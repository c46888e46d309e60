//! Tests of daemons that stall again and again, as on overloaded hosts (invariant 370).

use crate::world::World;
use proptest::prelude::*;

/// Maximum milliseconds until a dead node is declared down.
const BOUND: u64 = 15_000;

/// The nodes that stall.
#[derive(Clone, Copy, Debug)]
enum Stalling {
    Leader,
    Followers,
    All,
}

fn stalling() -> impl Strategy<Value = Stalling> {
    prop_oneof![Just(Stalling::Leader), Just(Stalling::Followers), Just(Stalling::All)]
}

fn counts() -> impl Strategy<Value = usize> {
    prop_oneof![30 => 2..=9_usize, 1 => Just(40)]
}

fn settled(count: usize, seed: u64) -> World {
    let mut world = World::new(count, seed);
    world.run(2_000);
    world
}

/// Runs for at least `millis`, in turns of a stall of up to a second and a run of one to two.
fn run_with_stalls(world: &mut World, stalling: Stalling, millis: u64) {
    let nodes = match stalling {
        Stalling::Leader => 0..1,
        Stalling::Followers => 1..world.nodes.len(),
        Stalling::All => 0..world.nodes.len(),
    };
    let end = world.now + millis;
    while world.now < end {
        let stall = 300 + world.rng.below(700);
        let run = 1_000 + world.rng.below(1_000);
        nodes.clone().for_each(|node| world.pause(node));
        world.run(stall);
        nodes.clone().for_each(|node| world.resume(node));
        world.run(run);
    }
}

fn changes(world: &World) -> Vec<(usize, bool)> {
    world.declared.iter().map(|declared| (declared.node, declared.up)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 30, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_dead_node_is_declared_down_within_the_bound(
        count in counts(), stalling in stalling(), seed in any::<u64>(), silently in any::<bool>(),
    ) {
        let mut world = settled(count, seed);
        let victim = 1 + world.rng.index(count - 1);
        let since = world.now;
        world.kill(victim, silently);
        run_with_stalls(&mut world, stalling, BOUND);
        prop_assert_eq!(changes(&world), [(victim, false)], "{:#?}", world.lines);
        prop_assert!(world.declared[0].at - since <= BOUND, "{:#?}", world.lines);
    }

    #[test]
    fn a_node_that_is_back_is_declared_up(
        count in 2..=9_usize, stalling in stalling(), seed in any::<u64>(),
    ) {
        let mut world = settled(count, seed);
        world.kill(1, true);
        world.run(8_000);
        world.start(1);
        run_with_stalls(&mut world, stalling, 5_000);
        prop_assert_eq!(changes(&world), [(1, false), (1, true)], "{:#?}", world.lines);
    }

    #[test]
    fn no_node_is_declared_down_across_one_broken_path(
        count in 3..=9_usize, stalling in stalling(), seed in any::<u64>(),
    ) {
        let mut world = settled(count, seed);
        world.network.cut(0, 1);
        run_with_stalls(&mut world, stalling, 60_000);
        prop_assert!(world.proposed.is_empty(), "{:#?}", world.lines);
    }

    #[test]
    fn a_node_that_always_replies_late_is_not_declared_down(
        count in 2..=9_usize, seed in any::<u64>(), stall in 1_000..2_500_u64,
    ) {
        let mut world = settled(count, seed);
        for _ in 0..20 {
            world.pause(count - 1);
            world.run(stall);
            world.resume(count - 1);
            world.run(10);
        }
        prop_assert!(world.proposed.is_empty(), "{:#?}", world.lines);
    }

    /// Connections come back one after another when a switch has restarted.
    #[test]
    fn the_time_without_any_network_is_held_against_no_node(seed in any::<u64>()) {
        let mut world = settled(3, seed);
        world.raft.stale_leaders = true;
        world.network.loss_everywhere = 100;
        run_with_stalls(&mut world, Stalling::All, 30_000);
        world.network.heal();
        world.network.cut(0, 2);
        world.network.cut(1, 2);
        run_with_stalls(&mut world, Stalling::All, 4_000);
        world.network.heal();
        run_with_stalls(&mut world, Stalling::All, 15_000);
        prop_assert!(world.proposed.is_empty(), "{:#?}", world.lines);
    }
}

/// The case of many hosts on a few cores. No survivor ever counts as running well.
#[test]
fn a_dead_leader_is_declared_down_although_every_timer_is_late() {
    let mut world = settled(40, 1);
    world.nodes.iter_mut().for_each(|node| node.late = 300);
    world.run(3_000);
    world.kill(0, true);
    world.run(BOUND);
    assert_eq!(changes(&world), [(0, false)], "{:#?}", world.lines);
}
