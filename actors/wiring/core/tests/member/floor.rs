//! The wait of a cluster below the floor, and its raise.

use crate::states::{set_up, state_at, version_report};
use crate::{FIRST, RAFT_ID, World, node_id, start};
use jaco_kit_core::Now;
use jaco_liveness_core::Heartbeat;
use jaco_model::command::{Command, JoinNode};
use jaco_model::entity::{ClusterCaPem, Leaving, Node};
use jaco_model::level::{self, FLOOR};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_raft_core::{Effect, Role, Status};
use jaco_state::State;
use jaco_wiring::{Delivery, EffectRouter, Io, LocalMember, RouterInit, Step};

const OTHER_RAFT_ID: u64 = 2;

/// Returns a cluster of that level with a second member, `beta`. Both have run `version`.
fn pair(feature_level: u32, version: &str) -> State {
    let mut state = state_at(feature_level);
    let secret_hash = "5".repeat(64);
    let node = Node::new("n2".into(), "beta".into(), OTHER_RAFT_ID);
    for command in [
        Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at: WallMs(u64::MAX) },
        Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest: String::new(), node })),
        version_report("n1", version),
        version_report("n2", version),
    ] {
        set_up(&mut state, command);
    }
    state
}

/// Publishes the first state, as a daemon does at its start, and lets the node elect itself.
fn boot(world: &mut World) {
    let steps = world.router.publish_all();
    world.steps.extend(steps);
    world.run(50);
}

/// Returns the leader of a cluster of 0.8.0 that is upgraded, while `beta` is not.
fn waiting_leader() -> World {
    let mut world = World::of(pair(8, "v0.8.0"));
    boot(&mut world);
    let suspects = jaco_liveness_core::Effect::Suspects(["n2".into()].into());
    world.router.from_liveness(world.now(), suspects);
    world.submit(1, 11, version_report("n1", &level::first_version(level::NEWEST)));
    world
}

fn last_refusal(world: &World) -> &Fault {
    world.replies.last().expect("a reply").1.as_ref().expect_err("a refusal")
}

#[test]
fn a_node_alone_is_raised_to_the_floor_and_no_further() {
    for stored in [1, 5, 6, 7, 8] {
        let mut world = World::of(state_at(stored));
        boot(&mut world);
        assert_eq!(world.floor_wait.as_ref().map(|wait| wait.level), Some(stored));
        // The runtime reports the version, even without an engine.
        world.run(60_000);
        assert_eq!(world.router.state().feature_level(), FLOOR, "level {stored}");
        assert_eq!(world.floor_wait, None);
    }
}

#[test]
fn the_wait_names_the_old_member_and_writes_nothing_else() {
    let mut world = waiting_leader();
    let index = world.router.state().applied_index;
    let wait = world.floor_wait.clone().unwrap();
    assert_eq!((wait.level, wait.fault.code), (8, ErrorCode::VersionSkew));
    assert!(wait.fault.message.contains("beta runs v0.8.0"), "{}", wait.fault);
    let down =
        Command::SetLiveness { node: "n2".into(), up: false, epoch: 1, evidence: Vec::new() };
    let drain = Command::RemoveNode { node: "n2".into(), leaving: Leaving::Drain };
    for command in [crate::unknown_delete(), down, drain] {
        world.submit(2, 12, command);
        assert_eq!(*last_refusal(&world), wait.fault);
    }
    assert_eq!(world.router.state().applied_index, index);
}

#[test]
fn during_the_wait_only_the_cores_of_the_node_get_a_state_and_that_is_at_the_floor() {
    let mut world = waiting_leader();
    let mut levels = Vec::new();
    for step in world.router.publish_all() {
        let Step::Deliver(delivery) = step else { continue };
        match *delivery {
            Delivery::Runtime(jaco_runtime_core::Input::StateChanged(state))
            | Delivery::Netmesh(jaco_netmesh_core::Input::StateChanged(state))
            | Delivery::Firewall(jaco_firewall_core::Input::StateChanged(state))
            | Delivery::Dns(jaco_dns_core::Input::StateChanged(state))
            | Delivery::Ingress(jaco_ingress_core::Input::StateChanged(state)) => {
                levels.push(state.feature_level());
            }
            Delivery::Scheduler(_) | Delivery::Notify(_) | Delivery::Follow(_) => {
                panic!("a core of the leader has an input")
            }
            _ => {}
        }
    }
    assert_eq!(levels, [FLOOR; 5]);
    assert_eq!(world.published.feature_level(), FLOOR);
    assert_eq!(world.router.state().feature_level(), 8);
}

#[test]
fn neither_time_nor_a_user_raises_the_level_past_an_absent_old_member() {
    let mut world = waiting_leader();
    world.run(10_000);
    world.submit(2, 12, Command::raise_level(FLOOR));
    assert_eq!(last_refusal(&world).code, ErrorCode::VersionSkew);
    assert_eq!(world.router.state().feature_level(), 8);
}

