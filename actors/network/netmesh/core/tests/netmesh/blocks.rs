//! Tests that allocated blocks become the allowed IPs of peers.

use crate::fixture::{key, net};
use crate::state::node;
use jaco_fixtures as fixtures;
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::Ipam;
use jaco_model::spec::NetworkSpec;
use jaco_netmesh_core::{Settings, desired};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

fn run(state: &mut State, command: Command) {
    let index = state.applied_index + 1;
    let envelope =
        fixtures::envelope(index.into(), fixtures::START + index * 1_000, "local", command);
    jaco_state::apply(state, index, &envelope).result.unwrap();
}

fn init() -> Command {
    fixtures::init("c0ffee", node(1, "192.168.1.1:7001"), Some(Ipam::default()))
}

/// A deployment with one replica on the first node.
fn deploy(state: &mut State, deployment: &str) {
    let mut spec = fixtures::deployment(deployment, &[fixtures::service("web", &["_default"])]);
    spec.networks.insert("_default".to_owned(), NetworkSpec::default());
    run(state, fixtures::apply(spec));
    run(state, fixtures::schedule(vec![fixtures::add_replica(deployment, "web", 0)]));
    let place = fixtures::place(&format!("{deployment}-web-0"), 1, "n1", 1);
    run(state, fixtures::schedule(vec![place]));
}

#[test]
fn blocks_of_a_node_are_prefixes_of_its_peer() {
    let mut state = State::default();
    run(&mut state, init());
    let mut first = node(1, "192.168.1.1:7001");
    first.mesh_address = state.nodes[&NodeId::new("n1")].mesh_address;
    let second = node(2, "192.168.1.2:7001");
    for node in [first, second] {
        state.nodes.insert(node.id.clone(), Arc::new(node));
    }
    let settings = Settings { me: NodeId::new("n2"), port: 51820, mtu: None, seed: 0 };
    let allowed = |state: &State| desired(state, &settings).unwrap().peers[&key(1)].allowed.clone();
    assert_eq!(allowed(&state), BTreeSet::from([net("10.80.0.1/32")]));
    deploy(&mut state, "a");
    assert_eq!(allowed(&state), BTreeSet::from([net("10.80.0.1/32"), net("10.80.32.0/26")]));
    deploy(&mut state, "b");
    assert_eq!(allowed(&state), BTreeSet::from([net("10.80.0.1/32"), net("10.80.32.0/25")]));
    // A node's own blocks are not assigned to any of its peers.
    let own = Settings { me: NodeId::new("n1"), ..settings };
    let mesh = desired(&state, &own).unwrap();
    assert_eq!(mesh.peers[&key(2)].allowed, BTreeSet::from([net("10.80.0.2/32")]));
}
