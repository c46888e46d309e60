//! A known database never leaves its anonymous volumes by itself, whereas a cache does.

use crate::world::{World, shop};
use jaco_model::command::{Command, JoinNode, NodeAction, RestartTarget};
use jaco_model::data::DataSource;
use jaco_model::entity::{Drain, Leaving, NodeStatus, Part, PartKind, WritableMount};
use jaco_model::{ErrorCode, WallMs};
use std::sync::Arc;

const DB: &str = "app: {image: app}, db: {image: 'postgres:15'}";

fn waiting_reason(world: &World) -> String {
    let reason = world.state.replicas["shop-db-0"].waiting.as_ref().unwrap();
    assert_eq!(reason.code, ErrorCode::VolumeWaiting, "{reason}");
    reason.message.clone()
}

fn lose_a(world: &mut World) {
    world.set_status("a", NodeStatus::Down);
    world.pass_days(1);
}

/// Lets `a` report the volume of the database, and returns its name.
fn report_mount(world: &mut World) -> String {
    let target = "/var/lib/postgresql/data".to_owned();
    let part = Part { kind: PartKind::Anonymous, service: "db".into(), target, replica: 0 };
    let name = DataSource::Anonymous("shop-db-0".into()).copy_name(&part);
    let instance = world.state.instances_of(&"shop-db-0".into()).next().unwrap();
    let status = &instance.status;
    let mut report =
        jaco_fixtures::instance_report(instance.id.clone(), status.state, status.since);
    report.has_anonymous_volumes = true;
    report.mounts = vec![WritableMount { target: part.target, source: name.clone() }];
    let report = Command::Report { node: "a".into(), instances: vec![report], volumes: Vec::new() };
    world.send(report).unwrap();
    name
}

fn remove_a(world: &mut World) {
    lose_a(world);
    let node = Arc::make_mut(world.state.nodes.get_mut("a").unwrap());
    (node.leaving, node.voter) = (Some(Leaving::Force), false);
    world.settle();
    world.send(Command::ForgetNode { node: "a".into() }).unwrap();
    world.settle();
}

#[test]
fn only_a_database_waits_for_a_node_that_is_down() {
    for (service, waits) in [
        ("image: 'postgres:15'", true),
        ("image: 'redis:7', command: --appendonly yes", true),
        ("image: 'redis:7', volumes: [/data]", true),
        ("image: 'redis:7'", false),
        ("image: 'postgres:15', command: sleep infinity", false),
        ("image: app, volumes: [/data]", false),
    ] {
        let mut world = World::crowded(&format!("db: {{{service}}}"));
        lose_a(&mut world);
        let has_left = world.nodes_of("db").iter().any(|node| *node != "a");
        assert_eq!(has_left, !waits, "{service}");
        if waits {
            assert_eq!(waiting_reason(&world), "its data is on a, which is down");
        }
    }
}

#[test]
fn a_drain_is_refused_and_a_forced_one_stops_it() {
    let mut world = World::crowded(DB);
    let drain =
        |drain| Command::ManageNode { node: "a".into(), action: NodeAction::Drain { drain } };
    assert!(world.send(drain(Drain::Move)).unwrap_err().message.contains("shop-db-0"));
    world.send(drain(Drain::Stop)).unwrap();
    world.settle();
    assert_eq!(world.nodes_of("db"), [""; 0]);
    world.manage(&["a"], &NodeAction::Uncordon);
    world.settle();
    assert_eq!(world.nodes_of("db"), ["a"]);
}

#[test]
fn no_placement_takes_it_away_from_its_data() {
    let mut world = World::crowded(DB);
    let on_b = "app: {image: app}, db: {image: 'postgres:15', deploy: {placement: {constraints: \
                ['node.hostname == b']}}}";
    let changes = world.data_changes(on_b);
    assert!(changes[0].starts_with("unused: the placement of db excludes a"), "{changes:?}");
    world.apply(&world.compile(on_b));
    let target = RestartTarget::Deployment { deployment: shop() };
    world.send(Command::Restart { target, in_place: false }).unwrap();
    world.settle();
    assert!(!world.nodes_of("db").contains(&"b"));
}

#[test]
fn it_also_waits_after_it_was_removed_scaled_down_or_deleted() {
    let ways: [fn(&mut World); 3] = [
        |world| world.apply(&world.compile("app: {image: app}")),
        |world| world.apply(&world.compile("db: {image: 'postgres:15', scale: 0}")),
        |world| world.delete(false),
    ];
    for (number, take_away) in ways.into_iter().enumerate() {
        let mut world = World::crowded(DB);
        take_away(&mut world);
        world.pass_days(30);
        lose_a(&mut world);
        world.apply(&world.compile(DB));
        assert_eq!(world.nodes_of("db"), [""; 0], "way {number}");
        world.set_status("a", NodeStatus::Ready);
        world.settle();
        assert_eq!(world.nodes_of("db"), ["a"], "way {number}");
    }
}

#[test]
fn it_waits_for_a_removed_node_until_its_volumes_are_given_up() {
    for is_deleted_meanwhile in [false, true] {
        let mut world = World::crowded(DB);
        report_mount(&mut world);
        remove_a(&mut world);
        if is_deleted_meanwhile {
            world.delete(false);
            world.apply(&world.compile(DB));
        }
        assert!(waiting_reason(&world).starts_with("jaco_shop-db-0_* was on a removed node"));
        assert!(world.state.unused_anonymous()[0].is_lost);
        let name = "jaco_shop-db-0_*".to_owned();
        world.send(Command::RemoveVolume { name, node: Some("a".into()) }).unwrap();
        world.settle();
        assert_eq!(world.nodes_of("db").len(), 1);
        assert!(world.state.unused_anonymous().is_empty() && world.state.volume_copies.is_empty());
    }
}

#[test]
fn a_host_that_joins_under_the_old_name_must_have_the_volume() {
    let mut world = World::crowded(DB);
    let volume = report_mount(&mut world);
    remove_a(&mut world);
    let secret_hash = "1".repeat(64);
    let expires_at = WallMs(world.state.cluster_time().0 + 3_600_000);
    world.send(Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at }).unwrap();
    let mut node = jaco_fixtures::node("again", "a", 9);
    node.facts.version = env!("CARGO_PKG_VERSION").to_owned();
    let join = JoinNode { key_digest: secret_hash.clone(), secret_hash, node };
    world.send(Command::JoinNode(Box::new(join))).unwrap();
    world.set_status("again", NodeStatus::Ready);
    world.settle();

    assert_eq!(world.nodes_of("db"), ["again"]);
    let required = world.state.restored_anonymous(&"shop-db-0".into(), &"again".into());
    assert_eq!(Vec::from_iter(required.iter().map(|copy| copy.location())), [volume]);
}
