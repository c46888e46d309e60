//! Tests that send real packets and check the verdicts and drop reasons.

use crate::fixture::policy;
use crate::namespace::{TIMEOUT, nft};
use crate::shell::TestShell;
use crate::sync_driver::SyncDriver;
use crate::topology::{Topology, echo};
use jaco_firewall::drop_counters;
use jaco_firewall_core::{FlowFilter, ruleset};
use nix::sys::socket::{getsockopt, sockopt::TcpMaxSeg};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

const A: &str = "10.81.0.2";
const B: &str = "10.81.0.130";
const REMOTE: &str = "10.81.0.66";

#[test]
fn packets_go_where_the_policy_says() {
    let topology = Topology::new();
    for port in [53, 7_001, 80] {
        echo(&topology.host, "0.0.0.0", port);
        echo(&topology.outside, "0.0.0.0", port);
    }
    topology.host.run(|| SyncDriver::new().write(&ruleset(&policy())).unwrap());
    let Topology { host, a, b, remote, outside } = &topology;
    let allowed = [
        // The same scope, both ways.
        (a, A, "10.81.0.66:5000", A),
        (remote, REMOTE, "10.81.0.2:5000", REMOTE),
        // DNS on the container's own gateway, and masqueraded egress.
        (a, A, "10.81.0.1:53", A),
        (b, B, "10.81.0.129:53", B),
        (a, A, "192.168.7.9:5000", "192.168.7.1"),
        (a, A, "192.168.7.9:7001", "192.168.7.1"),
        // Between nodes: ingress to a container, and probes.
        (remote, "10.80.0.2", "10.81.0.130:5000", "10.80.0.2"),
        (remote, "10.80.0.2", "10.80.0.1:7001", "10.80.0.2"),
        // The host itself.
        (host, "0.0.0.0", "10.81.0.130:5000", "10.81.0.129"),
        (host, "0.0.0.0", "10.81.0.129:5000", "10.81.0.129"),
        (outside, "192.168.7.9", "192.168.7.1:7001", "192.168.7.9"),
        (host, "0.0.0.0", "192.168.7.9:7001", "192.168.7.1"),
    ];
    for (from, source, to, seen) in allowed {
        let answer = topology.send(from, source, to);
        let answer = answer.unwrap_or_else(|why| panic!("{source} to {to}: {why:?}"));
        assert_eq!(answer.ip().to_string(), seen, "{source} to {to}");
    }
    // Spoofed source addresses.
    a.ip("address add 10.81.0.131/32 dev eth0");
    a.ip("address add 10.81.0.67/32 dev eth0");
    outside.ip("address add 10.81.0.68/32 dev eth0");
    let denied = [
        (a, A, "10.81.0.130:5000", "cross_scope"),
        (b, B, "10.81.0.66:5000", "cross_scope"),
        (remote, REMOTE, "10.81.0.130:5000", "cross_scope"),
        (a, "10.81.0.131", "10.81.0.130:5000", "spoof"),
        (a, "10.81.0.67", "10.81.0.1:53", "spoof"),
        (remote, "172.16.0.1", "10.81.0.2:5000", "spoof"),
        (outside, "10.81.0.68", "10.81.0.2:5000", "spoof"),
        (outside, "192.168.7.9", "10.81.0.2:5000", "foreign_in"),
        (outside, "192.168.7.9", "10.81.0.1:53", "foreign_in"),
        (outside, "192.168.7.9", "10.80.0.1:7001", "foreign_in"),
        (a, A, "10.81.0.1:7001", "host"),
        (a, A, "10.81.0.129:53", "host"),
        (a, A, "192.168.7.1:7001", "host"),
        (a, A, "10.80.0.1:7001", "host"),
        (remote, REMOTE, "10.80.0.1:7001", "host"),
        (a, A, "192.168.7.2:7001", "control"),
        (b, B, "192.168.7.9:5000", "internal"),
    ];
    for (from, source, to, reason) in denied {
        assert_eq!(
            topology.send(from, source, to).unwrap_err(),
            [reason.to_owned()],
            "{source} to {to}"
        );
    }
}

