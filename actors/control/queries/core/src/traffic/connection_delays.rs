//! [`ConnectionDelays`]: the databases whose new connections wait on one node, and for how long (ADR 0137).
//!
//! DNS keeps their names, and the firewall drops each SYN to their slot addresses. Both cores measure
//! [`MAX_HOLD`] by their own clock, because no new state arrives without a leader.

use super::planned_stops::delays_connections;
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::{Millis, NodeId};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The delays of one node. All times are those of its monotonic clock.
#[derive(Debug, Default)]
pub struct ConnectionDelays {
    /// The end of each delay. An expired one stays as `None`, so that the same stop begins no other.
    ends_ms: BTreeMap<ServiceKey, Option<u64>>,
}

impl ConnectionDelays {
    /// Begins and ends delays as the state and the time require.
    pub fn update(&mut self, state: &State, node: &NodeId, now_ms: u64) {
        let mut before = std::mem::take(&mut self.ends_ms);
        let new_end_ms = now_ms.saturating_add(Millis::from(MAX_HOLD).0);
        for service in delayed_services(state, node) {
            let end_ms = before.remove(service).unwrap_or(Some(new_end_ms));
            self.ends_ms.insert(service.clone(), end_ms.filter(|end_ms| *end_ms > now_ms));
        }
    }

    pub fn contains(&self, service: &ServiceKey) -> bool {
        self.ends_ms.get(service).is_some_and(Option::is_some)
    }

    /// Returns the time at which [`ConnectionDelays::update`] is due even without a new state.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.ends_ms.values().flatten().min().copied()
    }
}

/// Returns the services that [delay connections](delays_connections) in the networks on `node`.
fn delayed_services<'a>(state: &'a State, node: &NodeId) -> BTreeSet<&'a ServiceKey> {
    let mut services = BTreeSet::new();
    for (service, scope, _) in state.slot_addresses.keys() {
        if state.block(scope, node).is_some() {
            services.insert(service);
        }
    }
    services.retain(|(deployment, service)| delays_connections(state, deployment, service));
    services
}
