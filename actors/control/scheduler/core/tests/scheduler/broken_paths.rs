//! Tests of the end of a broken path that is avoided, and of the replicas and traffic that leave it.

use crate::world::{World, fault, shop, specs};
use jaco_model::command::Command;
use jaco_model::entity::PathTraffic::{self, Control, Mesh};
use jaco_model::entity::{BrokenPath, InstanceState, RolloutState};
use jaco_queries::{Preference, avoided_nodes, ends_to_avoid, has_better_leader, preference_of};
use std::collections::BTreeSet;
use std::time::Duration;

/// Lists paths such as `a-b b-c` as the leader does. Returns the names of the avoided nodes.
pub(crate) fn cut(world: &mut World, traffic: PathTraffic, paths: &str) -> String {
    let mut broken = BTreeSet::new();
    for path in paths.split_whitespace() {
        let (one, other) = path.split_once('-').unwrap();
        broken.insert(BrokenPath::new(&world.node_id(one), &world.node_id(other), traffic));
    }
    let avoided = ends_to_avoid(&world.state, &broken);
    world.send(Command::SetPaths { broken, avoided }).unwrap();
    avoided_nodes(&world.state).iter().map(|node| world.node_name(node)).collect()
}

fn deploy(world: &mut World, name: &str, services: &str) {
    apply(world, name, services);
    world.converge();
}

fn apply(world: &mut World, name: &str, services: &str) {
    let mut spec = specs::deployment(name);
    services.split("; ").for_each(|service| specs::add(&mut spec, service));
    world.apply(spec).unwrap();
}

fn count_on(world: &World, prefix: &str, host: &str) -> usize {
    world.placed().iter().filter(|line| line.starts_with(prefix) && line.ends_with(host)).count()
}

#[test]
fn few_ends_are_avoided_and_none_for_a_shared_fault() {
    for (n_nodes, services, paths, avoided) in [
        (3, "db volume=data hosts=b", "b-c", "c"),
        (3, "db volume=data hosts=c; pinned hosts=b", "b-c", "b"),
        (3, "pinned hosts=c", "b-c", "b"),
        (5, "web", "a-b a-c a-d", "a"),
        (5, "db volume=data hosts=a", "a-b a-c", "bc"),
        (3, "db volume=data hosts=a", "a-b a-c", "bc"),
        (3, "db volume=data hosts=a; pinned hosts=b", "a-b a-c", "a"),
        (5, "db volume=data hosts=a", "a-b a-c a-d a-e", "a"),
        (3, "db volume=data hosts=a", "a-b a-c b-c", ""),
        (3, "web", "a-b a-c b-c", ""),
        (4, "web", "a-c a-d b-c b-d", ""),
        (2, "web", "a-b", ""),
    ] {
        let mut world = World::new(n_nodes);
        deploy(&mut world, "shop", services);
        assert_eq!(cut(&mut world, Mesh, paths), avoided, "{services}: {paths}");
    }
}

#[test]
fn only_a_stronger_tie_changes_the_avoided_end() {
    let mut world = World::new(3);
    assert_eq!(cut(&mut world, Mesh, "b-c"), "c");
    deploy(&mut world, "shop", "one hosts=b; two hosts=c replicas=2");
    assert_eq!(cut(&mut world, Mesh, "b-c"), "c");
    deploy(&mut world, "bank", "db volume=data hosts=c");
    assert_eq!(cut(&mut world, Mesh, "b-c"), "b");
}

