//! Property tests with random faults: every operation is safe, and once the faults stop, the node
//! converges to the state and goes idle.

use crate::fixture::{self, DEPLOYMENT};
use crate::world::World;
use jaco_model::command::{Command, RestartTarget, Step};
use jaco_model::entity::{Desired, InstanceState, Replica};
use jaco_model::{DeploymentName, Generation, InstanceId, ReplicaId, name};
use jaco_runtime_core::{EngineEvent, Input};
use proptest::prelude::*;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

const SERVICES: [&str; 2] = ["web", "db"];
const WEB: &str = "web";
const VISITED: &str = "web published=80 calls=db drain=5";
const DB: &str = "db volume=data";
const SLOTS: u32 = 3;

/// SplitMix64 (Steele, Lea, Flood 2014).
#[derive(Clone)]
struct Rng(Rc<RefCell<u64>>);

impl Rng {
    fn below(&self, sides: u64) -> u64 {
        let mut seed = self.0.borrow_mut();
        *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = *seed;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % sides
    }

    fn instance(&self, world: &World) -> Option<InstanceId> {
        let all: Vec<_> = world.state.instances.keys().cloned().collect();
        let at = self.below(all.len().max(1) as u64) as usize;
        all.get(at).cloned()
    }
}

fn begin(rng: &Rng) -> World {
    begin_with_slots(rng, SLOTS)
}

fn begin_with_slots(rng: &Rng, n_slots: u32) -> World {
    let own = rng.clone();
    let mut world = World::new(Box::new(move || match own.below(10) {
        0 => 2_000 + own.below(4_000),
        1 | 2 => 100 + own.below(900),
        _ => 1 + own.below(30),
    }));
    world.write(fixture::apply(&[fixture::service(WEB), fixture::service(DB)]));
    let slots = (0..n_slots).flat_map(|index| SERVICES.map(|service| (service, index)));
    world.write(fixture::schedule(
        slots.map(|(service, index)| fixture::add(service, index)).collect(),
    ));
    world
}

/// A minimal scheduler that fills empty slots and retires random instances.
fn decide(world: &mut World, rng: &Rng) {
    let deployment = DeploymentName::from(DEPLOYMENT);
    let revision = world.state.deployments[&deployment].revision;
    let mut steps = Vec::new();
    for (id, replica) in world.state.replicas.clone() {
        let instances: Vec<_> = world.state.instances_of(&id).cloned().collect();
        let next = Generation(replica.generation.0 + 1);
        match instances.first() {
            None => steps.push(fixture::place(&id, next, revision)),
            Some(old) if old.desired == Desired::Run && rng.below(4) == 0 => {
                steps.push(Step::Retire { instance: old.id.clone() });
                if rng.below(2) == 0 {
                    steps.push(fixture::place(&id, next, revision));
                }
            }
            Some(_) => {}
        }
    }
    world.write(fixture::schedule(steps));
}

fn inject_fault(world: &mut World, rng: &Rng, web: &str, db: &str) {
    let victim = rng.instance(world);
    match rng.below(18) {
        0 | 1 => decide(world, rng),
        2 => {
            let web = fixture::service(&format!("{web} env={}", rng.below(5)));
            world.write(fixture::apply(&[web, fixture::service(db)]));
        }
        3 => world.engine_down(false),
        4 => {
            world.engine_down(true);
            if rng.below(2) == 0 {
                world.engine.end_all();
            }
        }
        5 | 6 => world.connect(),
        7 => world.restart_core(),
        8 => fail(world, rng),
        16 | 17 => world.deliver(Input::Mtu(1_280 + 20 * rng.below(3) as u16)),
        9 => {
            let stray =
                InstanceId { replica: ReplicaId::from("gone-web-0"), generation: Generation(1) };
            if world.engine.by_instance(&stray).is_none() {
                world.engine.add(&stray, "old", true);
            }
        }
        10 => {
            if let Some(id) = victim {
                world.engine.add(&id, "theirs", false);
            }
        }
        11 => {
            if let Some(container) = victim.and_then(|id| world.engine.by_instance(&id)) {
                world.engine.containers.remove(&container);
                if rng.below(2) == 0 {
                    world.emit_event(&container, EngineEvent::Destroyed);
                }
            }
        }
        _ => {
            if let Some(id) = victim {
                world.exit(&id, rng.below(3) as i64);
            }
        }
    }
}

fn fail(world: &mut World, rng: &Rng) {
    let ops = [
        "pull",
        "create",
        "start",
        "observe",
        "propose",
        "answer",
        "network",
        "drain",
        "late-remove",
        "recent-request",
        "slow-request",
        "silent-node",
    ];
    let op = ops[rng.below(ops.len() as u64) as usize];
    let times = rng.below(4) as u32;
    world.failing.insert(op.to_owned(), times);
}

fn heal(world: &mut World) {
    world.failing.clear();
    world.connect();
    let deployment = DeploymentName::from(DEPLOYMENT);
    let revision = world.state.deployments[&deployment].revision;
    // Two rounds, because retired instances have to leave their slots first.
    for _ in 0..2 {
        world.run(100_000);
        let slots = world.state.replicas.values();
        let empty = slots.filter(|slot| world.state.instances_of(&slot.id).next().is_none());
        let place = |slot: &Arc<Replica>| {
            fixture::place(&slot.id, Generation(slot.generation.0 + 1), revision)
        };
        world.write(fixture::schedule(empty.map(place).collect()));
    }
    world.run(800_000);
}

