//! Tests of growing the address pool.

use crate::fixture::{self, Harness};
use crate::traffic::addresses::{deploy, init, net};
use jaco_model::command::Command;
use jaco_model::entity::{NodeFacts, NodeStatus};
use jaco_model::{ErrorCode, ReplicaId, level};

const POOL: &str = "10.80.16.0/20";

/// Returns a cluster in which deployment `d` waits for a block.
pub(crate) fn exhausted(level: u32) -> Harness {
    let mut harness = Harness::default();
    let facts = Box::new(NodeFacts {
        version: level::first_version(level),
        address: "10.1.0.5:7001".to_owned(),
        other_addresses: vec![[10, 81, 0, 5].into()],
        ..NodeFacts::default()
    });
    let report = Command::ReportNode { node: "n1".into(), status: NodeStatus::Ready, facts };
    for command in [init(POOL, 22), report, Command::raise_level(level)] {
        harness.run(command).expect("the command is accepted");
    }
    for deployment in ["a", "b", "c", "d"] {
        deploy(&mut harness, deployment, "n1");
    }
    harness
}

fn grow(pool: &str) -> Command {
    let set = [("ipam_pool".to_owned(), pool.to_owned())].into();
    Command::ChangeSettings { set, remove: [].into() }
}

pub(crate) fn hint(harness: &Harness) -> &str {
    let waiting = harness.state.replicas[&ReplicaId::from("d-web-0")].waiting.as_ref();
    waiting.and_then(|fault| fault.detail("hint")).expect("the replica waits")
}

#[test]
fn growth_in_either_direction_makes_room_and_keeps_all_addresses() {
    let mut harness = exhausted(level::FLOOR);
    assert!(hint(&harness).contains("jaco cluster set ipam_pool=10.80.0.0/19"));
    let before = harness.state.clone();
    for pool in ["10.80.0.0/19", "10.80.0.0/16"] {
        harness.run(grow(pool)).unwrap();
        let state = &harness.state;
        assert_eq!(state.pool().to_string(), pool);
        assert_eq!(state.mesh_range(), before.mesh_range());
        assert_eq!((&state.nodes, &state.instances), (&before.nodes, &before.instances));
        assert_eq!(
            (&state.blocks, &state.slot_addresses),
            (&before.blocks, &before.slot_addresses)
        );
        assert!(!state.has_same_network(&before) && !state.has_same_addresses(&before));
    }
    harness.run(fixture::schedule(vec![fixture::place("d-web-0", 1, "n1", 1)])).unwrap();
    assert_eq!(net(&harness, "d", "n1").as_deref(), Some("10.80.0.0/22"));
}

#[test]
fn an_unusable_or_equal_pool_changes_nothing() {
    let mut harness = exhausted(level::FLOOR);
    let before = harness.state.ipam();
    for (pool, code, text) in [
        ("larger", ErrorCode::ValidationFailed, "not an IPv4 prefix"),
        ("10.80.16.0/19", ErrorCode::ValidationFailed, "write 10.80.0.0/19"),
        ("10.0.0.0/7", ErrorCode::ValidationFailed, "between /8 and /20"),
        ("10.96.0.0/12", ErrorCode::ValidationFailed, "does not contain 10.80.16.0/20"),
        ("10.80.0.0/15", ErrorCode::PoolConflict, "10.81.0.5, an address of alpha"),
        ("10.0.0.0/8", ErrorCode::PoolConflict, "10.1.0.5, an address of alpha"),
    ] {
        let fault = harness.run(grow(pool)).unwrap_err();
        assert!(fault.code == code && fault.message.contains(text), "{fault:?}");
    }
    harness.run(grow(POOL)).unwrap();
    assert_eq!(harness.state.ipam(), before);
}
