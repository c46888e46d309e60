//! Tests that send real packets to slot addresses.

use crate::fixture::{BRIDGE_A, BRIDGE_B, net, policy};
use crate::namespace::{Namespace, TIMEOUT};
use crate::shell::TestShell;
use crate::sync_driver::SyncDriver;
use crate::topology::{ECHO, Topology, echo};
use jaco_firewall_core::{Change, FlowFilter, Policy, Report, diff, ruleset};
use jaco_model::request_hold::MAX_HOLD;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

/// Containers as (own address, slot address).
const A: (&str, &str) = ("10.81.0.2", "10.95.0.2");
const NEIGHBOUR: (&str, &str) = ("10.81.0.3", "10.95.0.3");
const REMOTE: (&str, &str) = ("10.81.0.66", "10.95.0.66");
const B: (&str, &str) = ("10.81.0.130", "10.95.0.130");

fn ip(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}

fn with_slots() -> Policy {
    let mut policy = policy();
    for (bridge, (own, slot)) in
        [(BRIDGE_A, A), (BRIDGE_A, NEIGHBOUR), (BRIDGE_A, REMOTE), (BRIDGE_B, B)]
    {
        policy.slot_targets.insert(ip(slot), ip(own));
        policy.slot_sources.insert((bridge.to_owned(), ip(own)), ip(slot));
    }
    policy
}

/// A second container on the bridge of scope a.
fn neighbour(topology: &Topology) -> Namespace {
    let neighbour = Namespace::new();
    // IPv6 router and neighbour solicitations would count as drops.
    for container in [&topology.a, &neighbour] {
        container.set("ipv6/conf/all/disable_ipv6", "1");
    }
    topology.host.link("vethn", &neighbour, "eth0");
    topology.host.ip(&format!("link set vethn master {BRIDGE_A}"));
    neighbour.ip("address add 10.81.0.3/26 dev eth0");
    neighbour.ip("route add default via 10.81.0.1");
    echo(&neighbour, "0.0.0.0", ECHO);
    neighbour
}

#[test]
fn a_slot_address_leads_to_its_container_from_its_own_network_alone() {
    let topology = Topology::new();
    let _neighbour = neighbour(&topology);
    let mut firewall = topology.host.run(|| TestShell::start(&with_slots()));
    let seen = |from, source, to: &str| {
        topology.send(from, source, &format!("{to}:{ECHO}")).map(|seen| seen.ip().to_string())
    };
    // Docker Engine loads br_netfilter up to 27.2, and later only for some options.
    for filters_bridges in ["0", "1"] {
        if Path::new("/proc/sys/net/bridge").is_dir() {
            topology.host.set("bridge/bridge-nf-call-iptables", filters_bridges);
        }
        assert_eq!(seen(&topology.a, A.0, NEIGHBOUR.1).unwrap(), A.1);
        assert_eq!(seen(&topology.a, A.0, NEIGHBOUR.0).unwrap(), A.0);
        assert_eq!(
            seen(&topology.a, A.0, REMOTE.1).unwrap(),
            A.0,
            "the other node translates the source"
        );
        assert_eq!(seen(&topology.remote, REMOTE.0, A.0).unwrap(), REMOTE.0);
        for (from, source, to) in
            [(&topology.a, A, B), (&topology.b, B, A), (&topology.b, B, REMOTE)]
        {
            assert_eq!(seen(from, source.0, to.1).unwrap_err(), ["cross_scope"]);
        }
    }
    // A container in both networks has a slot address in each.
    let mut joined = with_slots();
    joined.cross_network.insert((ip(A.0), net("10.81.0.128/26")));
    joined.slot_sources.insert((BRIDGE_B.to_owned(), ip(A.0)), ip("10.95.0.131"));
    firewall.enforce(&joined);
    assert_eq!(seen(&topology.a, A.0, B.1).unwrap(), "10.95.0.131");
}

#[test]
fn a_connection_stays_with_its_container_until_that_is_gone() {
    let topology = Topology::new();
    let _neighbour = neighbour(&topology);
    let mut policy = with_slots();
    let mut firewall = topology.host.run(|| TestShell::start(&with_slots()));
    let open = || topology.a.run(|| UdpSocket::bind((A.0, 0)).unwrap());
    // The neighbour sees the caller's slot address, the far end of the mesh its own.
    let is_seen_as = |socket: &UdpSocket, source: &str| {
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let mut seen = [0; 64];
        (0..50).any(|_| {
            std::thread::park_timeout(Duration::from_millis(20));
            socket.send_to(b"?", (NEIGHBOUR.1, ECHO)).unwrap();
            socket.recv(&mut seen).is_ok() && seen.starts_with(source.as_bytes())
        })
    };
    let old = open();
    assert!(is_seen_as(&old, A.1));
    policy.slot_targets.insert(ip(NEIGHBOUR.1), ip(REMOTE.0));
    firewall.enforce(&policy);
    assert!(is_seen_as(&open(), A.0), "a new connection goes to the successor");
    assert!(is_seen_as(&old, A.1), "an open one stays");
    policy.slot_sources.remove(&(BRIDGE_A.to_owned(), ip(NEIGHBOUR.0)));
    firewall.enforce(&policy);
    assert!(is_seen_as(&old, A.0), "and follows when its container is gone");
}

