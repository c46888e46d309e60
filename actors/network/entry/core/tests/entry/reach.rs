//! The entry and its records leave the nodes that visitors cannot reach.

use crate::lan::Lan;
use crate::script::run;
use jaco_entry_core::{Family, Input};
use jaco_model::entity::{MeshFacts, MeshKind, Node};
use jaco_queries::wanted_entry_records;
use std::net::SocketAddr;
use std::sync::Arc;

const ADDRESS: &str = "set address=192.168.1.50";
const NAMES: &str = "set names=shop.test";
const ALL: &str = "192.168.1.10 192.168.1.11 192.168.1.12 fd00::10 fd00::11 fd00::12";
const WITHOUT_N0: &str = "192.168.1.11 192.168.1.12 fd00::11 fd00::12";

/// Returns hosts whose own addresses are their public ones, and whose pings are out of step.
fn lan_with(setting: &str, prepare: impl FnOnce(&mut Lan)) -> Lan {
    let mut lan = Lan::new();
    for (at, host) in lan.hosts.iter_mut().enumerate() {
        let own = [format!("192.168.1.1{at}"), format!("fd00::1{at}")];
        host.settings.public = own.map(|address| address.parse().unwrap()).into();
        host.loses_pings = false;
    }
    prepare(&mut lan);
    run(&mut lan, setting);
    for at in 0..3 {
        lan.start(at);
        lan.wait(600);
    }
    lan.wait(4_100);
    lan
}

fn records(lan: &Lan) -> String {
    let wanted = wanted_entry_records(&lan.state, lan.state.cluster_time()).unwrap();
    Vec::from_iter(wanted.addresses.iter().map(ToString::to_string)).join(" ")
}

#[test]
fn a_node_without_carrier_leaves_the_names_unless_all_have_none() {
    let mut lan = lan_with(NAMES, |_| {});
    run(&mut lan, "n0 unplugged");
    assert_eq!(records(&lan), WITHOUT_N0);
    lan.hosts[0].own_addresses.clear();
    run(&mut lan, "n0 unrouted");
    assert_eq!(records(&lan), WITHOUT_N0, "a network manager has cleared the interface");
    run(&mut lan, "n0 plugged");
    assert_eq!(records(&lan), ALL);

    let mut lan = lan_with(NAMES, |_| {});
    for line in ["n0 unplugged", "n1 unplugged", "n2 unplugged"] {
        run(&mut lan, line);
    }
    assert_eq!(records(&lan), ALL);
}

#[test]
fn a_node_that_listens_only_on_ipv4_gets_no_aaaa_record() {
    let listeners: [SocketAddr; 2] = ["0.0.0.0:80", "[::1]:80"].map(|at| at.parse().unwrap());
    let only_family = Family::only_one_of(&listeners, &[]);
    let mut lan = lan_with(NAMES, |lan| lan.hosts[0].settings.only_family = only_family);
    lan.hosts[1].tell(Input::Ipv6Closed(true));
    lan.wait(0);
    assert_eq!(records(&lan), "192.168.1.10 192.168.1.11 192.168.1.12 fd00::12");
    lan.hosts[1].tell(Input::Ipv6Closed(false));
    lan.wait(0);
    assert_eq!(records(&lan), "192.168.1.10 192.168.1.11 192.168.1.12 fd00::11 fd00::12");

    run(&mut lan, "set nodes=n0");
    run(&mut lan, "set address=192.168.1.50,fd00::50");
    lan.wait(5_000);
    assert_eq!(records(&lan), "192.168.1.50");
}

#[test]
fn a_holder_whose_uplink_drops_all_packets_gives_the_address_up() {
    let mut lan = lan_with(ADDRESS, |_| {});
    run(&mut lan, "n0 split");
    lan.wait(10_000);
    assert!(!lan.hosts[0].assigned.is_empty(), "a short outage moves nothing");
    lan.wait(10_000);
    assert!(lan.hosts[0].assigned.is_empty());
    assert_eq!(lan.answering(), ["n1"]);
}

#[test]
fn without_a_gateway_the_nodes_ping_each_other_unless_the_daemons_use_that_link() {
    for (subnet, remaining) in [("10.0.0", WITHOUT_N0), ("192.168.1", ALL)] {
        let mut lan = lan_with(NAMES, |lan| {
            for (at, node) in lan.state.nodes.clone().values().enumerate() {
                let mut node = Node::clone(node);
                node.facts.address = format!("{subnet}.1{at}:7001");
                lan.state.nodes.insert(node.id.clone(), Arc::new(node));
                run(lan, &format!("n{at} unrouted"));
            }
        });
        run(&mut lan, "n0 split");
        lan.wait(20_000);
        assert_eq!(records(&lan), remaining, "members in {subnet}");
    }
}

#[test]
fn a_silent_node_stays_out_of_the_names_through_a_restart_until_it_gets_answers() {
    let mut lan = lan_with(NAMES, |_| {});
    for line in ["n0 split", "wait 20", "n0 started", "wait 3"] {
        run(&mut lan, line);
    }
    assert_eq!(records(&lan), WITHOUT_N0);
    run(&mut lan, "n0 healed");
    lan.wait(10_000);
    assert_eq!(records(&lan), ALL);
}

#[test]
fn a_gateway_that_falls_silent_for_all_takes_no_node_out_at_any_moment() {
    let mut lan = lan_with(NAMES, |_| {});
    for is_silent in [true, false] {
        lan.hosts.iter_mut().for_each(|host| host.loses_pings = is_silent);
        for _ in 0..100 {
            lan.wait(200);
            assert_eq!(records(&lan), ALL);
        }
    }
}

#[test]
fn a_gateway_that_has_never_answered_proves_nothing() {
    let mut lan = lan_with(ADDRESS, |lan| lan.hosts[0].loses_pings = true);
    let index = lan.state.applied_index;
    lan.wait(60_000);
    assert_eq!(lan.answering(), ["n0"]);
    assert_eq!(lan.state.applied_index, index, "pings write nothing to the log");
}

#[test]
fn the_entry_and_the_names_leave_an_avoided_node() {
    let mut lan = lan_with(NAMES, |_| {});
    for node in lan.state.nodes.clone().values() {
        let mut node = Node::clone(node);
        node.facts.mesh = Some(MeshFacts {
            public_key: String::new(),
            port: 51_820,
            kind: MeshKind::Kernel,
            mtu: 1_420,
        });
        node.paths.is_avoided = node.name.as_str() == "n0";
        lan.state.nodes.insert(node.id.clone(), Arc::new(node));
    }
    run(&mut lan, "n2 connected");
    assert_eq!(records(&lan), WITHOUT_N0);
    assert_eq!(lan.state.entry_holder().unwrap().name.as_str(), "n1");
}

#[test]
fn events_record_the_moves() {
    let mut lan = lan_with(ADDRESS, |_| {});
    run(&mut lan, "n0 stopping");
    let moves = lan.state.events.values().filter(|event| event.to == "entry_moved");
    let lines = moves.map(|event| format!("{} {}", event.host.as_ref().unwrap(), event.message));
    assert_eq!(
        Vec::from_iter(lines),
        ["n0 takes the entry", "n1 takes the entry from n0 (stopping)"]
    );
}
