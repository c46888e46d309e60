//! The measured load of a node. Samples are sent in heartbeats, never through raft.

use crate::{DeploymentName, ServiceName};
use serde::{Deserialize, Serialize};

/// A load sample of the whole host, including processes that JACO does not manage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLoad {
    /// Milliseconds until the next sample.
    pub interval_ms: u64,
    /// CPU usage since the last sample, in thousandths of all cores.
    pub cpu_permille: u64,
    /// Memory in bytes.
    pub memory_total: u64,
    /// Bytes available without swapping.
    pub memory_available: u64,
    /// The services on the node, heaviest first. Light services may be omitted.
    pub services: Vec<(DeploymentName, ServiceName, Footprint)>,
}

/// The resources that one replica of a service uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Footprint {
    /// Thousandths of a core.
    pub cpu_milli: u64,
    /// Bytes, without the file cache.
    pub memory: u64,
    /// The container has an anonymous volume, as images of databases declare one. A move would
    /// lose its data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_data: bool,
}
