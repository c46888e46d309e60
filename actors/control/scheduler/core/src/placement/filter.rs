//! Placement filters. They run in this order, and the first rejection is reported for the node:
//!
//! 1. the pause after a restore, node status and network conditions
//! 2. drain and cordon
//! 3. `placement.hosts`
//! 4. platform
//! 5. constraints
//! 6. volume drivers and data location (`volume_affinity.rs`)
//! 7. CPU, memory and generic resources
//! 8. host ports
//! 9. `max_replicas_per_node` (`select_node.rs`)
//! 10. free addresses (`address_filter.rs`)
//! 11. defects and engine conditions
//!
//! A filter runs once per pass if it depends only on the node, once per service if it also depends
//! on the spec, and once per slot if it depends on the node's allocations.

use crate::placement::capacity::{NodeCapacity, NodeIndex};
use crate::placement::requirements::{PortClaim, Resources};
use jaco_model::ReplicaId;
use jaco_model::entity::{Node, NodeFacts, NodeStatus};
use jaco_model::spec::{Constraint, PlacementPolicy, ServiceSpec};
use jaco_state::State;
use std::collections::BTreeSet;

/// Reason code: the restored cluster is paused.
pub(crate) const PAUSED: &str = "paused";

/// Reason code: the node is cordoned.
pub(crate) const CORDONED: &str = "cordoned";

/// Reason code: the node is drained.
pub(crate) const DRAINING: &str = "draining";

/// Reason code: `placement.hosts` lacks the node.
pub(crate) const NOT_IN_HOSTS: &str = "not_in_hosts";

/// Reason code: the node violates a constraint of the manifest.
pub(crate) const CONSTRAINT: &str = "constraint";

/// The reason for rejecting a node: a code from a fixed set and an optional detail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reason {
    pub(crate) code: &'static str,
    pub(crate) detail: String,
    /// Prefix length of the block that could not be allocated, if that is the reason.
    pub(crate) block: Option<u8>,
}

impl Reason {
    pub(crate) fn new(code: &'static str) -> Reason {
        Reason::with(code, String::new())
    }

    pub(crate) fn with(code: &'static str, detail: impl Into<String>) -> Reason {
        Reason { code, detail: detail.into(), block: None }
    }

    /// Formats the reason as `code` or `code: detail`.
    pub(crate) fn text(&self) -> String {
        if self.detail.is_empty() {
            return self.code.to_owned();
        }
        format!("{}: {}", self.code, self.detail)
    }
}

/// Filters 1 to 5, which depend only on the node and the spec.
pub(crate) fn check_node(node: &Node, spec: &ServiceSpec) -> Option<Reason> {
    if let Some(reason) = check_schedulable(node) {
        return Some(reason);
    }
    check_constraints(node, spec)
}

/// Filters 1 and 2, which are the same for all services.
pub(crate) fn check_available(state: &State, node: &Node) -> Option<Reason> {
    if state.is_paused() {
        return Some(Reason::new(PAUSED));
    }
    check_schedulable(node)
}

/// Checks the node's health, drain and cordon.
fn check_schedulable(node: &Node) -> Option<Reason> {
    if let Some(reason) = check_status(node) {
        return Some(reason);
    }
    if node.drain.is_some() {
        return Some(Reason::new(DRAINING));
    }
    if !node.schedulable {
        return Some(Reason::new(CORDONED));
    }
    None
}

/// Returns true if filters 3 to 5 and the volume driver check pass on every node.
pub(crate) fn accepts_any_node(spec: &ServiceSpec, drivers: &BTreeSet<&str>) -> bool {
    spec.placement.policy != PlacementPolicy::Hosts
        && spec.placement.constraints.is_empty()
        && spec.container.platform.is_none()
        && drivers.iter().all(|driver| *driver == "local")
}

/// Filters 3 to 5, whose result does not change by waiting. A node that fails them loses its
/// replica of a global service.
pub(crate) fn check_constraints(node: &Node, spec: &ServiceSpec) -> Option<Reason> {
    let placement = &spec.placement;
    if placement.policy == PlacementPolicy::Hosts && !placement.hosts.contains(&node.name) {
        return Some(Reason::new(NOT_IN_HOSTS));
    }
    if let Some(wanted) = spec.container.platform.as_deref()
        && !node.runs_platform(wanted)
    {
        return Some(Reason::with("platform", format!("wants {wanted}")));
    }
    let violated = placement.constraints.iter().find(|constraint| !node.satisfies(constraint))?;
    Some(violation(node, violated))
}

