//! The request and the reply of a reading of resource use.

use jaco_model::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects the replicas to measure.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StatsQuery {
    /// Comma-separated deployments, `deployment/service`, replicas or instances; defaults to all.
    pub target: Option<String>,
}

/// One reading of the running replicas.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StatsView {
    pub replicas: Vec<ReplicaStats>,
    /// One error for each node whose replicas are missing.
    pub errors: Vec<Fault>,
}

/// The resource use of one instance of a replica.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaStats {
    pub replica: String,
    pub instance: String,
    pub host: String,
    #[serde(flatten)]
    pub usage: Usage,
}

/// The resource use of a container. Traffic is counted from its latest start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// 100 is one core.
    pub cpu_percent: f64,
    /// Memory without the inactive file cache, as in `docker stats`.
    pub memory_bytes: u64,
    /// The container's limit, or else the host's memory.
    pub memory_limit_bytes: u64,
    pub net_rx_bytes: u64,
    pub net_tx_bytes: u64,
    pub block_read_bytes: u64,
    pub block_write_bytes: u64,
    /// Processes and threads.
    pub pids: u64,
}
