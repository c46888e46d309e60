//! Limits the probes that carry a request, because applications log each of them.

use crate::table::Service;
use jaco_kit_core::Mono;
use jaco_model::spec::{RouteTarget, UpstreamProtocol};
use jaco_model::{DeploymentName, ServiceName};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time without a success after which a route gets a routine check.
pub(super) const QUIET: Duration = Duration::from_secs(30);

/// The cluster's setting `ingress.probes`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeMode {
    #[default]
    Requests,
    /// No probe carries a request.
    Connections,
}

impl ProbeMode {
    pub(crate) fn of(state: &State) -> ProbeMode {
        let value =
            state.cluster.as_ref().and_then(|cluster| cluster.settings.get("ingress.probes"));
        match value.map(String::as_str) {
            Some("connections") => ProbeMode::Connections,
            _ => ProbeMode::Requests,
        }
    }
}

/// The times of this proxy's recent routine requests. Many groups may share an auth service.
#[derive(Debug, Default)]
pub(super) struct Pacer(BTreeMap<(DeploymentName, ServiceName, u16, UpstreamProtocol), Mono>);

impl Pacer {
    pub(super) fn expire(&mut self, now: Mono) {
        self.0.retain(|_, sent| now.since(*sent) < QUIET);
    }

    /// Returns true if a routine probe may carry a request, and then counts that request as sent.
    pub(super) fn admit(&mut self, now: Mono, service: &Service, target: &RouteTarget) -> bool {
        let key = (service.deployment.clone(), service.name.clone(), target.port, target.protocol);
        if !is_asked_from_here(service) || self.0.contains_key(&key) {
            return false;
        }
        self.0.insert(key, now);
        true
    }
}

/// Only the node of a service's first ready replica sends routine requests to that service.
pub(super) fn is_asked_from_here(service: &Service) -> bool {
    service.endpoints.first().is_some_and(|endpoint| endpoint.is_local)
}
