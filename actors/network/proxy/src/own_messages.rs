//! The requests that pass only between a daemon and a proxy of the same build. They may change.

use jaco_dns_core::ZoneInput;
use jaco_ingress::{PortCounts, StatsSnapshot};
use jaco_ingress_core::{ListenKey, TableDelta};
use jaco_model::request_hold::Quiesce;
use jaco_model::spec::EntryAddress;
use jaco_proxy_core::FlowRecord;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) type Request = jaco_proxy_core::Request<OwnRequest>;

/// The value of `log_level`.
pub type LogLevels = BTreeMap<String, String>;

/// A request that a retired proxy refuses.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum OwnRequest {
    /// The reply is the number of changes to the proxy's sockets.
    Ping { has_table: bool, log_levels: LogLevels },
    /// Carries listening sockets, which are used instead of binding.
    InheritSockets,
    /// Carries the sockets of the flows.
    InheritFlows(Vec<FlowRecord>),
    /// Also closes the ports that the table lacks. The reply is that of `Ping`.
    Serve(Box<TableDelta>),
    /// Carries the sockets of DNS, and last a stream on which the daemon sends its heartbeats.
    SetUnattendedPlan(UnattendedPlan),
    /// The reply has a result for each key.
    Listen(Vec<ListenKey>),
    /// The reply is a [`Stats`].
    Stats,
    /// The reply has the failing routes, or `None` while the proxy has not judged them.
    FailingRoutes,
    /// The reply has the running requests.
    Quiesce(Quiesce),
    /// The reply has the use of the address.
    QuiesceEntry(EntryAddress),
}

/// The facts that a proxy needs while its daemon is dead or frozen.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnattendedPlan {
    pub(crate) zones: Arc<ZoneInput>,
    pub(crate) serial: u32,
    pub(crate) forwarders: Vec<SocketAddr>,
    /// True if the cluster has no other node.
    pub(crate) is_alone: bool,
}

/// The counters of a proxy since its start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stats {
    /// Its holds include those of published ports, so a service may be there twice.
    pub http: StatsSnapshot,
    pub ports: Vec<(ListenKey, PortCounts)>,
}
