//! The changes to runs and schedules, by users, the scheduler and nodes.

use crate::entity::{ImagePin, ScheduleKey, Slot};
use crate::spec::RunOptions;
use crate::{
    DeploymentName, Fault, InstanceId, Millis, NodeId, Revision, RunId, ServiceName, WallMs,
};
use serde::{Deserialize, Serialize};

/// A user's change to runs or schedules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "the command holds it in a box")]
pub enum RunChange {
    /// Creates a one-off run.
    Start(NewRun),
    /// Stops a run, or gives up one whose node is lost.
    Cancel { run: RunId },
    /// Creates a run of a schedule now, subject to its `concurrency`.
    RunSchedule { schedule: ScheduleKey },
    /// Pauses or resumes schedules.
    Pause { schedules: Vec<ScheduleKey>, paused: bool },
}

/// Payload of [`RunChange::Start`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRun {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// The command is rejected unless this is the current revision.
    pub revision: Revision,
    /// Replaces the revision's image. A service of a disabled profile needs one.
    pub image: Option<ImagePin>,
    pub options: RunOptions,
    /// The only node that may run it.
    pub node: Option<NodeId>,
    /// Replaces the service's `job.active_deadline`.
    pub active_deadline: Option<Millis>,
}

/// A decision of the scheduler about a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunStep {
    /// Records one time of a schedule, as a pending, skipped or missed run. Each time is accepted
    /// once. The leader computes `start_by`, because the zone data of two versions can differ.
    Record { schedule: ScheduleKey, time: WallMs, start_by: WallMs },
    /// Creates the instance of a pending run, with the volumes of `slot`.
    Place { run: RunId, node: NodeId, slot: Slot },
    /// Assigns a pending run to the replica in which its command runs.
    Assign { run: RunId, instance: InstanceId },
    /// Replaces the instance of a scheduled run that cannot have started by one on another node.
    Move { run: RunId, node: NodeId, slot: Slot },
    /// Gives a command that cannot have started to another replica.
    Reassign { run: RunId, instance: InstanceId },
    /// Records the reason why a run is still pending.
    Explain { run: RunId, waiting: Fault },
    /// Stops a run. With the code `run_missed`, only one that has not started in time.
    Abort { run: RunId, cause: Fault },
}

/// A node's report on a command that runs in a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExecReport {
    /// The engine has prepared the command. The node starts it only if this is the first such id.
    Created { exec_id: String },
    /// The command has ended. Without a code, its result is unknown if it was ever created.
    Ended { exit_code: Option<i64>, fault: Option<Fault> },
}
