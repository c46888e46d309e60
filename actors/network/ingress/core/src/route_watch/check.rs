//! One check of a route: the probes that it sends, and what their results mean for visitors.

use super::group::GroupKey;
use super::pacing::{Pacer, ProbeMode};
use super::visits::Failure;
use crate::table::{Endpoint, Route, Service, Table};
use jaco_kit_core::Mono;
use jaco_model::Millis;
use jaco_model::entity::RouteCause;
use jaco_model::spec::{HostHeader, RouteTarget};
use std::time::Duration;

/// A path that is no page of any application.
const PROBE_PATH: &str = "/.well-known/jaco/probe";

/// The request target for the server itself, and none of its resources (RFC 9110, 9.3.7).
pub const WHOLE_SERVER: &str = "*";

const ROUTINE_TIMEOUT: Duration = Duration::from_secs(4);
const FULL_TIMEOUT: Duration = Duration::from_secs(45);

/// A new connection to one replica, with or without an `OPTIONS` request.
#[derive(Clone, Debug)]
pub struct Probe {
    pub endpoint: Endpoint,
    pub target: RouteTarget,
    /// The `Host` header.
    pub host: String,
    /// The requested domain or the route's literal host, for TLS.
    pub server_name: String,
    /// The target of the request. Without one, the probe only connects.
    pub path: Option<&'static str>,
    pub connect_timeout: Duration,
    pub response_timeout: Duration,
    pub(super) group: GroupKey,
    /// The start of its check.
    began: Mono,
    is_auth: bool,
}

/// The extent of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// Probes the replica whose turn it is.
    Routine { turn: usize },
    /// Probes all replicas, with longer timeouts.
    Full,
}

/// A check that waits for its results.
#[derive(Debug)]
pub(super) struct Check {
    began: Mono,
    extent: Extent,
    sent: usize,
    auth_results: Vec<Result<(), RouteCause>>,
    own_results: Vec<Result<(), RouteCause>>,
}

impl Check {
    pub(super) fn new(began: Mono, extent: Extent) -> Check {
        Check { began, extent, sent: 0, auth_results: Vec::new(), own_results: Vec::new() }
    }

    /// Returns the probes for the route's service and for its auth service.
    pub(super) fn start(
        &mut self,
        group: &GroupKey,
        table: &Table,
        route: &Route,
        pacer: &mut Pacer,
    ) -> Vec<Probe> {
        let mut probes = Vec::new();
        for (upstream, is_auth) in upstreams(route) {
            let Some(target) = &upstream.spec.target else { continue };
            let Some(service) = service_of(table, upstream) else { continue };
            let has_request = table.probe_mode == ProbeMode::Requests
                && (self.extent == Extent::Full || pacer.admit(self.began, service, target));
            let options = &upstream.spec.options;
            let server_name = match &options.host_header {
                HostHeader::Literal(host) => host.clone(),
                HostHeader::Client | HostHeader::Upstream => {
                    route.spec.domain.replace('*', "probe")
                }
            };
            // A certificate need not cover the name that stands in for a wildcard.
            let verify = target.verify && !route.spec.domain.contains('*');
            for endpoint in self.select(&service.endpoints) {
                let host = if options.host_header == HostHeader::Upstream {
                    format!("{}:{}", endpoint.address, target.port)
                } else {
                    server_name.clone()
                };
                probes.push(Probe {
                    endpoint: endpoint.clone(),
                    target: RouteTarget { verify, ..target.clone() },
                    host,
                    server_name: server_name.clone(),
                    path: has_request.then(|| request_target(route)),
                    connect_timeout: self.limit(options.timeouts.connect),
                    response_timeout: self.response_timeout(route, is_auth),
                    group: group.clone(),
                    began: self.began,
                    is_auth,
                });
            }
        }
        self.sent = probes.len();
        probes
    }

    fn response_timeout(&self, route: &Route, is_auth: bool) -> Duration {
        let options = &route.spec.options;
        match &options.forward_auth {
            Some(auth) if is_auth => self.limit(auth.timeout),
            _ => self.limit(options.timeouts.response).min(self.limit(options.timeouts.request)),
        }
    }

    /// Bounds a timeout of the route, where zero means none.
    fn limit(&self, timeout: Millis) -> Duration {
        let longest = if self.extent == Extent::Full { FULL_TIMEOUT } else { ROUTINE_TIMEOUT };
        if timeout.0 == 0 { longest } else { timeout.std().min(longest) }
    }

    fn select<'a>(&self, endpoints: &'a [Endpoint]) -> &'a [Endpoint] {
        match self.extent {
            Extent::Routine { turn } if !endpoints.is_empty() => {
                std::slice::from_ref(&endpoints[turn % endpoints.len()])
            }
            Extent::Routine { .. } | Extent::Full => endpoints,
        }
    }

    /// Ignores the probe of an earlier check.
    pub(super) fn record(&mut self, probe: &Probe, result: Result<(), RouteCause>) {
        if probe.began != self.began {
            return;
        }
        let results = if probe.is_auth { &mut self.auth_results } else { &mut self.own_results };
        results.push(result);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.auth_results.len() + self.own_results.len() == self.sent
    }

    /// Returns the failure that most visitors would get.
    pub(super) fn failure(&self) -> Option<Failure> {
        if let Some(cause) = prevailing_cause(&self.auth_results) {
            return Some(Failure { cause, is_auth: true });
        }
        prevailing_cause(&self.own_results).map(|cause| Failure { cause, is_auth: false })
    }
}

/// A probe passes no guard, so it names a path only if any visitor could request that path.
fn request_target(route: &Route) -> &'static str {
    let has_all_paths = route.spec.path.is_empty() && !route.spec.options.matches_exactly;
    if has_all_paths && !route.has_guards() { PROBE_PATH } else { WHOLE_SERVER }
}

/// The proxy tries another replica after each failure but a timeout. So a request ends at a replica
/// that responds or at one that hangs, if there is any.
fn prevailing_cause(results: &[Result<(), RouteCause>]) -> Option<RouteCause> {
    let responding = results.iter().filter(|result| result.is_ok()).count();
    let hanging = results.iter().filter(|result| **result == Err(RouteCause::Timeout)).count();
    if hanging > responding {
        return Some(RouteCause::Timeout);
    }
    if responding > 0 {
        return None;
    }
    results.iter().filter_map(|result| result.err()).min()
}

/// Returns the routes that a request takes in turn, each with true if it leads to the auth service.
pub(super) fn upstreams(route: &Route) -> impl Iterator<Item = (&Route, bool)> {
    let auth = route.auth_route.as_deref().map(|auth| (auth, true));
    auth.into_iter().chain([(route, false)])
}

pub(super) fn service_of<'a>(table: &'a Table, route: &Route) -> Option<&'a Service> {
    let target = route.spec.target.as_ref()?;
    table.service(&route.deployment, &target.service).map(AsRef::as_ref)
}