#[test]
fn a_private_port_admits_only_private_addresses() {
    let topology = Topology::new();
    let Topology { host, a, outside, .. } = &topology;
    // A client takes its source address from the network of the address that it connects to.
    for (network, suffix) in
        [("203.0.113.", "/24"), ("2001:db8::", "/64 nodad"), ("fd00::", "/64 nodad")]
    {
        host.ip(&format!("address add {network}1{suffix} dev eth0"));
        outside.ip(&format!("address add {network}9{suffix} dev eth0"));
    }
    let _container = a.run(|| TcpListener::bind("0.0.0.0:5432").unwrap());
    let _docker_proxy = host.run(|| TcpListener::bind("[::]:15432").unwrap());
    let _host_network = host.run(|| TcpListener::bind("0.0.0.0:6379").unwrap());
    host.run(|| {
        // As Docker publishes one port of a container twice.
        nft("add table ip engine");
        nft("add chain ip engine pre { type nat hook prerouting priority -100; }");
        nft("add rule ip engine pre tcp dport { 15432, 25432 } dnat to 10.81.0.2:5432");
        let mut policy = policy();
        policy.private_tcp = [6379, 15432].into();
        SyncDriver::new().write(&ruleset(&policy)).unwrap();
    });
    let connects = |to: &str, limit| {
        let to: SocketAddr = to.parse().unwrap();
        outside.run(move || TcpStream::connect_timeout(&to, limit).is_ok())
    };
    for to in ["192.168.7.1:15432", "[fd00::1]:15432", "192.168.7.1:6379", "203.0.113.1:25432"] {
        assert!(connects(to, TIMEOUT), "{to}");
    }
    for to in ["203.0.113.1:15432", "[2001:db8::1]:15432", "203.0.113.1:6379"] {
        let dropped = || host.run(|| drop_counters().unwrap()["public"].packets);
        let before = dropped();
        assert!(!connects(to, Duration::from_millis(1_500)), "{to}");
        assert!(dropped() > before, "{to}");
    }
}

#[test]
fn forbidden_connections_end_when_the_table_is_installed() {
    let topology = Topology::new();
    let socket = topology.a.run(|| UdpSocket::bind("10.81.0.2:4000").unwrap());
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let answers = move |times: usize| {
        let mut received = [0; 64];
        (0..times).any(|_| {
            socket.send_to(b"?", "10.81.0.130:5000").unwrap();
            socket.recv_from(&mut received).is_ok()
        })
    };
    // Without a table everything passes, so the connection is established.
    assert!(answers(50));
    topology.host.run(|| {
        // Enable conntrack, so that the new table would accept the connection as established.
        nft("add table inet tracker");
        nft("add chain inet tracker forward { type filter hook forward priority 0; }");
        nft("add rule inet tracker forward ct state new accept");
    });
    assert!(answers(50));
    let shell = topology.host.run(|| {
        let mut shell = TestShell::start(&policy());
        shell.until(|shell| shell.core.is_settled());
        SyncDriver::new().end_flows(Vec::new());
        shell
    });
    let error = topology.send(&topology.a, A, "10.81.0.130:5000").unwrap_err();
    assert_eq!(error, ["cross_scope"]);
    assert!(!answers(5), "the old connection goes on");
    drop(shell);
}

#[test]
fn a_revoked_path_ends_for_connections_too() {
    let topology = Topology::new();
    let mut shell = topology.host.run(|| TestShell::start(&policy()));
    let socket = topology.a.run(|| UdpSocket::bind("10.81.0.2:4000").unwrap());
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let answers = |times: usize| {
        let mut received = [0; 64];
        (0..times).any(|_| {
            socket.send_to(b"?", "10.81.0.66:5000").unwrap();
            socket.recv_from(&mut received).is_ok()
        })
    };
    assert!(answers(50));
    let mut revoked = policy();
    let mut scope = revoked.scopes.pop_first().unwrap();
    scope.remote.clear();
    revoked.scopes.insert(scope);
    shell.enforce(&revoked);
    // Conntrack entries are deleted after the table changes, so a datagram may pass in between.
    let between = FlowFilter::Between {
        source: crate::fixture::net("10.81.0.0/26"),
        destination: crate::fixture::net("10.81.0.64/26"),
        port: None,
    };
    topology.host.run(move || SyncDriver::new().end_flows(vec![between]));
    assert!(!answers(5));
    assert_eq!(topology.send(&topology.a, A, "10.81.0.66:5000").unwrap_err(), ["cross_scope"]);
}

#[test]
fn segments_fit_the_mesh_in_both_directions() {
    let topology = Topology::new();
    topology.host.ip("link set wg-jaco mtu 1300");
    topology.host.run(|| SyncDriver::new().write(&ruleset(&policy())).unwrap());
    for (client, server, address) in
        [(&topology.a, &topology.remote, REMOTE), (&topology.remote, &topology.a, A)]
    {
        let listener = server.run(|| TcpListener::bind("0.0.0.0:6000").unwrap());
        let stream = client.run(move || TcpStream::connect((address, 6_000)).unwrap());
        let (accepted, _) = listener.accept().unwrap();
        for end in [stream, accepted] {
            let segment = getsockopt(&end, TcpMaxSeg).unwrap();
            assert!(segment <= 1_260, "{segment} bytes and 40 of headers do not fit into 1300");
        }
    }
}
