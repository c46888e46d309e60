//! The API of a cluster that waits for its raise to the floor (ADR 0132).
//!
//! The published state is then a preview. Only the endpoints that show the wait or help to end it
//! are served.

use crate::server::cluster_handle::Cluster;
use jaco_endpoints::{
    Access, DiscardLog, Endpoint, GetMetrics, JoinCluster, ListNodes, ListVolumes, PlanNodeRemoval,
    RaiseLevel, RecoverCluster, RejoinCluster, RemoveNode, Route,
};
use jaco_model::Fault;
use jaco_model::level::FloorWait;

/// The endpoints that are served during the wait, besides the public ones.
const SERVED: [Route; 10] = [
    GetMetrics::ROUTE,
    ListNodes::ROUTE,
    // The question before a forced removal names the volumes that the cluster loses by it.
    ListVolumes::ROUTE,
    PlanNodeRemoval::ROUTE,
    RemoveNode::ROUTE,
    RaiseLevel::ROUTE,
    RecoverCluster::ROUTE,
    DiscardLog::ROUTE,
    RejoinCluster::ROUTE,
    JoinCluster::ROUTE,
];

impl Cluster {
    pub(crate) fn floor_wait(&self) -> Option<FloorWait> {
        self.backend.peer_reachability().floor_wait
    }

    /// Refuses a request that has to wait for the raise.
    pub(crate) fn check_floor(&self, route: Route) -> Result<(), Fault> {
        if route.access == Access::Public || SERVED.contains(&route) {
            return Ok(());
        }
        self.floor_wait().map_or(Ok(()), |wait| Err(wait.fault))
    }
}
