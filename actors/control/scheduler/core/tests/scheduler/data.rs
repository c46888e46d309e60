//! Property test of backups, restores, moves and standbys among applies, stops, deletions, drains
//! and lost nodes.

use crate::world::{World, data, moves, shop, specs, standbys};
use jaco_fixtures::data::group_key;
use jaco_model::command::{Command, DataStep, NodeAction, Step};
use jaco_model::entity::{DataPhase, Desired, NodeStatus, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{NodeId, ReplicaId};
use jaco_queries::may_refresh;
use jaco_state::State;
use proptest::prelude::*;
use std::time::Duration;

const HOSTS: [&str; 3] = ["a", "b", "c"];

/// The services of a revision, which `;` separates.
const REVISIONS: [&str; 9] = [
    "db volume=data backup=offsite",
    "db volume=data backup=offsite image=2; web volume=data after=db",
    "db volume=data volume=logs backup=offsite singleton",
    "db replicas=2 volume=data per_replica backup=offsite",
    "db volume=data backup=offsite; migrate job volume=data after=db",
    "store volume=data",
    "db volume=data backup=offsite standby=auto",
    "db volume=data volume=logs standby=manual@b",
    "store volume=data standby=manual",
];

/// The invariants that the harness breaks, because it writes nodes directly.
const BYPASSED: [u8; 2] = [6, 14];

#[derive(Clone, Debug)]
enum Action {
    Apply(usize),
    /// A command of [`data::run`].
    Data(&'static str),
    /// A command of [`standbys::run`].
    Standby(&'static str),
    Restore(usize),
    FirstRestore(usize),
    Overwrite(usize),
    /// The position of a set among the retired ones.
    Promote(usize),
    Move(usize),
    /// A drain of the group's node, with its data to this one.
    Drain(usize),
    Uncordon(usize),
    Fail,
    Stop,
    Start,
    Down(usize, bool),
    Remove(usize),
    SimulateNodes,
    Pass,
    Wait(u64),
}

fn any_action() -> impl Strategy<Value = Action> {
    prop_oneof![
        2 => (0..REVISIONS.len()).prop_map(Action::Apply),
        2 => prop::sample::select(vec!["backup db", "cancel db", "delete"]).prop_map(Action::Data),
        8 => Just(Action::Data("work")),
        4 => prop::sample::select(vec!["promote db", "leases", "stale db", "diverged db", "gone db"])
            .prop_map(Action::Standby),
        5 => (0..3_usize).prop_map(Action::Restore),
        1 => (0..3_usize).prop_map(Action::FirstRestore),
        1 => (0..3_usize).prop_map(Action::Overwrite),
        5 => (0..3_usize).prop_map(Action::Promote),
        6 => (0..3_usize).prop_map(Action::Move),
        2 => (0..3_usize).prop_map(Action::Drain),
        2 => (0..3_usize).prop_map(Action::Uncordon),
        1 => Just(Action::Fail),
        1 => prop_oneof![Just(Action::Stop), Just(Action::Start)],
        3 => (0..3_usize, any::<bool>()).prop_map(|(node, down)| Action::Down(node, down)),
        1 => (1..3_usize).prop_map(Action::Remove),
        8 => Just(Action::SimulateNodes),
        14 => Just(Action::Pass),
        2 => prop::sample::select(vec![40, 400, 90_000]).prop_map(Action::Wait),
    ]
}

/// Returns the steps of a move, and the troubles after which its service must run again.
fn any_trouble_of_a_move() -> impl Strategy<Value = Action> {
    prop_oneof![
        8 => Just(Action::Data("work")),
        6 => Just(Action::SimulateNodes),
        14 => Just(Action::Pass),
        1 => prop_oneof![Just(Action::Data("cancel db")), Just(Action::Fail)],
        2 => (0..3_usize, any::<bool>()).prop_map(|(node, down)| Action::Down(node, down)),
        1 => prop::sample::select(vec![40, 700]).prop_map(Action::Wait),
    ]
}

fn revision(index: usize) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    for service in REVISIONS[index].split("; ") {
        specs::add(&mut spec, service);
    }
    spec
}

/// Performs an action. Many are refused, which must change nothing either.
fn perform(world: &mut World, action: &Action) {
    let is_member =
        |node: usize| world.state.nodes.values().any(|member| member.name.as_str() == HOSTS[node]);
    let is_open =
        world.state.open_operations().any(|operation| operation.group.to_string() == "shop/db");
    let has_standby =
        world.state.placed_standbys().any(|(standby, _)| standby.group.to_string() == "shop/db");
    let run = |world: &mut World, text: &str| drop(data::run(world, &revision(0), text));
    match *action {
        Action::Apply(index) => drop(world.apply(revision(index))),
        Action::Data(text) => run(world, text),
        Action::Standby(text) if has_standby => drop(standbys::run(world, &revision(0), text)),
        Action::Restore(node) if is_member(node) => {
            run(world, &format!("restore db {} data", HOSTS[node]))
        }
        Action::FirstRestore(node) if is_member(node) => {
            run(world, &format!("apply db {} data", HOSTS[node]))
        }
        Action::Overwrite(node) if is_member(node) => {
            run(world, &format!("restore db {} data data=overwrite", HOSTS[node]))
        }
        Action::Promote(position) => {
            if let Some(arguments) = retired_set(&world.state, position) {
                run(world, &format!("promote db {arguments}"));
            }
        }
        Action::Move(node) if is_member(node) => {
            moves::run(world, &revision(0), &format!("db to {}", HOSTS[node]));
        }
        Action::Drain(node) if is_member(node) => {
            if let Some(source) = host_with_data(&world.state) {
                moves::run(world, &revision(0), &format!("drain {source} db:{}", HOSTS[node]));
            }
        }
        Action::Uncordon(node) if is_member(node) => {
            let node = world.node_id(HOSTS[node]);
            drop(world.send(Command::ManageNode { node, action: NodeAction::Uncordon }));
        }
        Action::Fail if is_open => run(world, "fail db"),
        Action::Stop => drop(world.send(Command::Stop { deployment: shop(), services: [].into() })),
        Action::Start => {
            drop(world.send(Command::Start { deployment: shop(), services: [].into() }))
        }
        Action::Down(node, down) if is_member(node) => world.set_alive(HOSTS[node], !down),
        Action::Remove(node) if is_member(node) => world.remove_node(HOSTS[node]),
        Action::SimulateNodes => drop(world.simulate_nodes()),
        Action::Pass => checked_pass(world),
        Action::Wait(seconds) => world.advance(Duration::from_secs(seconds)),
        _ => {}
    }
    assert_eq!(
        world.state.check().err().filter(|violation| !BYPASSED.contains(&violation.number)),
        None
    );
}

/// Returns the member that has the data of `shop/db`.
fn host_with_data(state: &State) -> Option<String> {
    let node = state.group(&group_key("shop", "db", 0))?.node?;
    Some(state.nodes.get(&node)?.name.to_string())
}

/// Returns the number and the host of a set of retired copies on a member.
fn retired_set(state: &State, position: usize) -> Option<String> {
    let sets = state.retired_sets(&state.group(&group_key("shop", "db", 0))?);
    let set = sets.get(position).or(sets.first())?;
    Some(format!("{} {}", set.number(), state.nodes.get(set.node)?.name))
}

fn checked_pass(world: &mut World) {
    let before = world.state.clone();
    for command in world.pass() {
        let Command::Schedule { steps, .. } = command else { continue };
        for step in steps {
            match step {
                Step::Place { replica, node, .. } => {
                    assert_eq!(before.restore_locking_slot(&replica), None, "{replica} is locked");
                    check_not_on_retired_data(&before, &replica, &node);
                }
                Step::Data { change: DataStep::Switch { operation } } => {
                    check_stopped(&before, operation)
                }
                Step::Data { change: DataStep::Finish { operation } } => {
                    check_source_stopped(&before, operation)
                }
                _ => {}
            }
        }
    }
}

/// Checks that the last pass of a move begins only when nothing can write on its source.
fn check_source_stopped(state: &State, id: u64) {
    let operation = &state.data_operations[&id];
    let source = &operation.as_move().unwrap().source;
    assert_eq!(state.nodes[source].status, NodeStatus::Ready);
    for instance in state.group_instances(&state.group(&operation.group).unwrap()) {
        let may_write = instance.node == *source && !state.is_finished(instance);
        assert!(!may_write, "{} may still write", instance.id);
    }
}

/// Checks that the first instance after a switch is placed with the restored data.
fn check_not_on_retired_data(state: &State, id: &ReplicaId, node: &NodeId) {
    let Some(replica) = state.replicas.get(id) else { return };
    let name = state.current(&shop()).unwrap().spec.volumes["data"].name_for(&replica.slot);
    let restored = replica
        .restored_on
        .as_ref()
        .filter(|restored| state.primary_copy(&name, restored).is_some());
    assert!(restored.is_none_or(|restored| restored == node), "{id} has left its restored data");
}

fn check_stopped(state: &State, id: u64) {
    let operation = &state.data_operations[&id];
    assert_eq!(operation.phase, DataPhase::Stopping);
    for instance in state.group_instances(&state.group(&operation.group).unwrap()) {
        let is_lost =
            state.nodes.get(&instance.node).is_none_or(|node| node.status == NodeStatus::Down);
        assert!(is_lost || state.is_finished(instance), "{} may still write", instance.id);
    }
}

/// Brings all nodes back, and lets every operation end.
fn heal(world: &mut World) {
    let finish_work = |world: &mut World| {
        world.converge();
        while data::work(world, false) {
            world.converge();
        }
    };
    for node in 0..3 {
        perform(world, &Action::Down(node, false));
    }
    finish_work(world);
    // The jobs of these nodes never end, so a move waits for them up to its limit.
    if world.state.unswitched_moves().next().is_some() {
        world.advance(Duration::from_secs(601));
        finish_work(world);
    }
}

/// Checks a cluster that has come to rest.
fn check_settled(state: &State) {
    assert_eq!(state.open_operations().next(), None);
    for copy in state.volume_copies.values().filter(|copy| state.nodes.contains_key(&copy.key.node))
    {
        // A standby cannot be filled while its primary is lost.
        let mut places = state.placed_standbys();
        if places.any(|(standby, place)| {
            place.copies.contains(&copy.key)
                && !place.phase.is_whole()
                && !may_refresh(state, standby)
        }) {
            continue;
        }
        assert!(copy.is_marked && !matches!(copy.role, Role::Filling | Role::Removing), "{copy:?}");
        let key = (copy.key.name.clone(), copy.key.node.clone());
        if copy.role == Role::Primary {
            assert!(state.volumes.contains_key(&key), "{copy:?} belongs to no volume");
        }
    }
    let services =
        state.current(&shop()).into_iter().flat_map(|record| record.spec.services.keys());
    for replica in services.flat_map(|name| state.replicas_of(&(shop(), name.clone()))) {
        let runs = state.instances_of(&replica.id).any(|instance| instance.desired == Desired::Run);
        let is_stopped = state.is_stopped(&replica.deployment, &replica.service);
        let has_reason = replica.waiting.is_some() || state.interruption(replica).is_some();
        assert!(runs || is_stopped || has_reason, "{} stays off", replica.id);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_history_runs_a_service_on_replaced_data(
        first in 0..REVISIONS.len(),
        restored_on in prop::option::of(0..3_usize),
        history in prop::collection::vec(any_action(), 1..60),
    ) {
        let mut world = World::new(3);
        perform(&mut world, &Action::Data("target"));
        world.apply(revision(first)).unwrap();
        world.converge();
        if let Some(node) = restored_on {
            perform(&mut world, &Action::Restore(node));
            while data::work(&mut world, false) {
                world.converge();
            }
        }
        for action in &history {
            perform(&mut world, action);
        }
        heal(&mut world);
        check_settled(&world.state);
    }

    #[test]
    fn a_move_leaves_the_service_running_on_one_node_with_its_data(
        with_drain in any::<bool>(),
        history in prop::collection::vec(any_trouble_of_a_move(), 1..40),
    ) {
        let mut world = World::new(3);
        perform(&mut world, &Action::Data("target"));
        world.apply(revision(0)).unwrap();
        world.converge();
        let source = host_with_data(&world.state).unwrap();
        let other = HOSTS.iter().position(|host| *host != source).unwrap();
        perform(&mut world, &if with_drain { Action::Drain(other) } else { Action::Move(other) });
        for action in &history {
            perform(&mut world, action);
        }
        heal(&mut world);
        check_settled(&world.state);
        let mut moved = world.state.data_operations.values().filter(|own| own.as_move().is_some());
        let has_succeeded = moved.next().unwrap().phase == DataPhase::Succeeded;
        let expected = if has_succeeded { HOSTS[other] } else { source.as_str() };
        prop_assert_eq!(host_with_data(&world.state).unwrap(), expected);
        let placed = world.placed();
        let suffix = format!("@{expected}");
        prop_assert!(placed.len() == 1 && placed[0].ends_with(&suffix), "{:?}", placed);
    }
}
