//! Responses of `ps` and `get replica`.

use jaco_model::entity::InstanceState;
use jaco_model::open_enum;
use jaco_model::spec::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One instance, or a waiting slot without an instance, in `status`, `ps` and `get replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaRow {
    /// Replica id.
    pub id: String,
    pub deployment: String,
    pub service: String,
    /// Index of the slot; omitted for global services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    pub state: ReplicaState,
    /// Time of the last transition, RFC 3339; empty for a waiting slot.
    #[serde(default)]
    pub since: String,
    /// True if the instance receives traffic.
    #[serde(default)]
    pub ready: bool,
    /// The node's hostname; empty for a waiting slot.
    pub host: String,
    /// Image reference.
    #[serde(default)]
    pub image: String,
    #[serde(default)]
    pub revision: u64,
    /// Empty until the container is created.
    pub container_id: String,
    /// Restarts of the container.
    pub restart_count: u32,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error. Without one, the recent crashes, or the last kill for lack of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Details of that error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// Time of the container's latest start, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// Time of the last successful health check, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_health_at: Option<String>,
    /// `<replica>.g<generation>`; empty for a waiting slot.
    pub instance: String,
    /// 0 for a waiting slot.
    pub generation: u64,
    /// Address on the first network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
    /// Address by network key.
    #[serde(default)]
    pub ips: BTreeMap<String, String>,
    /// Published ports, such as `8080->80/tcp`.
    #[serde(default)]
    pub ports: Vec<String>,
    /// Omitted once the replica has stayed up for long enough, and for an instance that is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crashes: Option<CrashesView>,
}

/// The crashes from which a replica has not recovered yet, also those of its earlier instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CrashesView {
    pub count: u32,
    /// True if they are a crash loop, which is a problem even while the container runs.
    pub is_loop: bool,
    /// The instance of the last crash.
    pub instance: String,
    /// The time of the last crash in that instance's log, in milliseconds since the Unix epoch.
    pub last_at_ms: u64,
}

open_enum! {
    /// The state of a replica or of one of its instances.
    pub enum ReplicaState {
        Pending = "pending",
        Pulling = "pulling",
        Starting = "starting",
        Running = "running",
        Degraded = "degraded",
        Updating = "updating",
        Draining = "draining",
        Completed = "completed",
        Failed = "failed",
        Lost = "lost",
        Stopped = "stopped",
    }
}

impl From<InstanceState> for ReplicaState {
    fn from(state: InstanceState) -> ReplicaState {
        match state {
            InstanceState::Pending => ReplicaState::Pending,
            InstanceState::Pulling => ReplicaState::Pulling,
            InstanceState::Starting => ReplicaState::Starting,
            InstanceState::Running => ReplicaState::Running,
            InstanceState::Degraded => ReplicaState::Degraded,
            InstanceState::Updating => ReplicaState::Updating,
            InstanceState::Draining => ReplicaState::Draining,
            InstanceState::Completed => ReplicaState::Completed,
            InstanceState::Failed => ReplicaState::Failed,
            InstanceState::Lost => ReplicaState::Lost,
            InstanceState::Stopped => ReplicaState::Stopped,
        }
    }
}

/// Response to `get replica`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaDetail {
    #[serde(flatten)]
    pub row: ReplicaRow,
    /// The digest that the image was resolved to.
    pub digest: String,
    pub depends_on: Vec<DependencyView>,
    pub placement: PlacementView,
    /// Recent transitions, oldest first.
    pub state_history: Vec<TransitionView>,
    /// Finished instances of the slot, newest first.
    pub past: Vec<ReplicaRow>,
}

/// One dependency of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DependencyView {
    pub service: String,
    pub condition: DependencyCondition,
    pub satisfied: bool,
    /// Current state of the dependency; `absent` if there is no such service, and empty if it is
    /// satisfied.
    pub state: ReplicaState,
}

open_enum! {
    /// The condition of an entry of `depends_on`.
    pub enum DependencyCondition {
        ServiceStarted = "service_started",
        ServiceHealthy = "service_healthy",
        ServiceCompletedSuccessfully = "service_completed_successfully",
    }
}

impl From<Condition> for DependencyCondition {
    fn from(condition: Condition) -> DependencyCondition {
        match condition {
            Condition::ServiceStarted => DependencyCondition::ServiceStarted,
            Condition::ServiceHealthy => DependencyCondition::ServiceHealthy,
            Condition::ServiceCompletedSuccessfully => {
                DependencyCondition::ServiceCompletedSuccessfully
            }
        }
    }
}

/// The explanation of a replica's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementView {
    /// The reason for rejecting each node, by hostname.
    pub rejected: BTreeMap<String, String>,
}

/// One transition in `get replica`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransitionView {
    /// RFC 3339.
    pub ts: String,
    pub from: ReplicaState,
    pub to: ReplicaState,
    /// Error code that explains the transition, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}
