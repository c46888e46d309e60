//! The addresses of slots: their lifetime, and the containers they lead to.

use crate::fixture::{Bench, node};
use crate::script::{Line, command};
use jaco_model::command::Command;
use jaco_model::entity::{NodeFacts, NodeStatus};
use jaco_model::{NodeId, level};

/// Two replicas that were placed before slots had addresses.
pub(crate) fn upgraded() -> Bench {
    upgraded_with("web,n=2")
}

fn upgraded_with(web: &str) -> Bench {
    let mut bench = Bench::default();
    run(
        &mut bench,
        &format!("init id=1; apply shop {web}; step add shop web 0; step add shop web 1"),
    );
    run(&mut bench, "step place shop-web-0 1 n1 1; step place shop-web-1 1 n1 1");
    assert!(bench.state.slot_addresses.is_empty());
    let version = level::first_version(level::SLOT_ADDRESSES);
    let facts = Box::new(NodeFacts { version, ..node("n1", "alpha").facts });
    bench.run_numbered(Command::ReportNode {
        node: NodeId::from("n1"),
        status: NodeStatus::Ready,
        facts,
    });
    bench.run_numbered(Command::RaiseFeatureLevel { level: level::SLOT_ADDRESSES });
    bench
}

/// Runs script lines. Returns the targets of slot 0 and slot 1 as (slot, generation).
fn run(bench: &mut Bench, lines: &str) -> Vec<(u8, u8)> {
    for line in lines.split("; ").map(Line::new) {
        let mut command = command(bench, &line);
        if let Command::Report { instances, .. } = &mut command {
            for report in instances {
                let address = report.id.to_string().replace("shop-web-", "10.0.").replace('g', "");
                report.addresses.insert("_default".to_owned(), address);

                report.last_health_at = Some(report.at);
            }
        }
        bench.run_numbered(command);
        bench.state.check().expect("the invariants hold");
    }
    let targets = bench.state.slot_targets(&NodeId::from("n1"), &[].into()).into_values().rev();
    targets.map(|target| (target.octets()[2], target.octets()[3])).collect()
}

#[test]
fn an_address_follows_its_slot_and_outlives_it() {
    let mut bench = upgraded();
    let addresses = bench.state.slot_addresses.clone();
    for (lines, targets) in [
        ("report n1 shop-web-0.g1=starting shop-web-1.g1=starting", [(0, 1), (1, 1)]),
        ("report n1 shop-web-1.g1=running", [(1, 1), (1, 1)]),
        ("report n1 shop-web-0.g1=running", [(0, 1), (1, 1)]),
        ("step place shop-web-0 2 n1 1; report n1 shop-web-0.g2=starting", [(0, 1), (1, 1)]),
        ("report n1 shop-web-0.g2=running", [(0, 2), (1, 1)]),
        ("report n1 shop-web-0.g2=stopped; step retire shop-web-1.g1", [(0, 1), (0, 1)]),
        ("report n1 shop-web-1.g1=stopped; step remove shop-web-1", [(0, 1), (0, 1)]),
        // The last one takes connections until its process ends.
        ("apply shop other,n=0; step retire shop-web-0.g1", [(0, 1), (0, 1)]),
    ] {
        assert_eq!(run(&mut bench, lines), targets, "{lines}");
        assert_eq!(bench.state.slot_addresses, addresses, "{lines}");
    }
    assert_eq!(run(&mut bench, "report n1 shop-web-0.g1=stopped"), []);
    run(&mut bench, "step remove shop-web-0");
    assert_eq!((bench.state.slot_addresses.len(), bench.state.quarantine.len()), (0, 2));
}

#[test]
fn a_member_with_data_has_a_stand_in_only_while_it_is_replaced() {
    let mut bench = upgraded_with("web,n=2,mount=data volume=data:");
    assert_eq!(
        run(&mut bench, "report n1 shop-web-0.g1=degraded shop-web-1.g1=running"),
        [(0, 1), (1, 1)]
    );
    assert_eq!(run(&mut bench, "report n1 shop-web-0.g1=pending"), [(1, 1)]);
    assert_eq!(run(&mut bench, "step retire shop-web-0.g1"), [(1, 1), (1, 1)]);
}

#[test]
fn a_node_knows_its_own_containers_better_than_the_state() {
    let mut bench = upgraded();
    run(&mut bench, "report n1 shop-web-0.g1=running");
    let recreated = [("_default".to_owned(), "10.0.0.9".to_owned())].into();
    let seats = [(crate::fixture::instance("shop-web-0.g1"), recreated)].into();
    let targets = bench.state.slot_targets(&NodeId::from("n1"), &seats);
    assert_eq!(targets.values().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.0.9"; 2]);
}