fn violation(node: &Node, constraint: &Constraint) -> Reason {
    let data = Vec::from_iter(constraint.data.iter().map(String::as_str)).join(", ");
    if data.is_empty() {
        Reason::with(CONSTRAINT, constraint.to_string())
    } else if constraint.equal {
        Reason::with("volume_elsewhere", format!("{data} is on {}", constraint.value))
    } else {
        Reason::with("volume_elsewhere", format!("{} lacks {data}", node.name))
    }
}

/// Filter 6, first part: the node must have the required volume drivers.
pub(crate) fn check_volume_drivers(node: &Node, drivers: &BTreeSet<&str>) -> Option<Reason> {
    let known = |driver: &str| node.facts.volume_drivers.iter().any(|known| known == driver);
    let missing = drivers.iter().find(|driver| **driver != "local" && !known(driver));
    missing.map(|driver| Reason::with("volume_driver", *driver))
}

/// Filter 11: the things that the host cannot do, then the state of its engine.
pub(crate) fn check_fitness(state: &State, node: &Node) -> Option<Reason> {
    if let Some(defect) = state.barring_defect(node) {
        return Some(Reason::new(defect.as_str()));
    }
    check_conditions(node, &Node::ENGINE_CONDITIONS)
}

fn check_status(node: &Node) -> Option<Reason> {
    match node.status {
        NodeStatus::Down => Some(Reason::new("node_down")),
        NodeStatus::Joining => Some(Reason::new("node_not_ready")),
        NodeStatus::Ready => check_conditions(node, &Node::NETWORK_CONDITIONS),
    }
}

/// Returns the first of `conditions` that the node reports.
fn check_conditions(node: &Node, conditions: &[&'static str]) -> Option<Reason> {
    conditions.iter().copied().find(|condition| node.has_condition(condition)).map(Reason::new)
}

/// Resources that a slot releases on a node before its next instance starts there.
#[derive(Clone, Debug, Default)]
pub(crate) struct Freed<'a> {
    pub(crate) node: Option<NodeIndex>,
    pub(crate) resources: Resources,
    pub(crate) replica: Option<&'a ReplicaId>,
}

/// Filter 7: cpu, memory and generic resources.
pub(crate) fn check_resources(
    candidate: &NodeCapacity<'_>,
    wanted: &Resources,
    freed: &Resources,
) -> Option<Reason> {
    let NodeFacts { capacity, reserved, .. } = &candidate.node.facts;
    let left = |total: u64, kept: u64, used: u64, freed: u64| {
        total.saturating_sub(kept).saturating_sub(used.saturating_sub(freed))
    };
    let cpu = left(
        capacity.cpu_milli,
        reserved.cpu_milli,
        candidate.allocated.used.cpu_milli,
        freed.cpu_milli,
    );
    if wanted.cpu_milli > cpu {
        let detail = format!("want {}m, free {cpu}m", wanted.cpu_milli);
        return Some(Reason::with("insufficient_cpu", detail));
    }
    let memory =
        left(capacity.memory, reserved.memory, candidate.allocated.used.memory, freed.memory);
    if wanted.memory > memory {
        let detail = format!("want {}, free {}", mebibytes(wanted.memory), mebibytes(memory));
        return Some(Reason::with("insufficient_memory", detail));
    }
    for (kind, amount) in &wanted.generic {
        let total = capacity.generic.get(kind).copied().unwrap_or(0);
        let kept = reserved.generic.get(kind).copied().unwrap_or(0);
        let free =
            left(total, kept, candidate.allocated.used.generic_of(kind), freed.generic_of(kind));
        if *amount > free {
            let detail = format!("want {amount} {kind}, free {free}");
            return Some(Reason::with("insufficient_generic", detail));
        }
    }
    None
}

/// Builds the rejection of filter 7 for measured memory. It omits the free amount, which changes
/// with every sample: each changed reason costs a log entry.
pub(crate) fn insufficient_measured_memory(footprint: u64) -> Reason {
    Reason::with(
        "insufficient_memory",
        format!("it used {}, more than is free", mebibytes(footprint)),
    )
}

fn mebibytes(bytes: u64) -> String {
    if bytes < 1 << 20 {
        return format!("{bytes}B");
    }
    format!("{}Mi", bytes >> 20)
}

/// Filter 8: ports that another instance of the node publishes through Docker.
pub(crate) fn check_ports(
    candidate: &NodeCapacity<'_>,
    wanted: &[PortClaim],
    own: Option<&ReplicaId>,
) -> Option<Reason> {
    let taken = wanted.iter().find(|claim| candidate.allocated.port_taken(claim, own));
    taken.map(|claim| Reason::with("port_in_use", claim.text()))
}
