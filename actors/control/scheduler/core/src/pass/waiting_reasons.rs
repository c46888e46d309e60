//! Waiting reasons: the errors that explain why a slot has no up-to-date instance.

use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::placement::address_filter::POOL_EXHAUSTED;
use crate::placement::capacity::ClusterCapacity;
use crate::placement::filter::{PAUSED, Reason};
use crate::placement::select_node::Rejections;
use jaco_model::entity::NodeStatus;
use jaco_model::spec::{PlacementPolicy, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeName, ServiceName};
use std::collections::BTreeMap;

/// Maximum number of nodes listed by name. The rest are counted per reason.
const NODES_NAMED: usize = 50;

/// Adds a step for each waiting reason of the service that has changed.
pub(crate) fn store(service: &Service<'_>, decisions: &mut Decisions<'_>, revisit: &mut Revisit) {
    for slot in &service.slots {
        let reason = slot.waiting_reason.as_ref();
        if reason.is_some() {
            revisit.mark_contending();
        }
        let stored = slot.replica.and_then(|replica| replica.waiting.as_ref());
        let is_cleared_by_placement = slot.placed && reason.is_none();
        if stored != reason && !is_cleared_by_placement {
            decisions.explain(&slot.id, reason.cloned());
        }
    }
}

/// Builds the reason for a slot that fits on no node.
pub(crate) fn unplaced(
    spec: &ServiceSpec,
    cluster: &ClusterCapacity<'_>,
    rejections: &Rejections<'_>,
) -> Fault {
    if rejections.iter().any(|(_, reason)| reason.code == PAUSED) {
        return cluster_paused();
    }
    let mut fault = match code(spec, rejections) {
        ErrorCode::SubnetPoolExhausted => cluster.addresses.exhausted(rejections),
        ErrorCode::VolumeWaiting => awaits_data(rejections),
        code => no_node_fits(code, rejections),
    };
    if fault.code == ErrorCode::CannotSatisfyHostPlacement {
        fault = fault.with("missing", missing_hosts(spec, cluster).join(", "));
    }
    with_rejections(fault, rejections)
}

fn cluster_paused() -> Fault {
    let message = "the restored cluster is paused until `jaco cluster resume`";
    Fault::new(ErrorCode::Unschedulable, message).during_pause()
}

fn awaits_data(rejections: &Rejections<'_>) -> Fault {
    match rejections.iter().find(|(_, reason)| reason.code.starts_with("volume_")) {
        Some((_, reason)) => Fault::new(ErrorCode::VolumeWaiting, reason.detail.clone()),
        None => no_node_fits(ErrorCode::VolumeWaiting, rejections),
    }
}

fn no_node_fits(code: ErrorCode, rejections: &Rejections<'_>) -> Fault {
    Fault::new(code, format!("0 of {} nodes fit", rejections.len()))
}

/// Adds the reason of each node as a detail.
fn with_rejections(mut fault: Fault, rejections: &Rejections<'_>) -> Fault {
    let mut grouped: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, (name, reason)) in rejections.iter().enumerate() {
        if index < NODES_NAMED {
            fault = fault.with_node_reason(name.as_str(), &reason.text());
        } else {
            *grouped.entry(reason.code).or_default() += 1;
        }
    }
    if !grouped.is_empty() {
        let groups: Vec<_> =
            grouped.iter().map(|(code, count)| format!("{code}: {count}")).collect();
        fault = fault.with("others", groups.join(", "));
    }
    fault
}

/// Builds the reason for a slot whose ready instance cannot be stopped because of
/// `max_unavailable`.
pub(crate) fn max_unavailable_reached(service: &Service<'_>, unavailable: u32) -> Fault {
    let ready = service.slots.iter().filter(|slot| slot.is_ready()).count();
    let wanted = service.n_wanted;
    let message = format!(
        "held: {ready} of {wanted} replicas are ready and at most {unavailable} may be unavailable"
    );
    Fault::new(ErrorCode::Unschedulable, message).with("reason", "rollout_invariant_hold")
}

/// Builds the reason for a slot that waits for the update of a service with the same image.
pub(crate) fn awaits_sibling(sibling: &ServiceName) -> Fault {
    let message =
        format!("waits until {sibling}, which has the same image, serves its new version");
    let fault = Fault::new(ErrorCode::DependsOnUnmet, message).with_dependency(sibling);
    fault.with("hint", "update_config.parallelism: 0 does not wait")
}

/// Builds the reason for a slot or run that joins a namespace which it cannot reach yet.
pub(crate) fn awaits_namespace_owner(owner: &ServiceName) -> Fault {
    let message = format!("waits for {owner}, whose namespace it joins");
    Fault::new(ErrorCode::DependsOnUnmet, message).with_dependency(owner)
}

fn code(spec: &ServiceSpec, rejections: &Rejections<'_>) -> ErrorCode {
    let is = |code: &str| rejections.iter().any(|(_, reason)| reason.code == code);
    let unavailable = |reason: &Reason| {
        matches!(reason.code, "node_down" | "node_not_ready" | "cordoned" | "draining")
    };
    if is("volume_lost") || is("volume_unclear") {
        return ErrorCode::VolumeWaiting;
    }
    if is("volume_elsewhere") && rejections.iter().any(|(_, reason)| unavailable(reason)) {
        return ErrorCode::VolumeWaiting;
    }
    let pinned = spec.placement.policy == PlacementPolicy::Hosts;
    let listed = |name| spec.placement.hosts.contains(name);
    if pinned && rejections.iter().any(|(name, reason)| listed(*name) && unavailable(reason)) {
        return ErrorCode::CannotSatisfyHostPlacement;
    }
    if is(POOL_EXHAUSTED) {
        return ErrorCode::SubnetPoolExhausted;
    }
    ErrorCode::Unschedulable
}

/// Returns the hosts in `placement.hosts` that cannot accept replicas.
fn missing_hosts<'a>(spec: &'a ServiceSpec, cluster: &ClusterCapacity<'_>) -> Vec<&'a str> {
    let is_schedulable = |name: &NodeName| {
        cluster.nodes().iter().any(|candidate| {
            candidate.node.name == *name
                && candidate.node.schedulable
                && candidate.node.status == NodeStatus::Ready
        })
    };
    let hosts = spec.placement.hosts.iter().filter(|name| !is_schedulable(name));
    hosts.map(|name| name.as_str()).collect()
}
