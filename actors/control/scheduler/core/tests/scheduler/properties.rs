//! Property tests: decisions are deterministic, placements pass the filters, nothing moves
//! needlessly, `max_unavailable` is kept, and every history converges.

use crate::world::{self, World, shop, specs};
use jaco_kit_core::{Core, Now};
use jaco_model::command::{Command, RestartTarget, Step};
use jaco_model::entity::{
    ClusterMeta, Desired, Instance, InstanceState, Node, NodeStatus, RolloutState,
};
use jaco_model::{ReplicaId, ServiceName, level};
use jaco_scheduler::{Dirty, Effect, Input, Scheduler, Settings};
use jaco_state::State;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// One action of a random history.
#[derive(Clone, Debug)]
enum Action {
    Apply(String),
    Scale(u32),
    Restart,
    Stop,
    Start,
    Cordon(u8, bool),
    Fail(u8),
    End(u8),
    Ready(u8),
    SimulateNodes,
    Pass,
    Wait(u64),
    NewLeader,
    Down(u8, bool),
    Remove(u8),
}

fn any_action() -> impl Strategy<Value = Action> {
    let order = prop_oneof![Just(""), Just(" order=stop-first"), Just(" order=start-first")];
    let place = prop_oneof![
        Just(""),
        Just(" pack"),
        Just(" max_per_node=1"),
        Just(" label=disk:ssd"),
        Just(" port=80"),
        Just(" memory=1500"),
        Just(" volume=data"),
    ];
    let apply = (0..5_u32, 0..3_u32, 0..3_u32, order, place).prop_map(
        |(replicas, image, parallelism, order, place)| {
            format!("web replicas={replicas} image={image} parallelism={parallelism}{order}{place}")
        },
    );
    prop_oneof![
        2 => apply.prop_map(Action::Apply),
        1 => (0..6_u32).prop_map(Action::Scale),
        1 => Just(Action::Restart),
        1 => Just(Action::Stop),
        1 => Just(Action::Start),
        1 => (0..3_u8, any::<bool>()).prop_map(|(node, on)| Action::Cordon(node, on)),
        2 => any::<u8>().prop_map(Action::Fail),
        1 => any::<u8>().prop_map(Action::End),
        4 => any::<u8>().prop_map(Action::Ready),
        3 => Just(Action::SimulateNodes),
        8 => Just(Action::Pass),
        2 => (1..10_u64).prop_map(Action::Wait),
        1 => Just(Action::NewLeader),
        1 => (0..3_u8, any::<bool>()).prop_map(|(node, on)| Action::Down(node, on)),
        1 => (1..3_u8).prop_map(Action::Remove),
    ]
}

