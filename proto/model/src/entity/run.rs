//! The runs of jobs and one-off commands, and the progress of schedules.

use super::ImagePin;
use crate::spec::RunOptions;
use crate::{
    DeploymentName, ErrorCode, Fault, InstanceId, Millis, NodeId, NodeName, Revision, RunId,
    ServiceName, WallMs,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The record of one execution of a job or command, or of a scheduled time without one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub id: RunId,
    /// Orders the runs of the whole cluster, and is never used again.
    pub number: u64,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub revision: Revision,
    pub trigger: Trigger,
    pub state: RunState,
    pub image: ImagePin,
    /// Cleared when the run has an instance of its own or has ended: the values may be secret.
    pub options: RunOptions,
    /// The node that `--node` asks for, and once the run is placed, its node.
    pub node: Option<NodeId>,
    /// The name of that node, which outlives its membership.
    pub host: Option<NodeName>,
    /// The instance that runs it. With `in_replica`, the instance in which the command runs.
    pub instance: Option<InstanceId>,
    /// The command runs in a replica's container.
    pub in_replica: bool,
    /// The engine's id of that command, which lets a restarted daemon find it.
    pub exec_id: Option<String>,
    pub created_at: WallMs,
    /// A run that has not started by then is missed.
    pub start_by: Option<WallMs>,
    /// A run that takes longer is stopped.
    pub active_deadline: Option<Millis>,
    pub started_at: Option<WallMs>,
    pub finished_at: Option<WallMs>,
    pub exit_code: Option<i64>,
    /// Number of starts of its process.
    pub attempts: u32,
    /// The reason why it waits, is being stopped, or did not succeed.
    pub fault: Option<Fault>,
}

impl Run {
    /// Returns the schedule that the run belongs to.
    pub fn schedule(&self) -> Option<ScheduleKey> {
        let name = self.schedule_name()?.to_owned();
        Some(ScheduleKey {
            deployment: self.deployment.clone(),
            service: self.service.clone(),
            name,
        })
    }

    /// Returns the name of that schedule.
    pub fn schedule_name(&self) -> Option<&str> {
        let Trigger::Schedule { name, .. } = &self.trigger else { return None };
        Some(name)
    }

    /// Returns the cause if the run is or was canceled, or has passed one of its deadlines.
    pub fn stop_cause(&self) -> Option<&Fault> {
        self.fault.as_ref().filter(|fault| Run::is_stop_cause(fault))
    }

    /// Returns true for the errors with which a run is stopped on purpose.
    pub fn is_stop_cause(fault: &Fault) -> bool {
        matches!(
            fault.code,
            ErrorCode::RunCanceled | ErrorCode::DeadlineExceeded | ErrorCode::RunMissed
        )
    }
}

/// The cause of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// An apply, rollback or restart has placed an instance in a slot of a job.
    Revision,
    /// `jaco run`.
    Command,
    /// A schedule of the service. `time` is `None` for `jaco cron run`.
    Schedule { name: String, time: Option<WallMs> },
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    /// Waits for a node, or for its container to start.
    Pending,
    Running,
    Succeeded,
    Failed,
    /// Its node was lost. While the node can still report, this is only shown, not stored.
    Unknown,
    /// Not started, because the previous run had not ended.
    Skipped,
    /// Not started before its deadline.
    Missed,
}

impl RunState {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            RunState::Pending => "pending",
            RunState::Running => "running",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Unknown => "unknown",
            RunState::Skipped => "skipped",
            RunState::Missed => "missed",
        }
    }

    /// Returns true if a run that is stored with this state never changes again.
    pub const fn has_ended(self) -> bool {
        !matches!(self, RunState::Pending | RunState::Running)
    }
}

/// Names a schedule: `shop/backup`, or `shop/web/cleanup` for an entry of `cron`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ScheduleKey {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// As in [`crate::spec::Schedule::name`].
    pub name: String,
}

impl fmt::Display for ScheduleKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.deployment, self.service)?;
        if self.name.is_empty() { Ok(()) } else { write!(f, "/{}", self.name) }
    }
}

/// The progress of one schedule of a current revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRecord {
    pub key: ScheduleKey,
    /// Set by `jaco cron pause`.
    pub paused: bool,
    /// Its service is stopped.
    pub stopped: bool,
    /// The times up to this one are recorded, or lie before the schedule began or resumed.
    pub done_until: WallMs,
    /// The latest times that were started. A clock that is set back does not start them again.
    pub started: BTreeSet<WallMs>,
}
