//! Tests of the lifetime and targets of slot addresses.

use crate::fixture::{Harness, node};
use crate::script::{Line, command};
use jaco_model::command::Command;
use jaco_model::entity::{Instance, InstanceState, NodeFacts, NodeStatus};
use jaco_model::{NodeId, level};
use jaco_queries::slot_targets;

/// Returns a state with two replicas that were placed before the feature level allowed slot
/// addresses.
pub(crate) fn upgraded() -> Harness {
    upgraded_with("web,n=2")
}

fn upgraded_with(web: &str) -> Harness {
    let mut harness = Harness::default();
    run(
        &mut harness,
        &format!("init id=1; apply shop {web}; step add shop web 0; step add shop web 1"),
    );
    run(&mut harness, "step place shop-web-0 1 n1 1; step place shop-web-1 1 n1 1");
    assert!(harness.state.slot_addresses.is_empty());
    let version = level::first_version(5);
    let facts = Box::new(NodeFacts { version, ..node("n1", "alpha").facts });
    harness.apply(Command::ReportNode {
        node: NodeId::from("n1"),
        status: NodeStatus::Ready,
        facts,
    });
    harness.apply(Command::raise_level(5));
    harness
}

/// Runs script lines. Returns the targets of slot 0 and slot 1 as (slot, generation).
fn run(harness: &mut Harness, lines: &str) -> Vec<(u8, u8)> {
    for line in lines.split("; ").map(Line::new) {
        let mut command = command(harness, &line);
        if let Command::Report { instances, .. } = &mut command {
            for report in instances {
                let address = report.id.to_string().replace("shop-web-", "10.0.").replace('g', "");
                report.addresses.insert("_default".to_owned(), address);

                report.last_health_at = Some(report.at);
            }
        }
        harness.apply(command);
        harness.state.check().expect("the invariants hold");
    }
    targets(harness, &[])
}

fn targets(harness: &Harness, suspects: &[&str]) -> Vec<(u8, u8)> {
    let suspects = suspects.iter().copied().map(NodeId::from).collect();
    let targets = slot_targets(&harness.state, &NodeId::from("n1"), &[].into(), &suspects);
    targets.into_values().rev().map(|target| (target.octets()[2], target.octets()[3])).collect()
}

#[test]
fn an_address_follows_its_slot_and_outlives_it() {
    let mut harness = upgraded();
    let addresses = harness.state.slot_addresses.clone();
    for (lines, targets) in [
        ("report n1 shop-web-0.g1=starting shop-web-1.g1=starting", [(0, 1), (1, 1)]),
        ("report n1 shop-web-1.g1=running", [(1, 1), (1, 1)]),
        ("report n1 shop-web-0.g1=running", [(0, 1), (1, 1)]),
        ("step place shop-web-0 2 n1 1; report n1 shop-web-0.g2=starting", [(0, 1), (1, 1)]),
        ("report n1 shop-web-0.g2=running", [(0, 2), (1, 1)]),
        ("report n1 shop-web-0.g2=stopped; step retire shop-web-1.g1", [(0, 1), (0, 1)]),
        ("report n1 shop-web-1.g1=stopped; step remove shop-web-1", [(0, 1), (0, 1)]),
        // The last instance accepts connections until its process exits.
        ("apply shop other,n=0; step retire shop-web-0.g1", [(0, 1), (0, 1)]),
    ] {
        assert_eq!(run(&mut harness, lines), targets, "{lines}");
        assert_eq!(harness.state.slot_addresses, addresses, "{lines}");
    }
    assert_eq!(run(&mut harness, "report n1 shop-web-0.g1=stopped"), []);
    run(&mut harness, "step remove shop-web-0");
    assert_eq!((harness.state.slot_addresses.len(), harness.state.quarantine.len()), (0, 2));
}

#[test]
fn a_stateful_slot_is_redirected_only_while_it_is_replaced() {
    let mut harness = upgraded_with("web,n=2,mount=data volume=data:");
    assert_eq!(
        run(&mut harness, "report n1 shop-web-0.g1=degraded shop-web-1.g1=running"),
        [(0, 1), (1, 1)]
    );
    assert_eq!(run(&mut harness, "report n1 shop-web-0.g1=pending"), [(1, 1)]);
    assert_eq!(run(&mut harness, "step retire shop-web-0.g1"), [(1, 1), (1, 1)]);
}

#[test]
fn local_addresses_override_the_replicated_state() {
    let mut harness = upgraded();
    run(&mut harness, "report n1 shop-web-0.g1=running");
    let recreated = [("_default".to_owned(), "10.0.0.9".to_owned())].into();
    let local = [(crate::fixture::instance("shop-web-0.g1"), recreated)].into();
    let targets = slot_targets(&harness.state, &NodeId::from("n1"), &local, &[].into());
    assert_eq!(targets.values().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.0.9"; 2]);
}

#[test]
fn a_replica_on_a_suspect_node_is_the_target_while_no_other_is_ready() {
    let mut harness = upgraded();
    run(&mut harness, "report n1 shop-web-0.g1=running shop-web-1.g1=starting");
    let id = crate::fixture::instance("shop-web-0.g1");
    let moved = Instance { node: "n2".into(), ..harness.state.instances[&id].as_ref().clone() };
    harness.state.nodes.insert("n2".into(), node("n2", "beta").into());
    harness.state.instances.insert(id, moved.into());
    assert_eq!(targets(&harness, &["n2"]), [(0, 1), (0, 1)]);
    let other = &mut harness.state.instances[&crate::fixture::instance("shop-web-1.g1")];
    std::sync::Arc::make_mut(other).status.state = InstanceState::Running;
    assert_eq!(targets(&harness, &["n2"]), [(1, 1), (1, 1)]);
    assert_eq!(targets(&harness, &[]), [(0, 1), (1, 1)]);
}
