//! Snapshots of all proxy statistics, for the metrics endpoint.

use super::counters::Counts;
use super::request_metrics::RequestCounts;
use crate::holds::HoldCounts;
use crate::http::shared::Shared;
use jaco_model::DeploymentName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Reads the statistics of a proxy. It does not keep the workers running.
#[derive(Clone)]
pub struct StatsReader(pub(crate) Arc<Shared>);

impl fmt::Debug for StatsReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meters").finish_non_exhaustive()
    }
}

/// The proxy's statistics since startup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StatsSnapshot {
    /// Proxy-wide counters.
    pub counts: Counts,
    /// Routes that have received a request.
    pub routes: Vec<RouteStats>,
    /// Requests that matched no route.
    pub unrouted: RequestCounts,
    /// Local replies with status 400 or above, by reason.
    pub rejected: BTreeMap<String, u64>,
    /// Access log lines dropped by sampling or because the disk was too slow.
    pub unlogged: u64,
    /// Eligible and desired replicas of each routed or published service, by `<dep>/<service>`.
    pub upstreams: BTreeMap<String, (u64, u64)>,
    /// The services that have had a held request, by `<dep>/<service>`.
    pub holds: Vec<(String, HoldCounts)>,
}

/// The statistics of one route.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RouteStats {
    pub domain: String,
    pub path: String,
    pub deployment: DeploymentName,
    /// `<dep>/<service>`, or only the deployment for a route without a service.
    pub service: String,
    pub requests: RequestCounts,
}

impl StatsReader {
    /// Takes a snapshot.
    pub fn read(&self) -> StatsSnapshot {
        let shared = &self.0;
        let table = shared.table.load_full();
        let routes =
            shared.registry.routes().into_iter().filter_map(|((domain, path), counters)| {
                let route = table.route(&domain, &path)?;
                let service = match &route.spec.target {
                    Some(target) => format!("{}/{}", route.deployment, target.service),
                    None => route.deployment.to_string(),
                };
                let deployment = route.deployment.clone();
                Some(RouteStats {
                    domain,
                    path,
                    deployment,
                    service,
                    requests: counters.requests.read(),
                })
            });
        let upstreams = table.services.values().map(|service| {
            let name = format!("{}/{}", service.deployment, service.name);
            (name, (service.endpoints.len() as u64, u64::from(service.wanted)))
        });
        StatsSnapshot {
            counts: shared.counters.counts(),
            routes: routes.collect(),
            unrouted: shared.unrouted.read(),
            rejected: shared.rejections.read(),
            unlogged: shared.access_log.skipped(),
            upstreams: upstreams.collect(),
            holds: shared.holds.counts(),
        }
    }
}
