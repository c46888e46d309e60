//! Commands that need a newer feature level than the cluster has.

use crate::World;
use jaco_fixtures as fixtures;
use jaco_liveness_core::Heartbeat;
use jaco_model::command::{Command, JoinNode};
use jaco_model::entity::{ClusterCaPem, NodeStatus};
use jaco_model::spec::{DeploymentSpec, RouteOptions, RouteSpec, RouteTimeouts, TlsMode};
use jaco_model::{ErrorCode, NodeId, WallMs, level};

#[test]
fn nothing_is_written_that_an_older_member_would_not_understand() {
    let options = RouteOptions {
        timeouts: RouteTimeouts { min_rate: 1, ..RouteTimeouts::default() },
        ..RouteOptions::default()
    };
    let route = RouteSpec { options, ..fixtures::route("a.test", "", TlsMode::Off) };
    let spec = DeploymentSpec { routes: [route].into(), ..fixtures::deployment("shop", &[]) };
    let mut world = World::new();
    world.run(50);
    let index = world.router.state().applied_index;
    world.submit(1, 11, fixtures::apply(spec));
    let fault = world.replies[0].1.as_ref().unwrap_err();
    assert_eq!(fault.code, ErrorCode::VersionSkew);
    assert!(fault.message.contains("timeouts.min_rate"), "{fault}");
    assert_eq!(world.router.state().applied_index, index);
}

#[test]
fn a_guard_is_refused_while_a_member_could_ignore_it() {
    let mut route = fixtures::route("a.test", "", TlsMode::Off);
    route.options.forward_auth = Some(Box::new(fixtures::forward_auth("sso", "auth")));
    let spec = DeploymentSpec { routes: [route].into(), ..fixtures::deployment("shop", &[]) };
    let mut world = World::at_level(5);
    world.run(50);
    world.submit(1, 11, fixtures::apply(spec));
    let fault = world.replies[0].1.as_ref().unwrap_err();
    assert_eq!(fault.code, ErrorCode::VersionSkew);
    assert!(fault.message.contains("forward_auth"), "{fault}");
}

#[test]
fn the_raise_lists_the_key_of_every_member_or_is_not_written() {
    let mut world = World::at_level(5);
    world.run(50);
    let me = crate::node_id();
    let other = NodeId::from("n2");
    let mut node = fixtures::node("n2", "beta", 2);
    node.facts.version = level::first_version(level::MEMBER_KEYS);
    let secret_hash = "5".repeat(64);
    let facts = Box::new(node.facts.clone());
    let setup = [
        Command::EstablishTrust(ClusterCaPem { certificate: String::new(), key: String::new() }),
        Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at: WallMs(u64::MAX) },
        Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest: String::new(), node })),
        Command::ReportNode { node: me.clone(), status: NodeStatus::Ready, facts },
    ];
    for (call, command) in (1..).zip(setup) {
        world.submit(call, call.into(), command);
    }
    let heartbeat =
        |world: &World| world.router.complete_heartbeat(world.now(), Heartbeat::default());
    let announce = |world: &mut World, key: Option<String>| {
        let now = world.now();
        world.router.heartbeat_received(now, &other, &Heartbeat { key, ..Heartbeat::default() });
    };
    let own_key = "a".repeat(64);
    let other_key = "b".repeat(64);
    world.router.set_key(own_key.clone());
    assert_eq!(heartbeat(&world).key.as_ref(), Some(&own_key));

    // After a downgrade, the announced key may be outdated.
    announce(&mut world, Some(other_key.clone()));
    announce(&mut world, None);
    let index = world.router.state().applied_index;
    world.submit(8, 8, Command::raise_level(level::MEMBER_KEYS));
    let fault = world.replies.last().unwrap().1.as_ref().unwrap_err();
    assert_eq!((fault.code, fault.detail("host")), (ErrorCode::NodeUnreachable, Some("beta")));
    let state = world.router.state();
    assert_eq!((state.applied_index, state.feature_level()), (index, 5));

    announce(&mut world, Some(other_key.clone()));
    world.submit(9, 9, Command::raise_level(level::MEMBER_KEYS));
    let state = world.router.state();
    assert_eq!(state.feature_level(), level::MEMBER_KEYS);
    assert_eq!(
        [&me, &other].map(|id| state.nodes[id].key.clone()),
        [Some(own_key), Some(other_key)]
    );
    assert_eq!(heartbeat(&world).key, None);
}

#[test]
fn a_rekey_enters_the_log_only_at_its_level_and_after_the_removals_before_it() {
    for (level, lag, expected) in [
        (level::REKEY - 1, 0, Some(ErrorCode::VersionSkew)),
        (level::REKEY, 1, Some(ErrorCode::NoLeader)),
        (level::REKEY, 0, None),
    ] {
        let mut world = World::at_level(level);
        world.run(1_000);
        let index = world.router.state().applied_index;
        let mut command = fixtures::rekey("new", &[crate::node_id().as_str()]);
        if let Command::Rekey(new) = &mut command {
            new.based_on = index + lag;
        }
        world.submit(1, 101, command);
        let refusal = world.replies.last().unwrap().1.as_ref().err();
        assert_eq!(refusal.map(|fault| fault.code), expected);
        assert_eq!(world.router.state().applied_index == index, expected.is_some());
    }
}

#[test]
fn raft_takes_the_largest_entry_that_an_apply_allows() {
    assert_eq!(jaco_raft_core::Limits::default().command_max, jaco_codec::entry::ENTRY_MAX);
}
