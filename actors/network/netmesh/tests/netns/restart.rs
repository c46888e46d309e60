//! Tests of daemon restarts, and changes of the key and the port.

use crate::world::{World, mesh, peer, wait};
use jaco_netmesh_core::{Change, PathCondition};
use std::time::Duration;

#[test]
fn a_tunnel_outlives_its_daemon_and_is_taken_over_unchanged() {
    let world = World::new();
    let [first, other] = world.connected();
    world.echo(1, 9000);
    let key = other.handle.public_key();
    let index = world.index(0, "wg-jaco");
    assert!(index.is_some());
    first.settled();
    drop(first);
    assert!(world.ping(0, 9000, "no daemon", 50) >= 45);
    let second = world.start(0);
    second.set_desired(mesh(0, [peer(1, key, &[])]));
    second.settled();
    // On a slow host, lost MTU probes lower the MTU, and a new daemon resets it.
    let mut changes = second.rounds().concat();
    changes.retain(|change| !matches!(change, Change::SetMtu(_)));
    assert_eq!(changes, [], "nothing was to be changed");
    second.wait_for_paths(1);
    assert_eq!(world.index(0, "wg-jaco"), index);
    let removed = second.handle.clone();
    world.hosts[0].run(move || async move { removed.remove().await.unwrap() });
    let gone = || world.index(0, "wg-jaco").is_none();
    wait("the interface is gone", Duration::from_secs(20), gone, String::new);
    assert_eq!(crate::repair::count_routes(&world), 0);
}

#[test]
fn another_key_takes_the_place_of_the_old_one() {
    let world = World::new();
    let [first, other] = world.connected();
    let old = first.handle.public_key();
    drop(first);
    std::fs::remove_file(world.home(0).join("keys/wg.key")).unwrap();
    let second = world.start(0);
    let key = second.handle.public_key();
    assert_ne!(key, old);
    second.set_desired(mesh(0, [peer(1, other.handle.public_key(), &[])]));
    // The peer still has the old key.
    second.settled();
    other.wait("the old key is no longer accepted", |view| {
        view.paths.iter().all(|path| path.condition == PathCondition::Dead)
    });
    other.set_desired(mesh(1, [peer(0, key, &[])]));
    second.wait_for_paths(1);
    other.wait_for_paths(1);
    assert_eq!(other.settled().peers.into_keys().collect::<Vec<_>>(), [key]);
}

#[test]
fn another_port_is_listened_on() {
    let world = World::new();
    let [node, other] = world.connected();
    let mut desired = mesh(0, [peer(1, other.handle.public_key(), &[])]);
    desired.port = 51900;
    node.set_desired(desired);
    assert_eq!(node.settled().device.unwrap().port, 51900);
    node.wait_for_paths(1);
    // The peer learns the new port from incoming packets.
    other.wait("the new port is seen", |view| {
        view.paths.iter().all(|path| path.endpoint.is_some_and(|at| at.port() == 51900))
    });
}
