//! Replicas share a new volume as under Compose, unless the file spreads them.

use crate::world::{World, answer};
use jaco_api_core::host_data::HostData;
use jaco_api_core::{Decision, Options};
use std::collections::BTreeSet;

const WEB: &str = "web: {image: app, volumes: ['data:/uploads'], deploy: {replicas: 2}}";

fn decide(world: &World, services: &str, options: Options) -> Decision {
    let compiled = world.compile_for("", services, HostData::default());
    world.decide_compiled(compiled, options, answer).unwrap()
}

fn apply(world: &mut World, services: &str) -> Decision {
    let decision = decide(world, services, Options::default());
    world.commit(&decision);
    decision
}

fn count_nodes(world: &World) -> usize {
    let nodes = world.nodes_of("web");
    assert!(nodes.len() > 1, "{nodes:?}");
    BTreeSet::from_iter(nodes).len()
}

#[test]
fn the_replicas_of_a_new_deployment_have_one_volume_for_good() {
    let reader = "web: {image: app, volumes: ['data:/html:ro'], deploy: {replicas: 2}}, \
                  writer: {image: app, volumes: ['data:/html']}";
    for services in [WEB, reader] {
        let mut world = World::new();
        let first = apply(&mut world, services);
        assert_eq!((count_nodes(&world), world.state.volumes.len()), (1, 1));
        let [notice] = first.warnings.as_slice() else { panic!("{:?}", first.warnings) };
        assert!(notice.is_notice() && notice.message.contains("share the volume data"), "{notice}");

        let second = apply(&mut world, services);
        assert_eq!((second.command.spec, second.warnings), (first.command.spec, Vec::new()));
        apply(&mut world, &services.replace("replicas: 2", "replicas: 3"));
        assert_eq!(count_nodes(&world), 1);
        world.delete(false);
        apply(&mut world, services);
        assert_eq!((count_nodes(&world), world.state.volumes.len()), (1, 1));
    }
}

#[test]
fn replicas_that_the_file_spreads_have_a_volume_on_each_node() {
    for (old, new) in [
        ("replicas: 2", "replicas: 2, placement: {max_replicas_per_node: 1}"),
        ("replicas: 2", "replicas: 2, placement: {preferences: [{spread: node.labels.zone}]}"),
        ("image: app", "image: app, ports: [{target: 80, published: 8080, mode: host}]"),
        ("image: app", "image: app, x-jaco: {placement: hosts, hosts: [a, b]}"),
        ("'data:/uploads'", "'data:/uploads', 'each:/own'"),
    ] {
        let mut world = World::new();
        let decision = apply(&mut world, &WEB.replace(old, new));
        assert!(!decision.command.spec.volumes["data"].shared, "{new}");
        assert_eq!(count_nodes(&world), 2, "{new}");
    }
}

#[test]
fn replicas_that_have_their_own_volumes_keep_them() {
    let mut world = World::new();
    // This apply has not said which volumes are open to a choice, like one of an earlier version.
    world.apply(&world.compile(WEB));
    let instances = world.state.instances.clone();
    apply(&mut world, WEB);
    assert_eq!(world.state.instances, instances);
    let more = WEB.replace("'data:/uploads'", "'data:/uploads', 'other:/more'");
    let warnings = apply(&mut world, &more).warnings;
    assert!(warnings[0].message.contains("gets a volume other of its own"), "{warnings:?}");
    assert_eq!(count_nodes(&world), 2);
    world.delete(false);
    apply(&mut world, WEB);
    assert_eq!(count_nodes(&world), 2);
}

#[test]
fn several_servers_of_a_database_need_consent() {
    let world = World::new();
    let db = WEB.replace("image: app", "image: 'mariadb:11'");
    let question = decide(&world, &db, Options::default()).objections.check().unwrap_err();
    assert!(question.asks_to_share_data() && question.message.contains("separate database"));
    let accepted = decide(&world, &db, Options { share_data: true, ..Options::default() });
    assert!(accepted.objections.check().is_ok() && !accepted.command.spec.volumes["data"].shared);

    for answered in [
        db.replace("data:", "each:"),
        db.replace("replicas: 2", "replicas: 2, placement: {max_replicas_per_node: 1}"),
        db.replace("volumes:", "command: sleep infinity, volumes:"),
    ] {
        assert!(
            decide(&world, &answered, Options::default()).objections.check().is_ok(),
            "{answered}"
        );
    }
}
