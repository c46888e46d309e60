//! The response of `status`, with its row for each deployment.

use super::{
    BackupRow, CertificateView, DeploymentState, EntryPortsView, FollowView, FrequentBackupsView,
    LocalBackupsView, OperationView, OverrideView, Problem, ProblemRow, ReplicaRow, RouteRow,
    ScheduleView, StandbyView, SurvivalView, Warning, WrittenFileRow,
};
use jaco_model::{entity, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Response to `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusView {
    /// Deployments by name.
    pub deployments: Vec<DeploymentRow>,
    /// Replicas by id; one row per instance.
    pub replicas: Vec<ReplicaRow>,
    /// Routes by domain and path.
    pub routes: Vec<RouteRow>,
    /// Certificates by domain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certs: Vec<CertificateView>,
    /// `quorum_lost` or `no_leader` if this node's state may be out of date, then the problem of
    /// each schedule, which has the detail `schedule`, and of each port that a node cannot open,
    /// which has the detail `port`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// Uploaded files that containers have written to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written_files: Vec<WrittenFileRow>,
    /// The nodes that take backups on a schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupRow>,
    /// The problems with the backups of volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backup_problems: Vec<Problem>,
    /// The diverged copies. Those of a data group that have diverged together are one item.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diverged_copies: Vec<Problem>,
    /// The schedules of the deployments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleView>,
    /// The ports of the deployments that some node cannot open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<ClosedPortRow>,
    /// Omitted unless a node has the entry's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<EntryPortsView>,
    /// The public IPv4 addresses of the nodes with published ports, by host. Only a consistent read
    /// has them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub public_addresses: BTreeMap<String, String>,
    /// The follows of the deployments, without the times of their polls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follows: Vec<FollowView>,
    /// Everything that is wrong, the most severe first; with a target, in its deployment.
    #[serde(default)]
    pub problems: Vec<ProblemRow>,
}

/// A port of a deployment that is not open on every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClosedPortRow {
    pub deployment: String,
    /// A published port, as in `8080/tcp` or `127.0.0.1:53/udp`, or `http` or `https` for routes.
    pub port: String,
    /// The nodes at whose address the port leads to the deployment.
    pub open_on: Vec<String>,
    /// The nodes at whose address it does not.
    pub closed_on: Vec<String>,
}

/// One deployment in `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentRow {
    pub name: String,
    /// The current revision.
    #[serde(default)]
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    #[serde(default)]
    pub state: DeploymentState,
    /// Legacy alias of `state`.
    pub status: DeploymentState,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Details of that error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// The failure of the last rollout, in the format of `history`. Still set after a rollback.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failure: BTreeMap<String, String>,
    /// Legacy form of the error: `details` plus the keys `reason` and `message`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub status_details: BTreeMap<String, String>,
    /// Desired replica count.
    pub wanted: u32,
    /// Ready replicas that are not in a crash loop.
    pub running: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutView>,
    /// The services that `jaco stop` has stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<String>,
    /// The replica counts of the files that `jaco scale` overrides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<OverrideView>,
    /// The moves of its services with their data that are in progress, or have failed within the
    /// last hour.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<OperationView>,
    /// One for each data group whose manifest asks for a standby, by group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<StandbyView>,
    /// One for each data group that has `backup.every`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frequent_backups: Vec<FrequentBackupsView>,
    /// Omitted without data. They count for no verdict on the loss of a host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_backups: Option<LocalBackupsView>,
    /// Omitted with one node, without a leader, and while one of its services is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survival: Option<SurvivalView>,
}

/// The progress of a rollout, summed over all services of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutView {
    /// Either in progress or paused.
    pub state: RolloutState,
    /// Replicas replaced.
    pub step: u32,
    /// Replicas to replace.
    pub total: u32,
}

open_enum! {
    /// The state of a rollout.
    pub enum RolloutState {
        InProgress = "in_progress",
        Completed = "completed",
        Paused = "paused",
        Aborted = "aborted",
    }
}

impl From<entity::RolloutState> for RolloutState {
    fn from(state: entity::RolloutState) -> RolloutState {
        match state {
            entity::RolloutState::InProgress => RolloutState::InProgress,
            entity::RolloutState::Completed => RolloutState::Completed,
            entity::RolloutState::Paused => RolloutState::Paused,
            entity::RolloutState::Aborted => RolloutState::Aborted,
        }
    }
}
