//! The request and the reply for the use over time.

use jaco_model::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects the series of a [`UsageView`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UsageQuery {
    #[serde(default)]
    pub of: UsageKind,
    /// The length of the series, from 1 to 20160 (14 days); defaults to 60.
    pub minutes: Option<u32>,
    /// Instead of `minutes`: the start in milliseconds since the Unix epoch. The series begin at
    /// most 14 days ago.
    pub since: Option<u64>,
    /// The end in milliseconds since the Unix epoch; defaults to now.
    pub until: Option<u64>,
    /// Only what this node has measured.
    pub node: Option<String>,
    /// Only the services or routes of this deployment.
    pub deployment: Option<String>,
    /// Only the routes of these comma-separated domains.
    pub domain: Option<String>,
}

/// The subjects of the series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UsageKind {
    #[default]
    Nodes,
    Services,
    Routes,
}

/// Series over the same points in time, oldest first. A value that is not known is `null`.
///
/// A point has the highest value of its step. That of a service or route is the sum of the highest
/// on each node. Latencies are those of all requests in the step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageView {
    /// The end of the last point, which may not have come yet. RFC 3339.
    pub end: String,
    /// The time that a point covers, from 15 s to an hour.
    pub step_seconds: u64,
    /// The number of nodes that were asked.
    pub asked_nodes: usize,
    /// The number of nodes that have measured each point. The sums lack the share of the others.
    pub reporting_nodes: Vec<u32>,
    /// By name.
    pub nodes: Vec<NodeUsage>,
    /// Those that have had a container, by deployment and name.
    pub services: Vec<ServiceUsage>,
    /// Those that have had a request, by domain and path.
    pub routes: Vec<RouteUsage>,
    /// One error for each node whose series are missing or incomplete.
    pub errors: Vec<Fault>,
}

/// The use of a whole host, including programs outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUsage {
    pub node: String,
    /// 100 is all cores.
    pub cpu_percent: Vec<Option<f64>>,
    /// Memory that is not available to new programs.
    pub memory_bytes: Vec<Option<u64>>,
    pub memory_total_bytes: Option<u64>,
    /// The used space of the file system that has Docker's data.
    pub disk_bytes: Vec<Option<u64>>,
    /// The used and the available space, without the reserve for root.
    pub disk_total_bytes: Option<u64>,
}

/// The use of all containers of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceUsage {
    pub deployment: String,
    pub service: String,
    /// 100 is one core.
    pub cpu_percent: Vec<Option<f64>>,
    /// Memory without the inactive file cache, as in `docker stats`.
    pub memory_bytes: Vec<Option<u64>>,
}

/// The requests to a route, through all nodes. Latencies are estimated from a histogram that ends at
/// 10 s, and last until the end of the response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RouteUsage {
    pub domain: String,
    /// Empty for a route that matches every path.
    pub path: String,
    pub deployment: String,
    pub requests_per_second: Vec<Option<f64>>,
    /// Responses with a status from 400 to 499.
    pub client_errors_per_second: Vec<Option<f64>>,
    /// Responses with a status of 500 or above.
    pub server_errors_per_second: Vec<Option<f64>>,
    /// Requests that have waited for the end of a planned stop.
    #[serde(default)]
    pub held_per_second: Vec<Option<f64>>,
    pub p50_ms: Vec<Option<f64>>,
    pub p95_ms: Vec<Option<f64>>,
    pub p99_ms: Vec<Option<f64>>,
    pub summary: RouteSummary,
}

/// The requests to a route during all points.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RouteSummary {
    pub requests: u64,
    pub client_errors: u64,
    pub server_errors: u64,
    pub p95_ms: Option<f64>,
}
