//! The reports of a node about its instances and volumes.

use crate::entity::InstanceState;
use crate::{DeploymentName, Fault, InstanceId, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One transition of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReport {
    /// The instance.
    pub id: InstanceId,
    /// Its new state.
    pub state: InstanceState,
    /// The reason for that state, if it needs one.
    pub fault: Option<Fault>,
    /// The container, once created.
    pub container_id: Option<String>,
    /// Address by network key.
    pub addresses: BTreeMap<String, String>,
    /// Restarts so far.
    pub restarts: u32,
    /// Code of the last end of the process.
    pub exit_code: Option<i64>,
    /// The `in_place` number the container has been restarted for.
    pub in_place_done: u64,
    /// The time of the transition, by the node's clock.
    pub at: WallMs,
    /// The first start of the container.
    pub started_at: Option<WallMs>,
    /// The last time it was found healthy or ready.
    pub last_health_at: Option<WallMs>,
    /// The node stops it when the node's [lease](crate::lease) expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// The TCP ports it was seen to open, if it has no health check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<u16>,
    /// Its container has anonymous volumes that pass to its successor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_anonymous_volumes: bool,
}

/// A volume made or removed on the reporting node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    /// The engine's name for it.
    pub name: String,
    /// The deployment that made it.
    pub deployment: DeploymentName,
    /// Compose key within the deployment.
    pub key: String,
    /// Driver.
    pub driver: String,
    /// `false` once it is gone.
    pub present: bool,
}
