//! Requests and responses for runs and schedules.

use crate::Warning;
use jaco_model::entity::{self, Trigger};
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// A run of a job or command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    pub run: String,
    pub deployment: String,
    pub service: String,
    pub state: RunState,
    /// True if the state never changes again.
    pub ended: bool,
    pub trigger: RunTrigger,
    /// The schedule that it belongs to, such as `shop/web/cleanup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The time of that schedule; omitted for a run by hand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// The next time of that schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<String>,
    pub revision: u64,
    pub image: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    pub created_at: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Number of starts of its process.
    pub attempts: u32,
    /// The error code of the reason why it waits or did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// If it cannot start until a user acts, what they must do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Only in the response to a start, such as a dependency that is down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

open_enum! {
    /// The state of a run.
    pub enum RunState {
        Pending = "pending",
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
        Unknown = "unknown",
        Skipped = "skipped",
        Missed = "missed",
    }
}

impl From<entity::RunState> for RunState {
    fn from(state: entity::RunState) -> RunState {
        match state {
            entity::RunState::Pending => RunState::Pending,
            entity::RunState::Running => RunState::Running,
            entity::RunState::Succeeded => RunState::Succeeded,
            entity::RunState::Failed => RunState::Failed,
            entity::RunState::Unknown => RunState::Unknown,
            entity::RunState::Skipped => RunState::Skipped,
            entity::RunState::Missed => RunState::Missed,
        }
    }
}

open_enum! {
    /// The cause of a run.
    pub enum RunTrigger {
        Revision = "revision",
        Command = "command",
        Schedule = "schedule",
    }
}

impl From<&Trigger> for RunTrigger {
    fn from(trigger: &Trigger) -> RunTrigger {
        match trigger {
            Trigger::Revision => RunTrigger::Revision,
            Trigger::Command => RunTrigger::Command,
            Trigger::Schedule { .. } => RunTrigger::Schedule,
        }
    }
}

/// A schedule and its latest run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleView {
    /// `deployment/service`, or `deployment/service/name` for an entry of `cron`.
    pub schedule: String,
    pub deployment: String,
    pub service: String,
    pub expression: String,
    pub timezone: String,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub paused: bool,
    /// The next three times. Empty while it is paused or its service is stopped.
    pub next: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<RunView>,
    /// Set if its latest run has failed or was missed or lost, or the last two were skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Warning>,
}
