//! Tests of the replacement of outdated networks.

use super::*;
use crate::BridgePlan;
use std::assert_matches;

const NAME: &str = "jaco_shop_front";

fn plan(subnet: &str, revision: &str) -> NetworkPlan {
    let subnet: Ipv4Net = subnet.parse().unwrap();
    let bridge = BridgePlan {
        subnet,
        gateway: subnet.network(),
        options: BTreeMap::new(),
        revision: revision.to_owned(),
    };
    NetworkPlan {
        name: NAME.to_owned(),
        labels: BTreeMap::new(),
        internal: false,
        bridge: Some(bridge),
    }
}

/// Resources after observing one network.
fn seen(subnet: &str, revision: Option<&str>) -> Resources {
    let label = |text: &str| (Label::BridgeRevision.key().to_owned(), text.to_owned());
    let labels = revision.map(label).into_iter().collect();
    let network = ObservedNetwork { name: NAME.to_owned(), labels, subnet: subnet.to_owned() };
    let mut resources = Resources::default();
    resources.observe(&[network], &[]);
    resources
}

/// Ensures the network, and returns the result with the issued effect.
fn ensure_network(
    resources: &mut Resources,
    plan: &NetworkPlan,
    is_attached: bool,
    strict: bool,
) -> (Availability, Option<Effect>) {
    let attached = if is_attached { BTreeSet::from([NAME.to_owned()]) } else { BTreeSet::new() };
    let mut ops = Operations::default();
    let result = resources.ensure_network(plan, &attached, strict, &mut ops);
    (result, ops.take().pop())
}

fn has_failed(result: &(Availability, Option<Effect>)) -> bool {
    matches!(result, (Availability::Failed(fault), None) if fault.reason.contains(NAME))
}

#[test]
fn a_network_as_planned_or_without_a_plan_is_used() {
    let planned = plan("10.80.32.0/26", "r1");
    let mut resources = seen("10.80.32.0/26", Some("r1"));
    let result = ensure_network(&mut resources, &planned, false, true);
    assert_matches!(result, (Availability::Ready, None));
    let unplanned = NetworkPlan { bridge: None, ..planned };
    let result = ensure_network(&mut seen("172.18.0.0/16", None), &unplanned, false, true);
    assert_matches!(result, (Availability::Ready, None));
}

#[test]
fn an_unused_outdated_network_is_replaced() {
    for (subnet, revision) in [("10.80.32.0/26", Some("r0")), ("172.18.0.0/16", None)] {
        let planned = plan("10.80.32.0/26", "r1");
        let mut resources = seen(subnet, revision);
        let result = ensure_network(&mut resources, &planned, false, true);
        let (Availability::Pending, Some(Effect::RemoveNetwork { op, .. })) = result else {
            panic!("{result:?}")
        };
        resources.network_finished(NAME, op, Ok(()));
        let result = ensure_network(&mut resources, &planned, false, true);
        let (Availability::Pending, Some(Effect::EnsureNetwork { op, .. })) = result else {
            panic!("{result:?}")
        };
        assert_eq!(resources.subnet(NAME), None);
        resources.network_finished(NAME, op, Ok(()));
        assert_eq!(resources.subnet(NAME), planned.bridge.as_ref().map(|bridge| bridge.subnet));
        let result = ensure_network(&mut resources, &planned, false, true);
        assert_matches!(result, (Availability::Ready, None));
    }
}

#[test]
fn an_outdated_network_in_use_is_kept_unless_its_subnet_differs() {
    let planned = plan("10.80.32.0/26", "r1");
    let result = ensure_network(&mut seen("10.80.32.0/26", Some("r0")), &planned, true, true);
    assert_matches!(result, (Availability::Ready, None));
    let result = ensure_network(&mut seen("172.18.0.0/16", None), &planned, true, false);
    assert_matches!(result, (Availability::Ready, None));
    assert!(has_failed(&ensure_network(&mut seen("172.18.0.0/16", None), &planned, true, true)));
}

#[test]
fn a_failed_removal_is_not_retried_before_the_next_observation() {
    let planned = plan("10.80.32.0/26", "r1");
    let mut resources = seen("172.18.0.0/16", None);
    let result = ensure_network(&mut resources, &planned, false, true);
    let (_, Some(Effect::RemoveNetwork { op, .. })) = result else { panic!("{result:?}") };
    let reason = "active endpoints".to_owned();
    let fault = EngineFault { op: "remove network", reason, retry: true };
    resources.network_finished(NAME, op, Err(fault));
    assert!(has_failed(&ensure_network(&mut resources, &planned, false, true)));
    assert_matches!(
        ensure_network(&mut resources, &planned, false, false),
        (Availability::Ready, None)
    );
}
