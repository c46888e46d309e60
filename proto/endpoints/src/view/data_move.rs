//! Requests and responses for moves of services with their data.

use super::{OperationView, Warning, WorkView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Body of `POST /v1/deployments/{name}/moves`, and of its preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    /// The node to move to. Without it, the node of the standby, or else the one with the most room
    /// among those that fit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The move fails instead of keeping the services stopped for longer. Defaults to 60 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_downtime_ms: Option<u64>,
    /// Leave behind the changes that containers have made to uploaded files.
    #[serde(default)]
    pub discard_writes: bool,
}

/// Body of `POST /v1/deployments/{name}/moves/plans`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MovesRequest {
    /// At most one for each data group.
    pub moves: Vec<MoveRequest>,
}

/// The effect that a move would have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MovePlanView {
    /// The data group, such as `shop/db`, or `shop/db@1` for a further replica.
    pub group: String,
    /// The services that are stopped for the switch, and then start on the new node.
    pub services: Vec<String>,
    /// The node that has the data.
    pub from: String,
    /// Equal to `from` if there is nothing to move.
    pub to: String,
    /// The volumes and host directories that move.
    pub parts: Vec<MovedPartView>,
    /// Bytes of all their files.
    pub size: u64,
    /// The work other than replicas that the move waits for or ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    pub warnings: Vec<Warning>,
    /// The move that is already in progress. The request then starts no other, and measures nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_progress: Option<OperationView>,
    /// The effect on visitors, if they notice any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// A volume or host directory that moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MovedPartView {
    /// The name of the volume, or the path of the directory.
    pub name: String,
    /// Bytes of its files.
    pub size: u64,
}

/// The details of an operation that is a move. Its `node` is the one that it moves to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveView {
    /// The node that has the data until the switch.
    pub from: String,
    /// The long-running services that share the data, in the order in which they start.
    #[serde(default)]
    pub services: Vec<String>,
    /// The move fails instead of keeping the services stopped for longer.
    #[serde(default)]
    pub max_downtime_ms: u64,
    /// Bytes of all files, once they have been copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The downtime that the copying so far lets expect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_downtime_ms: Option<u64>,
    /// After a success: the time from the stop of the services until they could start again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_ms: Option<u64>,
    /// The reason why it does not go on at present, such as a rollout or another move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
    /// Omitted unless files are being copied, and the new node responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<MoveProgressView>,
    /// In the response that starts it, the work other than replicas that it waits for or ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// After a success: the volumes and directories that are kept on the old node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_copies: Vec<OldCopyView>,
    /// After a success: the data on the old node has become the standby, so there is no old copy.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub leaves_standby: bool,
}

/// A volume or host directory that a move has left on the old node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OldCopyView {
    /// Its name in Docker, or its path.
    pub location: String,
    /// The command that removes it.
    pub remove: String,
}

/// The progress of one pass over the files. Each pass after the first sends only changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveProgressView {
    /// Counts from 1.
    pub pass: u32,
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub bytes_per_second: u64,
}