/// In patroni/patroni#421 and zalando/postgres-operator#2035, clients keep their connections to the
/// old primary.
#[test]
fn silent_connections_to_a_given_up_container_are_reset_and_others_stay() {
    let topology = Topology::new();
    let neighbour = neighbour(&topology);
    let driver = topology.host.run(SyncDriver::new);
    driver.write(&ruleset(&with_slots())).unwrap();
    let lost = topology.remote.run(|| TcpListener::bind((REMOTE.0, ECHO)).unwrap());
    let healthy = neighbour.run(|| TcpListener::bind((NEIGHBOUR.0, ECHO)).unwrap());
    let connect = |from: &Namespace, to: &'static str, listener: &TcpListener| {
        let client = from.run(move || TcpStream::connect((to, ECHO)).unwrap());
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        (client, listener.accept().unwrap().0)
    };
    let mut silent = [
        ("by the slot address", connect(&topology.a, REMOTE.1, &lost)),
        ("by the container's address", connect(&topology.a, REMOTE.0, &lost)),
        ("from the proxy", connect(&topology.host, REMOTE.0, &lost)),
    ];
    let (mut client, mut server) = connect(&topology.a, NEIGHBOUR.1, &healthy);
    topology.remote.ip("address del 10.81.0.66/32 dev wg-jaco");

    assert_eq!(driver.end_flows(vec![FlowFilter::GivenUp(ip(REMOTE.0))]), 3);
    for (path, (client, _)) in &mut silent {
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset, "{path}");
    }
    server.write_all(b"x").unwrap();
    assert_eq!(client.read(&mut [0]).unwrap(), 1);
}

#[test]
fn a_delayed_slot_answers_no_new_connection_and_keeps_the_open_ones() {
    let topology = Topology::new();
    let neighbour = neighbour(&topology);
    let mut policy = with_slots();
    let mut firewall = topology.host.run(|| TestShell::start(&with_slots()));
    let listener = neighbour.run(|| TcpListener::bind((NEIGHBOUR.0, ECHO)).unwrap());
    let connect = |limit: Duration| {
        let to = (ip(NEIGHBOUR.1), ECHO).into();
        topology.a.run(move || TcpStream::connect_timeout(&to, limit))
    };
    let mut client = connect(TIMEOUT).unwrap();
    let (mut server, _) = listener.accept().unwrap();
    server.set_read_timeout(Some(TIMEOUT)).unwrap();

    // A node without a tunnel would answer a packet for an untranslated address with an ICMP error.
    topology.host.ip("route replace unreachable 10.80.0.0/12");
    policy.slot_targets.remove(&ip(NEIGHBOUR.1));
    policy.delayed_slots.insert(ip(NEIGHBOUR.1));
    firewall.enforce(&policy);
    assert_eq!(connect(Duration::from_millis(500)).unwrap_err().kind(), ErrorKind::TimedOut);
    let to = format!("{}:{ECHO}", NEIGHBOUR.1);
    assert_eq!(topology.send(&topology.a, A.0, &to).unwrap_err(), ["planned_stop"]);
    client.write_all(b"x").unwrap();
    assert_eq!(server.read(&mut [0]).unwrap(), 1);

    firewall.enforce(&with_slots());
    connect(TIMEOUT).unwrap();
}

#[test]
fn the_kernel_ends_a_delay_without_the_daemon_which_then_finds_no_drift() {
    let topology = Topology::new();
    let neighbour = neighbour(&topology);
    let mut policy = with_slots();
    policy.delayed_slots.insert(ip(NEIGHBOUR.1));
    let mut firewall = topology.host.run(move || TestShell::start(&policy));
    let _listener = neighbour.run(|| TcpListener::bind((NEIGHBOUR.0, ECHO)).unwrap());
    let connect = |limit: Duration| {
        let to = (ip(NEIGHBOUR.1), ECHO).into();
        topology.a.run(move || TcpStream::connect_timeout(&to, limit))
    };

    // The core gets no turn meanwhile, as in a daemon that is frozen or dead.
    let second = Duration::from_secs(1);
    assert_eq!(connect(MAX_HOLD - 10 * second).unwrap_err().kind(), ErrorKind::TimedOut);
    assert!((0..12).any(|_| connect(second).is_ok()), "the delay has outlived its limit");

    firewall.enforce(&with_slots());
    assert_eq!(firewall.writes.0, 1, "{:?}", firewall.reports);
    assert!(!firewall.reports.iter().any(|report| matches!(report, Report::Reconciled { .. })));
}

#[test]
fn a_delay_that_the_kernel_has_ended_can_still_be_deleted() {
    let topology = Topology::new();
    let mut policy = with_slots();
    let without = ruleset(&policy);
    policy.delayed_slots.insert(ip(NEIGHBOUR.1));
    let Change::Elements(delta) = diff(&ruleset(&policy), &without) else { panic!("no delta") };
    let driver = topology.host.run(SyncDriver::new);
    let written = driver.write(&without).unwrap();
    driver.write_elements(delta, written.generation).unwrap();
    assert_eq!(driver.read().ruleset, Some(without));
}
