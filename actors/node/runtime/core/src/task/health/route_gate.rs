//! Keeps a new instance from becoming ready while it would fail visitors whom its predecessor has
//! served (ADR 0086).

use crate::task::Assignment;
use jaco_model::Fault;
use jaco_model::entity::{Instance, RoutePorts};
use jaco_queries::{closed_route_fault, has_sidecar, lost_route_ports};
use jaco_state::State;
use std::collections::BTreeSet;

/// Returns the reason why the instance may not take over with the ports that were `found`.
pub(super) fn refusal(assignment: &Assignment, found: &RoutePorts, state: &State) -> Option<Fault> {
    let own = assignment.instance();
    if found.closed.is_empty()
        || own.status.was_ready()
        || has_sidecar(assignment.spec(), &own.service)
    {
        return None;
    }
    let predecessor = predecessor(assignment, state)?;
    let current = state.current(&own.deployment)?;
    // The routes may have changed since the revision that created the predecessor.
    let from = state.rollouts.get(&assignment.service_key()).and_then(|rollout| rollout.from);
    let earlier = state.revision(&own.deployment, from.unwrap_or(predecessor.revision));
    let earlier = earlier.unwrap_or(current);
    let was_open = &predecessor.status.route_ports.as_ref()?.open;
    let was_open = was_open - &passive_ports(assignment, predecessor, state);
    let lost =
        lost_route_ports(&earlier.spec, &current.spec, &own.service, &was_open, &found.closed);
    if lost.is_empty() {
        return None;
    }
    Some(closed_route_fault(&lost, found))
}

/// Returns the instance whose visitors this one takes over: the one that serves in its slot, or
/// else one of another version. The same version is not held back where nothing serves in its
/// place, as after a rollback or the loss of a node.
fn predecessor<'a>(assignment: &'a Assignment, state: &'a State) -> Option<&'a Instance> {
    let own = assignment.instance();
    let serving = || assignment.serving_siblings(state).map(|other| &**other);
    if let Some(old) = serving().find(|other| other.id.replica == own.id.replica) {
        return Some(old);
    }
    let is_other_version = |other: &&Instance| other.spec_hash != own.spec_hash;
    match assignment.last_ready_of_slot(state) {
        Some(last) => Some(last).filter(is_other_version),
        None => serving().find(is_other_version),
    }
}

/// Returns the ports that a replica of the predecessor's version keeps closed for good. Some
/// programs listen only in the replica that holds a lock.
fn passive_ports(assignment: &Assignment, predecessor: &Instance, state: &State) -> BTreeSet<u16> {
    assignment
        .serving_siblings(state)
        .filter(|other| other.spec_hash == predecessor.spec_hash)
        .filter_map(|other| other.status.route_ports.as_deref())
        .filter(|found| found.is_overdue)
        .flat_map(|found| found.closed.iter().copied())
        .collect()
}