#[test]
fn replicas_without_data_leave_the_avoided_end_and_return() {
    let mut world = World::new(3);
    deploy(&mut world, "shop", "db volume=data hosts=b; web replicas=3; pinned hosts=c");
    cut(&mut world, Mesh, "b-c");
    world.pass();
    assert_eq!(count_on(&world, "shop-web", ""), 4, "the successor starts first");
    world.converge();
    world.advance(Duration::from_mins(10));
    deploy(&mut world, "blog", "web replicas=3");
    assert_eq!(count_on(&world, "", "@c"), 1, "{:?}", world.placed());
    assert_eq!(count_on(&world, "shop-pinned-0.g1", "@c"), 1);
    assert_eq!(count_on(&world, "blog-web", ""), 3);
    assert!(world.placed().iter().all(|line| !line.starts_with("blog") || line.contains(".g1@")));

    cut(&mut world, Mesh, "");
    world.converge();
    assert_eq!(count_on(&world, "shop-web", "@c"), 0, "the path may break again");
    world.advance(Duration::from_mins(5));
    world.converge();
    assert_eq!(count_on(&world, "shop-web", "@c"), 1);
}

#[test]
fn replicas_stay_within_reach_of_their_data_on_the_avoided_end() {
    let mut world = World::new(3);
    deploy(&mut world, "bank", "db volume=data hosts=b");
    deploy(&mut world, "shop", "db volume=data hosts=c; web replicas=3");
    assert_eq!(cut(&mut world, Mesh, "b-c"), "c");
    world.converge();
    world.advance(Duration::from_mins(10));
    world.converge();
    assert_eq!(count_on(&world, "shop-web", "@a"), 3, "{:?}", world.placed());
}

#[test]
fn an_update_starts_nothing_on_the_avoided_end() {
    let mut world = World::new(3);
    deploy(&mut world, "shop", "web replicas=3");
    cut(&mut world, Mesh, "b-c");
    deploy(&mut world, "shop", "web replicas=3 image=2");
    let placed = world.placed();
    assert!(placed.iter().all(|line| line.contains(".g2@") && !line.ends_with("@c")), "{placed:?}");
}

#[test]
fn a_replica_leaves_with_its_image_after_a_failed_update() {
    for (action, rollout) in
        [("pause", RolloutState::Paused), ("rollback", RolloutState::Completed)]
    {
        let mut world = World::new(3);
        deploy(&mut world, "shop", "web");
        world.advance(Duration::from_secs(1));
        apply(&mut world, "shop", &format!("web image=2 on_failure={action}"));
        world.pass();
        let crash = Some(fault("container_exited", None));
        world.report(&"shop-web-0.g2".parse().unwrap(), InstanceState::Failed, crash, 0);
        world.converge();

        let home = world.node_name(&world.state.instances.values().next().unwrap().node);
        let paths =
            Vec::from_iter(["a-b", "a-c", "b-c"].into_iter().filter(|path| path.contains(&home)));
        assert_eq!(cut(&mut world, Mesh, &paths.join(" ")), home);
        world.pass();
        world.pass();
        assert_eq!(world.placed().len(), 2, "{action}: the successor starts first");
        world.converge();
        assert_eq!(count_on(&world, "", &home), 0, "{action}");
        let moved = world.state.instances.values().next().unwrap();
        assert_eq!(world.state.spec_of(moved).unwrap().container.image, "1");
        assert_eq!(world.state.rollouts[&(shop(), "web".into())].state, rollout);
    }
}

#[test]
fn connections_prefer_the_nodes_that_reach_each_other() {
    let mut world = World::new(3);
    cut(&mut world, Mesh, "b-c");
    for (from, to, rank) in [
        ("a", "b", Preference::Normal),
        ("a", "c", Preference::Avoided),
        ("c", "c", Preference::Avoided),
        ("c", "b", Preference::Suspect),
    ] {
        let [client, server] = [from, to].map(|host| world.node_id(host));
        assert_eq!(preference_of(&world.state, &server, &client, &BTreeSet::new()), Some(rank));
    }
}

#[test]
fn a_leader_gives_way_only_to_nodes_that_reach_all() {
    for (traffic, paths, gives_way) in [
        (Control, "a-b", true),
        (Mesh, "a-b", false),
        (Control, "b-c", false),
        (Control, "a-b c-d", false),
    ] {
        let mut world = World::new(5);
        cut(&mut world, traffic, paths);
        assert_eq!(has_better_leader(&world.state, &world.node_id("a")), gives_way, "{paths}");
    }
}
