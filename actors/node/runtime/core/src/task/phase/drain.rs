//! [`Traffic`]: the length of a retired replica's drain, and the connections that prolong it.

use crate::Effect;
use crate::context::Context;
use crate::task::{Assignment, TrackedContainer};
use jaco_kit_core::OpId;
use jaco_model::entity::Desired;
use jaco_queries::was_given_up;
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval between connection counts while draining.
pub(super) const COUNT_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest and the longest wait for HTTP requests in flight, while nothing else serves.
const SHORT_DRAIN_MIN: Duration = Duration::from_millis(50);
const SHORT_DRAIN_MAX: Duration = Duration::from_secs(5);

/// The longest time that other containers may cache an address that is not a slot's.
const DNS_TTL: Duration = Duration::from_secs(5);

/// The ways in which requests reach one replica.
#[derive(Debug)]
pub(super) struct Traffic<'a> {
    assignment: &'a Assignment,
    has_anonymous_volumes: bool,
}

impl<'a> Traffic<'a> {
    pub(super) fn to(assignment: &'a Assignment, container: &TrackedContainer) -> Traffic<'a> {
        Traffic { assignment, has_anonymous_volumes: container.has_anonymous_volumes() }
    }

    /// The times from retirement to the first count and to the latest stop signal, or `None` to skip
    /// draining.
    pub(super) fn drain_times(&self, cx: &Context<'_>) -> Option<(Duration, Duration)> {
        // It is in no route, and whatever its local clients still write is lost.
        if was_given_up(cx.state, self.assignment.id()) {
            return None;
        }
        let most = self.assignment.service().drain_timeout.std();
        let is_routed = !self.assignment.routed_ports().is_empty();
        if self.has_moved(cx) && self.is_called_directly(cx.state) {
            return Some((cx.settings.drain + DNS_TTL, most));
        }
        if self.drain_causes_downtime(cx.state) {
            if !is_routed {
                return None;
            }
            return Some((SHORT_DRAIN_MIN, most.min(SHORT_DRAIN_MAX)));
        }
        if self.assignment.has_serving_sibling(cx.state) {
            // It takes two counts to see that no new connections arrive.
            return Some((cx.settings.drain.saturating_sub(COUNT_INTERVAL), most));
        }
        if is_routed || self.assignment.has_ingress_port() {
            return Some((cx.settings.drain, most));
        }
        None
    }

    /// Counts the connections that the drain waits for.
    pub(super) fn count_connections(&self, container: &str, cx: &mut Context<'_>) -> OpId {
        let assignment = self.assignment;
        let scopes = assignment.spec().scopes_of(assignment.service());
        let gateways =
            scopes.iter().filter_map(|scope| Some(cx.state.block(scope, &cx.host.node)?.gateway()));
        let nodes = cx.state.nodes.values().filter_map(|node| node.mesh_address);
        let mut from: BTreeSet<_> = gateways.chain(nodes).collect();
        let mut ports = BTreeSet::new();
        let mut outside = None;
        if self.drain_causes_downtime(cx.state) {
            // Database clients stay connected indefinitely, so wait only for HTTP requests.
            ports = assignment.routed_ports();
        } else {
            let slots =
                cx.state.slot_addresses.values().filter(|slot| scopes.contains(&slot.scope));
            from.extend(slots.map(|slot| slot.address));
            if assignment.has_ingress_port() {
                outside = Some(cx.state.ipam().pool);
            }
        }
        cx.ops.issue_for(assignment.id(), |op| Effect::CountConnections {
            op,
            container: container.to_owned(),
            ports,
            from,
            outside,
        })
    }

    /// Returns true if nothing serves until it has stopped: every moment of draining is downtime.
    fn drain_causes_downtime(&self, state: &State) -> bool {
        let mut slot = state.instances_of(&self.assignment.id().replica);
        // A stop-first successor that is not staged is placed only after this one is gone, and so is
        // one after a switch of the data.
        let has_successor = slot.any(|next| next.desired == Desired::Run)
            || self.has_anonymous_volumes
            || self.assignment.is_stop_first()
            || state.restore_locking_slot(&self.assignment.id().replica).is_some();
        has_successor && !self.assignment.has_serving_sibling(state)
    }

    /// Returns true if its service's name may have resolved to its container address.
    fn is_called_directly(&self, state: &State) -> bool {
        let instance = self.assignment.instance();
        let spec = self.assignment.spec();
        let scopes = spec.scopes_of(self.assignment.service());
        spec.services.values().any(|caller| spec.manages_routes(caller))
            || scopes.iter().all(|scope| state.slot_address(instance, scope).is_none())
    }

    /// Returns true if its successor runs on another node.
    fn has_moved(&self, cx: &Context<'_>) -> bool {
        let mut slot = cx.state.instances_of(&self.assignment.id().replica);
        slot.any(|other| other.node != cx.host.node && other.status.state.is_ready())
    }
}