fn assert_matches(world: &World) {
    for instance in world.state.instances.values() {
        assert_eq!(instance.desired, Desired::Run, "{} is still there", instance.id);
        assert_eq!(instance.status.state, InstanceState::Running, "{:#?}", instance.status);
        let id = world.engine.by_instance(&instance.id).expect("a container");
        assert!(world.engine.containers[&id].facts.running, "{id} does not run");
        assert_eq!(instance.status.container_id.as_ref(), Some(&id));
        let spec = world.state.spec_of(instance).expect("a kept revision");
        let networks = spec.container.networks.len();
        assert_eq!(instance.status.addresses.len(), networks, "{:?}", instance.status);
    }
    let ours = world.engine.containers.values().filter(|container| container.ours).count();
    assert_eq!(ours, world.state.instances.len(), "orphans are left");
    let network = name::network_name(&DeploymentName::from(DEPLOYMENT), "_default");
    assert!(world.engine.networks.contains_key(&network));
    assert_eq!(world.state.volumes.len(), world.engine.volumes.len());
}

/// Asserts that the only effects are periodic observations and, from a restarted core, one list of
/// addresses.
fn assert_idle(world: &mut World) {
    let proposals = world.proposals;
    world.lines.clear();
    world.run(300_000);
    assert_eq!(world.proposals, proposals, "{:#?}", world.lines);
    let observations = world.lines.iter().filter(|line| line.ends_with("observe")).count();
    let addresses = world.lines.iter().filter(|line| line.contains("  seated ")).count();
    assert_eq!(observations + addresses, world.lines.len(), "{:#?}", world.lines);
    assert!(addresses <= 1, "{:#?}", world.lines);
    assert!(observations <= 11, "{observations} observations in five minutes");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn after_failed_checks_and_restarts_the_node_matches_the_state(seed in any::<u64>()) {
        let rng = Rng(Rc::new(RefCell::new(seed)));
        let mut world = begin(&rng);
        world.may_stop = true;
        let web = fixture::service("web probe post_start=warm pre_stop=bye grace=1 published=80 drain=2");
        world.write(fixture::apply(&[web, fixture::service("db volume=data shares=web")]));
        world.connect();
        for _ in 0..60 {
            match rng.below(6) {
                0 => world.probes_pass = !world.probes_pass,
                1 => {
                    let all: Vec<ReplicaId> = world.state.replicas.keys().cloned().collect();
                    let replica = all[rng.below(all.len() as u64) as usize].clone();
                    let target = RestartTarget::Replica { replica };
                    world.write(Command::Restart { target, in_place: true });
                }
                2 => _ = world.failing.insert("hook".to_owned(), 1),
                _ => inject_fault(&mut world, &rng, "web probe post_start=warm published=80 drain=2", "db shares=web"),
            }
            world.run(rng.below(8_000));
        }
        world.probes_pass = true;
        heal(&mut world);
        assert_matches(&world);
    }

    #[test]
    fn after_stops_of_the_last_replica_no_request_stays_held(seed in any::<u64>()) {
        let rng = Rng(Rc::new(RefCell::new(seed)));
        let mut world = begin_with_slots(&rng, 1);
        world.may_stop = true;
        world.write(fixture::apply(&[fixture::service(VISITED), fixture::service(DB)]));
        world.connect();
        for _ in 0..60 {
            match rng.below(6) {
                0 => {
                    let replica = ReplicaId::from(["shop-web-0", "shop-db-0"][rng.below(2) as usize]);
                    let target = RestartTarget::Replica { replica };
                    world.write(Command::Restart { target, in_place: true });
                }
                1 => {
                    let kind = ["recent-request", "slow-request", "silent-node"][rng.below(3) as usize];
                    world.failing.insert(kind.to_owned(), rng.below(200) as u32);
                }
                2 => decide(&mut world, &rng),
                _ => inject_fault(&mut world, &rng, VISITED, DB),
            }
            world.run(rng.below(8_000));
        }
        heal(&mut world);
        assert_matches(&world);
        assert_idle(&mut world);
    }

    #[test]
    fn after_any_faults_the_node_matches_the_state(seed in any::<u64>()) {
        let mut world = healed_after_faults(seed);
        assert_matches(&world);
        assert_idle(&mut world);

        // A restart of the daemon, or of an engine that spares containers, changes nothing.
        let before = world.engine.containers.len();
        world.restart_core();
        assert_idle(&mut world);
        world.engine_down(true);
        world.run(3_000);
        world.connect();
        assert_idle(&mut world);
        prop_assert_eq!(world.engine.containers.len(), before);
    }

    #[test]
    fn equal_inputs_give_equal_effects(seed in any::<u64>()) {
        prop_assert_eq!(twenty_faults(seed), twenty_faults(seed));
    }
}

#[test]
fn a_container_that_a_late_create_has_replaced_gives_way_to_it() {
    assert_matches(&healed_after_faults(1_956_781_831_555_112_117));
}

/// A world that has had sixty disturbances, and then time to recover.
fn healed_after_faults(seed: u64) -> World {
    let rng = Rng(Rc::new(RefCell::new(seed)));
    let mut world = begin(&rng);
    world.connect();
    for _ in 0..60 {
        inject_fault(&mut world, &rng, WEB, DB);
        world.run(rng.below(4_000));
    }
    heal(&mut world);
    world
}

/// The lines of a world after twenty disturbances.
fn twenty_faults(seed: u64) -> Vec<String> {
    let rng = Rng(Rc::new(RefCell::new(seed)));
    let mut world = begin(&rng);
    world.connect();
    for _ in 0..20 {
        inject_fault(&mut world, &rng, WEB, DB);
        world.run(rng.below(4_000));
    }
    world.lines
}

/// Regression test: this seed exposes an address that is allocated twice.
#[test]
fn no_address_is_given_out_twice() {
    assert!(!twenty_faults(15_358_567_221_787_796_708).is_empty());
}
