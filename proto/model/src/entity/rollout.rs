//! The progress of a service from one revision to another.

use crate::{DeploymentName, Fault, Revision, ServiceName, WallMs};
use serde::{Deserialize, Serialize};

/// The rollout of one service. The record is kept until the next rollout starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The revision that ran before.
    pub from: Option<Revision>,
    /// The target revision.
    pub to: Revision,
    pub state: RolloutState,
    /// True for a rollback, which pauses on failure instead of rolling back again.
    pub is_rollback: bool,
    /// Replicas that must be replaced or created.
    pub total: u32,
    /// Replicas already replaced or created.
    pub done: u32,
    /// Replacements that failed.
    pub failures: u32,
    pub started_at: WallMs,
    /// The failure that paused or aborted the rollout.
    pub reason: Option<Fault>,
}

/// The state of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    InProgress,
    /// Every replica runs the target revision and has passed its monitoring period.
    Completed,
    /// Failed and waits for an operator or a new apply. The old replicas keep serving.
    Paused,
    /// Failed, and the previous revision was restored.
    Aborted,
}

impl RolloutState {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            RolloutState::InProgress => "in_progress",
            RolloutState::Completed => "completed",
            RolloutState::Paused => "paused",
            RolloutState::Aborted => "aborted",
        }
    }
}
