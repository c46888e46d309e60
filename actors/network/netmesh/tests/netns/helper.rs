//! Tests of the helper's lifecycle: adoption, replacement and shutdown.

use crate::node::{Node, PORT};
use crate::world::{World, is_alive, mesh, netlink, peer, wait};
use jaco_model::entity::MeshKind;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

#[test]
fn a_helper_outlives_its_daemon_and_is_adopted() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [first, other] = world.connected();
    world.echo(1, 9000);
    let pid = world.helper(0);
    assert!(is_alive(pid));
    let socket = world.home(0).join("mesh/helper.sock");
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let key = other.handle.public_key();
    drop(first);
    assert!(world.ping(0, 9000, "no daemon", 50) >= 45);
    let second = world.start(0);
    second.set_desired(mesh(0, [peer(1, key, &[])]));
    second.wait_for_paths(1);
    assert_eq!(world.helper(0), pid);
    assert!(is_alive(pid));
    let removed = second.handle.clone();
    world.hosts[0].run(move || async move { removed.remove().await.unwrap() });
    let ended = || !is_alive(pid);
    wait("the helper exits on request", Duration::from_secs(20), ended, String::new);
    assert_eq!(crate::repair::count_routes(&world), 0);
}

#[test]
fn another_key_replaces_the_helper() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [first, other] = world.connected();
    let pid = world.helper(0);
    let key = first.handle.public_key();
    drop(first);
    std::fs::remove_file(world.home(0).join("keys/wg.key")).unwrap();
    let second = world.start(0);
    assert_ne!(second.handle.public_key(), key);
    second.set_desired(mesh(0, [peer(1, other.handle.public_key(), &[])]));
    other.set_desired(mesh(1, [peer(0, second.handle.public_key(), &[])]));
    second.wait_for_paths(1);
    other.wait_for_paths(1);
    assert_ne!(world.helper(0), pid);
    assert!(!is_alive(pid));
}

#[test]
fn a_killed_helper_is_followed_by_another() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, other] = world.connected();
    let pid = world.helper(0);
    let killed = rustix::process::Pid::from_raw(pid).unwrap();
    rustix::process::kill_process(killed, rustix::process::Signal::KILL).unwrap();
    let followed = || world.helper(0) != pid && is_alive(world.helper(0));
    wait("another helper", Duration::from_secs(20), followed, String::new);
    node.wait_for_paths(1);
    other.wait_for_paths(1);
}

#[test]
fn a_helper_that_hangs_is_killed() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, other] = world.connected();
    let pid = world.helper(0);
    drop(node);
    let stopped = rustix::process::Pid::from_raw(pid).unwrap();
    rustix::process::kill_process(stopped, rustix::process::Signal::STOP).unwrap();
    let second = world.start(0);
    second.set_desired(mesh(0, [peer(1, other.handle.public_key(), &[])]));
    second.wait_for_paths(1);
    assert!(!is_alive(pid));
}

#[test]
fn without_a_helper_the_node_says_why() {
    let world = World::with([MeshKind::Userspace; 2]);
    let kind = Some(MeshKind::Userspace);
    let node = Node::start_with(&world.hosts[0], world.home(0), kind, "/bin/false".into());
    node.set_desired(mesh(0, []));
    node.wait("a fault", |view| {
        let fault = view.fault.as_deref().unwrap_or_default();
        fault.contains("no WireGuard in the kernel") && view.mtu.is_none()
    });
    // The unreachable route is installed even without a tunnel.
    assert_eq!(crate::repair::count_routes(&world), 1);
}

#[test]
fn a_port_in_use_is_reported_until_it_is_free() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, other] = world.connected();
    let taken = world.hosts[0]
        .run(|| async { tokio::net::UdpSocket::bind("0.0.0.0:51999").await.unwrap() });
    let mut desired = mesh(0, [peer(1, other.handle.public_key(), &[])]);
    desired.port = 51999;
    node.set_desired(desired);
    node.wait("a fault", |view| view.fault.is_some());
    drop(taken);
    node.wait_for_paths(1);
}

/// Returns true if the tunnel's port can be bound for both IPv4 and IPv6.
async fn is_port_free() -> bool {
    for address in ["0.0.0.0", "::"] {
        if tokio::net::UdpSocket::bind((address, PORT)).await.is_err() {
            return false;
        }
    }
    true
}

#[test]
fn the_port_is_free_once_removal_returns() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, _other] = world.connected();
    let handle = node.handle.clone();
    let is_free = world.hosts[0].run(move || async move {
        assert!(!is_port_free().await);
        handle.remove().await.unwrap();
        is_port_free().await
    });
    assert!(is_free);
}

#[test]
fn a_running_core_does_not_bring_a_removed_tunnel_back() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, _other] = world.connected();
    let handle = node.handle.clone();
    world.hosts[0].run(move || async move { handle.remove().await.unwrap() });
    node.wait("the core's repair is rejected", |view| view.fault.is_some());
    assert_eq!(world.index(0, "wg-jaco"), None);
    assert!(world.hosts[0].run(is_port_free));
}

#[test]
fn a_helper_ends_with_its_interface() {
    let world = World::with([MeshKind::Userspace; 2]);
    let [node, _other] = world.connected();
    let pid = world.helper(0);
    drop(node);
    world.hosts[0].run(|| async {
        let netlink = netlink();
        let link = crate::world::index(&netlink, "wg-jaco").await.unwrap();
        netlink.link().del_ifindex(link).execute().await.unwrap();
    });
    let ended = || !is_alive(pid);
    wait("the helper ends with its interface", Duration::from_secs(20), ended, String::new);
    assert!(world.hosts[0].run(is_port_free));
}
