//! The routes that a node's proxy mostly answers itself, with 502, 503 or 504.

use crate::{DeploymentName, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub type FailingRoutes = BTreeSet<FailingRoute>;

/// A failing route. It stands for all routes that reach its service in the same way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailingRoute {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// Port in the container.
    pub port: u16,
    /// The domain and the path.
    pub name: String,
    /// The route's auth service, if that is the one that fails.
    pub auth: Option<(DeploymentName, ServiceName)>,
    pub cause: RouteCause,
}

/// The reason that a proxy gets no response from a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteCause {
    /// Nothing listens on the port.
    Refused,
    /// The connection ends before a response.
    Closed,
    /// The response or the TLS handshake is not one of the route's protocol.
    Protocol,
    /// The connection is accepted, but no response comes in time.
    Timeout,
    /// A connection is neither accepted nor refused.
    Unreachable,
    /// The replicas are at `max_concurrent`, or the proxy has no file descriptor left.
    Overload,
    NoReplica,
}