#[test]
fn an_absent_member_that_has_run_the_last_release_holds_up_no_raise() {
    let mut world = World::of(pair(8, "v0.9.0"));
    let suspects = jaco_liveness_core::Effect::Suspects(["n2".into()].into());
    world.router.from_liveness(world.now(), suspects);
    boot(&mut world);
    world.run(1_000);
    assert_eq!((world.router.state().feature_level(), world.floor_wait), (FLOOR, None));
}

#[test]
fn the_upgrade_of_the_last_member_ends_the_wait() {
    let mut world = waiting_leader();
    world.submit(2, 12, version_report("n2", "v0.9.0"));
    world.run(50);
    assert_eq!((world.router.state().feature_level(), world.floor_wait), (FLOOR, None));
}

#[test]
fn the_removal_of_the_last_old_member_ends_the_wait() {
    let mut world = waiting_leader();
    world.submit(2, 12, Command::RemoveNode { node: "n2".into(), leaving: Leaving::Force });
    world.run(10_000);
    world.confirm_removals();
    assert_eq!((world.router.state().feature_level(), world.floor_wait), (FLOOR, None));
}

#[test]
fn a_follower_asks_a_leader_of_the_last_release_for_the_raise() {
    let me = LocalMember { node: node_id(), raft_id: RAFT_ID };
    let follower = RouterInit { is_only_voter: false, ..start(pair(8, "v0.9.0"), FIRST.index) };
    let now = Now::default();
    let mut router = EffectRouter::new(now, me, follower);
    let status = Status { role: Role::Follower, leader: Some(OTHER_RAFT_ID), term: FIRST.term };
    for step in router.from_raft(now, Effect::RoleChanged(status)) {
        if let Step::Io(Io::RequestReadIndex { op, .. }) = step {
            router.read_index_received(now, op, Ok(FIRST.index));
        }
    }
    assert_eq!(router.deadline(), Some(now.mono));
    let steps = router.wake(now);
    let [Step::Io(Io::Forward { data, .. })] = &steps[..] else { panic!("{steps:?}") };
    let raise = jaco_wiring::decode(data).unwrap();
    assert_eq!((raise.identity.as_str(), raise.command), ("local", Command::raise_level(FLOOR)));
}

#[test]
fn the_day_until_the_next_level_counts_from_this_upgrade() {
    let mut state = state_at(8);
    set_up(&mut state, version_report("n1", "v0.9.0"));
    let before = state.level_rises_at().unwrap();
    let mut world = World::of(state);
    let report = version_report("n1", &level::first_version(level::NEWEST));
    world.submit(1, 11, report.clone());
    assert!(last_refusal(&world).message.contains("waits for its upgrade"));
    world.run(50);
    world.submit(2, 12, report);
    let state = world.router.state();
    assert_eq!(state.feature_level(), FLOOR);
    assert!(state.level_rises_at().unwrap() > before);
}

#[test]
fn the_raise_lists_the_key_of_every_member_or_is_not_written() {
    let mut state = pair(5, "v0.9.0");
    let trust = ClusterCaPem { certificate: String::new(), key: String::new() };
    set_up(&mut state, Command::EstablishTrust(trust));
    let mut world = World::of(state);
    let heartbeat =
        |world: &World| world.router.complete_heartbeat(world.now(), Heartbeat::default());
    let own_key = "a".repeat(64);
    world.router.set_key(own_key.clone());
    assert_eq!(heartbeat(&world).key.as_ref(), Some(&own_key));

    boot(&mut world);
    world.run(2_000);
    assert_eq!(world.router.state().feature_level(), 5);
    let waiting = world.floor_wait.clone().unwrap().fault;
    assert!(waiting.message.ends_with("needs beta"), "{waiting}");
    let index = world.router.state().applied_index;
    world.submit(1, 11, Command::raise_level(FLOOR));
    let fault = last_refusal(&world);
    assert_eq!((fault.code, fault.detail("host")), (ErrorCode::NodeUnreachable, Some("beta")));
    assert_eq!(world.router.state().applied_index, index);

    let other = NodeId::from("n2");
    let other_key = "b".repeat(64);
    let announcement = Heartbeat { key: Some(other_key.clone()), ..Heartbeat::default() };
    world.router.heartbeat_received(world.now(), &other, &announcement);
    world.run(1_000);
    let state = world.router.state();
    assert_eq!(state.feature_level(), FLOOR);
    assert_eq!(
        [&node_id(), &other].map(|id| state.nodes[id].key.clone()),
        [Some(own_key), Some(other_key)]
    );
    assert_eq!(heartbeat(&world).key, None);
}
