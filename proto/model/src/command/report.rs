//! The reports of a node about its instances and volumes.

use crate::entity::{InstanceState, RoutePorts, WritableMount};
use crate::lease::LeaseClaim;
use crate::{DeploymentName, Fault, InstanceId, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One transition of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReport {
    pub id: InstanceId,
    /// The new state.
    pub state: InstanceState,
    /// The error that caused the state, if any.
    pub fault: Option<Fault>,
    /// The container, once created.
    pub container_id: Option<String>,
    /// Address by network key.
    pub addresses: BTreeMap<String, String>,
    /// Restarts so far.
    pub restarts: u32,
    /// Exit code of the last run.
    pub exit_code: Option<i64>,
    /// The last `in_place` restart counter that the node has acted on.
    pub in_place_done: u64,
    /// The time of the transition, by the node's clock.
    pub at: WallMs,
    /// The first start of the container.
    pub started_at: Option<WallMs>,
    /// Time of the last successful health or readiness check.
    pub last_health_at: Option<WallMs>,
    /// True if the node stops the instance when its [lease](crate::lease) expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// `None` withdraws [`crate::entity::InstanceStatus::data_lease`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_lease: Option<LeaseClaim>,
    /// TCP ports that the instance was observed to listen on, if it has no health check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<u16>,
    /// True if the container has anonymous volumes, which the next instance inherits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_anonymous_volumes: bool,
    /// Empty until the container has been inspected, and below feature level 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<WritableMount>,
    /// As in [`crate::entity::InstanceStatus::memory_killed_at`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_killed_at: Option<WallMs>,
    /// As in [`crate::entity::InstanceStatus::route_ports`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route_ports: Option<Box<RoutePorts>>,
}

/// A volume that was created or removed on the reporting node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    /// Name of the volume in the engine.
    pub name: String,
    /// The deployment that created the volume.
    pub deployment: DeploymentName,
    /// Compose key within the deployment.
    pub key: String,
    pub driver: String,
    /// False if the volume was removed.
    pub present: bool,
}

/// The end of a node's daemon and the start of the next one, by the node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonRestart {
    pub end: DaemonEnd,
    pub started_at: WallMs,
}

/// The way in which a daemon has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DaemonEnd {
    /// It has crashed, was killed, or has lost its host, at an unknown time.
    Unclean,
    Stopped {
        at: WallMs,
    },
    /// It could not write the Raft log, and has ended once there was space again.
    DiskFull {
        since: WallMs,
        until: WallMs,
    },
}

/// A time in which a node has had no leader, which it could not record then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderLoss {
    /// The id under which the node has sent its alerts.
    pub incident: String,
    /// The sentence of the problem.
    pub summary: String,
    pub since: WallMs,
    pub until: WallMs,
}