fn start() -> World {
    let mut world = World::new(3);
    world.change_node("a", |node| {
        node.labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    world
}

fn perform(world: &mut World, action: &Action) {
    match action {
        Action::Apply(words) => {
            let mut spec = specs::deployment("shop");
            specs::add(&mut spec, words);
            let _may_be_rejected = world.apply(spec);
        }
        Action::Scale(replicas) => {
            let services = [(ServiceName::new("web"), *replicas)].into();
            let _unknown_yet = world.send(Command::Scale { deployment: shop(), services });
        }
        Action::Restart => {
            let target = RestartTarget::Deployment { deployment: shop() };
            let _unknown_yet = world.send(Command::Restart { target, in_place: false });
        }
        Action::Stop => {
            let services = BTreeSet::new();
            let _unknown_yet = world.send(Command::Stop { deployment: shop(), services });
        }
        Action::Start => {
            let services = BTreeSet::new();
            let _unknown_yet = world.send(Command::Start { deployment: shop(), services });
        }
        Action::Cordon(node, on) => {
            change(world, *node, |node| node.schedulable = !on);
        }
        Action::Down(node, down) => {
            if let Some(name) = name_of(world, *node) {
                world.set_alive(&name, !*down);
            }
        }
        Action::Remove(node) => {
            if let Some(name) = name_of(world, *node) {
                world.remove_node(&name);
            }
        }
        Action::Fail(which) => {
            let fault = world::fault("container_exited", None);
            report(world, *which, InstanceState::Pending, Some(fault), 1);
        }
        Action::End(which) => report(world, *which, InstanceState::Stopped, None, 0),
        Action::Ready(which) => report(world, *which, InstanceState::Running, None, 0),
        Action::SimulateNodes => {
            world.simulate_nodes();
        }
        Action::Pass => checked_pass(world),
        Action::Wait(seconds) => world.advance(Duration::from_secs(*seconds)),
        Action::NewLeader => {
            world.scheduler = Scheduler::new(Settings::default(), 2);
            let effects = world.scheduler.step(world.clock(), Input::Leadership(true));
            assert!(effects.is_empty());
        }
    }
}

/// Returns the name of node `a`, `b` or `c`, unless it was removed.
fn name_of(world: &World, node: u8) -> Option<String> {
    let name = char::from(b'a' + node).to_string();
    let is_member = world.state.nodes.values().any(|node| node.name.as_str() == name);
    if is_member { Some(name) } else { None }
}

fn change(world: &mut World, node: u8, change: impl FnOnce(&mut Node)) {
    if let Some(name) = name_of(world, node) {
        world.change_node(&name, change);
    }
}

fn report(
    world: &mut World,
    which: u8,
    state: InstanceState,
    fault: Option<jaco_model::Fault>,
    restarts: u32,
) {
    let ids: Vec<_> = world.state.instances.keys().cloned().collect();
    if !ids.is_empty() {
        let id = &ids[usize::from(which) % ids.len()];
        if world.state.instances[id].status.state.may_become(state) {
            world.report(id, state, fault, restarts);
        }
    }
}

/// Runs a pass and checks its steps against the invariants.
fn checked_pass(world: &mut World) {
    let before = world.state.clone();
    let commands = world.pass();
    let steps: Vec<&Step> = commands
        .iter()
        .flat_map(|command| match command {
            Command::Schedule { steps, .. } => steps.as_slice(),
            _ => &[],
        })
        .collect();
    check_filters(world, &steps);
    check_floor(&before, &world.state, &steps);
}

fn check_filters(world: &World, steps: &[&Step]) {
    for step in steps {
        let Step::Place { replica, generation, node, .. } = step else { continue };
        let id = jaco_model::name::instance_id(replica, *generation);
        let instance = world.state.instances.get(&id).expect("a placement is never dropped");
        let node = &world.state.nodes[node];
        let spec = world.state.spec_of(instance).unwrap();
        assert!(node.schedulable, "{id} was placed on a cordoned node");
        if !spec.placement.constraints.is_empty() {
            assert_eq!(node.name.as_str(), "a", "{id} breaks its constraint");
        }
        let there: Vec<&Arc<Instance>> = world.state.instances_on(&node.id).collect();
        if let Some(limit) = spec.placement.max_per_node {
            let active = there.iter().filter(|instance| instance.desired == Desired::Run);
            let slots: BTreeSet<&ReplicaId> = active.map(|instance| &instance.id.replica).collect();
            assert!(slots.len() <= limit as usize, "too many on {}", node.name);
        }
        // A stop-first successor and the instance it waits for never run together.
        let runs_with_it = |other: &&&Arc<Instance>| {
            if other.id.replica == *replica {
                other.id == id || !world.awaits_predecessor(instance)
            } else {
                !world.awaits_predecessor(other)
            }
        };
        let specs = there
            .iter()
            .filter(runs_with_it)
            .map(|instance| world.state.spec_of(instance).unwrap());
        let memory: u64 = specs.clone().map(|spec| spec.container.resources.reserved_memory).sum();
        let new = spec.container.resources.reserved_memory;
        assert!(new == 0 || memory <= node.facts.capacity.memory, "{} is overfull", node.name);
        let n_ports: usize = specs.map(|spec| spec.ports.len()).sum();
        assert!(spec.ports.is_empty() || n_ports == 1, "a port is taken twice on {}", node.name);
    }
}

/// Checks that the steps do not stop more ready replicas than the policy allows.
fn check_floor(before: &State, after: &State, steps: &[&Step]) {
    let Some(record) = after.current(&shop()) else { return };
    let deployment = &after.deployments[&shop()];
    let name = ServiceName::new("web");
    let spec = &record.spec.services[&name];
    if deployment.stopped.contains(&name) {
        return;
    }
    let wanted = after.wanted_replicas(deployment, spec).unwrap() as usize;
    let ready = |state: &State| {
        let instances = state.instances.values();
        let ready = instances.filter(|instance| {
            instance.desired == Desired::Run && instance.status.state.is_ready()
        });
        // The last report of a down node is stale.
        let is_up =
            |instance: &&Arc<Instance>| state.nodes[&instance.node].status != NodeStatus::Down;
        ready
            .filter(is_up)
            .map(|instance| instance.id.replica.clone())
            .collect::<BTreeSet<_>>()
            .len()
    };
    let had = ready(before);
    let has = ready(after);
    let retires = steps.iter().any(|step| matches!(step, Step::Retire { .. }));
    // The rollback policy and the fallback to stop-first may stop one more replica.
    let policies = [&spec.update, &spec.rollback];
    let allowed =
        policies.iter().map(|policy| policy.max_unavailable.max(1) as usize).max().unwrap();
    let allowed = if spec.update.parallelism == 0 { wanted } else { allowed };
    assert!(
        !retires || has >= had.min(wanted.saturating_sub(allowed)),
        "from {had} to {has} ready of {wanted}"
    );
}

#[test]
fn the_feature_level_rises_a_day_after_the_last_node_is_upgraded() {
    const HOUR: Duration = Duration::from_hours(1);
    let mut world = World::new(2);
    let cluster = world.state.cluster.as_deref().unwrap().clone();
    world.state.cluster = Some(Arc::new(ClusterMeta { feature_level: level::FLOOR, ..cluster }));
    for name in ["a", "b"] {
        world.change_node(name, |node| node.facts.version = level::first_version(level::FLOOR));
    }
    let mut upgraded_at = world.clock().mono;
    for (name, hours) in [("a", 30), ("b", 23)] {
        let node = world.node_id(name);
        let mut facts = Box::new(world.state.nodes[&node].facts.clone());
        facts.version = "v9.9.9".to_owned();
        let status = NodeStatus::Ready;
        upgraded_at = world.clock().mono;
        world.send(Command::ReportNode { node, status, facts }).unwrap();
        world.pass();
        world.advance(HOUR * hours);
        assert_eq!(world.pass(), Vec::new(), "after {name}");
    }
    assert_eq!(world.scheduler.deadline(), Some(upgraded_at.plus(HOUR * 24)));
    world.advance(HOUR);
    let effects = world.scheduler.wake(world.clock());
    assert_eq!(world.run(effects), [Command::raise_level(level::NEWEST)]);
    assert_eq!(world.state.feature_level(), level::NEWEST);
    assert_eq!(world.pass(), Vec::new());
}

/// Returns the effects of a new scheduler's first pass over `state`.
fn decide(state: &State) -> Vec<Effect> {
    let mut scheduler = Scheduler::new(Settings::default(), 3);
    let mut effects = scheduler.step(Now::default(), Input::Leadership(true));
    let state = Arc::new(state.clone());
    effects
        .extend(scheduler.step(Now::default(), Input::StateChanged { state, dirty: Dirty::All }));
    assert!(effects.is_empty());
    let due = scheduler.deadline().unwrap();
    scheduler.wake(Now { mono: due, ..Now::default() })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_history_converges(history in proptest::collection::vec(any_action(), 1..40)) {
        let mut world = start();
        for action in &history {
            perform(&mut world, action);
        }
        for node in 0..3 {
            change(&mut world, node, |node| {
                node.schedulable = true;
                node.status = NodeStatus::Ready;
            });
        }
        world.converge();
        // Another pass changes nothing, on this scheduler or on a new one.
        prop_assert_eq!(world.pass(), Vec::new());
        let again = decide(&world.state);
        prop_assert!(again.is_empty(), "{again:?}");
        check_converged(&world);
    }

    #[test]
    fn equal_states_give_equal_commands(history in proptest::collection::vec(any_action(), 1..30)) {
        let mut world = start();
        for action in &history {
            perform(&mut world, action);
        }
        let one = decide(&world.state);
        let mut nodes: Vec<_> = world.state.nodes.values().cloned().collect();
        nodes.reverse();
        world.state.nodes = nodes.into_iter().map(|node| (node.id.clone(), node)).collect();
        prop_assert_eq!(one, decide(&world.state));
    }

    #[test]
    fn scaling_moves_nothing_else(from in 0..8_u32, to in 0..8_u32, nodes in 1..6_usize) {
        let mut world = World::new(nodes);
        let mut spec = specs::deployment("shop");
        specs::add(&mut spec, &format!("web replicas={from}"));
        world.apply(spec).unwrap();
        world.converge();
        let before: BTreeSet<String> = world.placed().into_iter().collect();
        let services = [(ServiceName::new("web"), to)].into();
        world.send(Command::Scale { deployment: shop(), services }).unwrap();
        world.converge();
        let after: BTreeSet<String> = world.placed().into_iter().collect();
        prop_assert_eq!(before.intersection(&after).count(), from.min(to) as usize);
        prop_assert_eq!(after.len(), to as usize);
    }
}

#[test]
fn a_new_leader_keeps_the_reasons_of_a_blocked_rollout() {
    let mut world = start();
    let apply = Action::Apply("web replicas=4 port=80".to_owned());
    for action in [apply, Action::Pass, Action::Restart] {
        perform(&mut world, &action);
    }
    world.converge();
    assert!(world.state.replicas.values().filter(|replica| replica.waiting.is_some()).count() > 1);
    let again = decide(&world.state);
    assert!(again.is_empty(), "{again:?}");
}

/// Checks that every slot has one up-to-date instance, a waiting reason or a paused rollout.
/// The slots of a stopped service have no instance.
fn check_converged(world: &World) {
    let state = &world.state;
    let Some(record) = state.current(&shop()) else { return };
    let deployment = &state.deployments[&shop()];
    for spec in record.spec.services.values() {
        let key = (shop(), spec.name.clone());
        let wanted = state.wanted_replicas(deployment, spec).unwrap() as usize;
        let slots: Vec<_> = state.replicas_of(&key).collect();
        assert_eq!(slots.len(), wanted, "slots of {}", spec.name);
        if deployment.stopped.contains(&spec.name) {
            assert_eq!(state.instances_of_service(&key).count(), 0, "{} runs", spec.name);
            continue;
        }
        let rollout = state.rollouts.get(&key).expect("a rollout was begun");
        assert_eq!(rollout.to, record.number);
        for slot in slots {
            let active: Vec<_> = state
                .instances_of(&slot.id)
                .filter(|instance| instance.desired == Desired::Run)
                .collect();
            assert!(active.len() <= 1, "{} has two instances at rest", slot.id);
            let fits =
                active.iter().any(|instance| jaco_state::is_up_to_date(state, slot, instance));
            let excused = slot.waiting.is_some() || rollout.state == RolloutState::Paused;
            assert!(fits || excused, "{} is outdated and has no waiting reason", slot.id);
        }
    }
}

#[test]
fn an_idle_cluster_neither_wakes_nor_writes() {
    let mut world = World::new(3);
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, "web replicas=3");
    world.apply(spec).unwrap();
    world.converge();
    assert_eq!(world.scheduler.deadline(), None);
    assert_eq!(world.pass(), Vec::new());
    assert_eq!(world.scheduler.deadline(), None);
}

#[test]
fn a_follower_proposes_nothing_and_a_rejected_proposal_is_retried() {
    let mut world = World::new(1);
    let mut spec = specs::deployment("shop");
    specs::add(&mut spec, "web");
    world.apply(spec).unwrap();
    let mut scheduler = Scheduler::new(Settings::default(), 4);
    let state = Arc::new(world.state.clone());
    scheduler.step(Now::default(), Input::StateChanged { state, dirty: Dirty::All });
    assert_eq!(scheduler.deadline(), None);

    scheduler.step(Now::default(), Input::Leadership(true));
    let due = scheduler.deadline().unwrap();
    let effects = scheduler.wake(Now { mono: due, ..Now::default() });
    let [Effect::Propose { op, command }] = effects.as_slice() else { panic!("{effects:?}") };
    assert_eq!(scheduler.deadline(), None, "nothing runs while a proposal is under way");

    let rejected = Err(world::fault("no_leader", None));
    let now = Now { mono: due, ..Now::default() };
    assert!(scheduler.step(now, Input::Proposed { op: *op, result: rejected }).is_empty());
    let again = scheduler.deadline().unwrap();
    assert!(again > due);
    let effects = scheduler.wake(Now { mono: again, ..Now::default() });
    let [Effect::Propose { command: second, .. }] = effects.as_slice() else { panic!() };
    assert_eq!(command, second);
}
