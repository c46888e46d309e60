//! The counters of a node at one moment.

use crate::Requests;
use jaco_model::{DeploymentName, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The counters of a node at one moment. One that could not be read is `None`, or absent.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The time on a clock that is never set, and that runs while the host is suspended.
    pub at_ms: u64,
    pub cpu: Option<CpuTicks>,
    pub memory: Option<Space>,
    pub disk: Option<Space>,
    /// By the engine's id.
    pub containers: BTreeMap<String, ContainerReading>,
    /// The requests since the ingress has begun to count those of each route.
    pub routes: BTreeMap<RouteKey, Requests>,
    /// True if the proxy could not be asked. It may be older than the daemon, and have high counts.
    pub lacks_routes: bool,
    /// The time of each deployment's current revision. Other deployments get no samples.
    pub applied_at: BTreeMap<DeploymentName, WallMs>,
}

/// The time that all cores of a host have spent since it booted.
#[derive(Clone, Copy, Debug)]
pub struct CpuTicks {
    pub busy: u64,
    pub total: u64,
}

/// The bytes of a memory or a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    pub used: u64,
    pub total: u64,
}

/// The counters of one container.
#[derive(Clone, Debug)]
pub struct ContainerReading {
    pub service: ServiceKey,
    /// The time since the container's latest start.
    pub age_ms: Option<u64>,
    /// The CPU time since that start.
    pub cpu_ns: u64,
    /// 0 if the kernel does not count the memory of containers.
    pub memory_bytes: u64,
    /// The inactive file cache, which `memory_bytes` leaves out.
    pub cache_bytes: u64,
    /// The highest sum of those two since the start. 0 if the kernel does not keep it.
    pub peak_bytes: u64,
}

/// The name of a service's samples.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceKey {
    pub deployment: DeploymentName,
    pub service: ServiceName,
}

/// The name of a route's samples. It includes the deployment, so that a later owner of the address
/// does not see the requests of an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RouteKey {
    pub domain: String,
    pub path: String,
    pub deployment: DeploymentName,
}
