//! The parts of a plan or an apply that the reports and the scheduler build.

use crate::{RouteChange, ScheduleView};
use jaco_model::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A warning, which has the same fields as an error.
pub type Warning = Fault;

pub fn is_data_change(warning: &Warning) -> bool {
    warning.data_change().is_some()
}

/// The condition that a wait request waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WaitFor {
    /// Every service is in its desired state and its rollout has finished.
    #[default]
    Active,
    /// All desired replicas are running.
    Running,
    /// All desired replicas are ready.
    Healthy,
    /// Every replica exited with code 0.
    Completed,
    /// The deployment has been removed.
    Deleted,
    /// The containers that `stop` ends have been removed.
    Stopped,
}

/// A replica count of the files that `jaco scale` overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverrideView {
    pub service: String,
    /// The count in the files.
    pub file: u32,
    /// The count that applies.
    pub replicas: u32,
}

/// Response to `plan`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlanView {
    pub deployment: String,
    /// The current revision; 0 when there is none.
    pub from_revision: u64,
    /// The revision that an apply would create; the current one if nothing changes.
    pub to_revision: u64,
    /// One entry per replica, in order of execution.
    pub changes: Vec<ChangeView>,
    /// Volumes that would be created.
    pub volumes: Vec<String>,
    /// The hosts of those `volumes` of which several nodes would each get their own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_hosts: BTreeMap<String, Vec<String>>,
    /// The new and changed project paths that are copied to the nodes, such as `./nginx.conf`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<String>,
    pub unplaced: Vec<UnplacedView>,
    pub warnings: Vec<Warning>,
    /// The schedules of the files, with their next times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleView>,
    /// The routes that differ from those of the current revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteChange>,
    /// The stopped services that an apply would start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub started: Vec<String>,
    /// The replica counts of the files that `jaco scale` overrides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<OverrideView>,
    /// The data groups that have no backup, each as the names of its services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_backup: Vec<Vec<String>>,
    /// The standbys that could take over from the nodes which the plan assumes to be down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promotions: Vec<PlannedPromotion>,
    /// The sum over all services; omitted if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_downtime_seconds: Option<f64>,
}

/// A standby whose primary is on a node that a plan assumes to be down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedPromotion {
    /// The data group, such as `shop/db`.
    pub group: String,
    /// The node of the standby.
    pub node: String,
    /// The command that promotes it.
    pub command: String,
    /// The time after which it is promoted without that command. Omitted if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_seconds: Option<u64>,
    /// The reason why `auto` would not promote it. Omitted with `manual`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_off: Option<String>,
    /// The reason why the services could not start on its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection: Option<String>,
}

/// The planned change to one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeView {
    pub service: String,
    pub replica: String,
    pub action: ReplicaAction,
    /// The current node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The planned node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_host: Option<String>,
    /// Set for a replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<ReplacementOrder>,
    /// Step number within the rollout.
    pub step: u32,
    /// Names of the changed fields; never their values.
    pub reasons: Vec<String>,
    /// Expected downtime of the replica; omitted when unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_downtime_seconds: Option<f64>,
}

open_enum! {
    /// The effect of an apply on one replica.
    pub enum ReplicaAction {
        Create = "create",
        /// A new instance on the same node.
        Recreate = "recreate",
        /// A new instance on another node.
        Move = "move",
        Keep = "keep",
        Remove = "remove",
    }
}

open_enum! {
    /// The order in which the new instance of a replica starts and the old one stops.
    pub enum ReplacementOrder {
        StartFirst = "start-first",
        StopFirst = "stop-first",
    }
}

/// A replica that could not be placed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnplacedView {
    pub replica: String,
    /// The reason in one sentence.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The reason for rejecting each node.
    pub nodes: BTreeMap<String, String>,
    /// A remedy, such as the command that moves the replica with its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

jaco_model::open_enum! {
    /// The reason why a wait expects no replica of a service.
    pub enum Exemption {
        Scheduled = "scheduled",
        FailedInRollback = "failed_in_rollback",
        SkippedByRollback = "skipped_by_rollback",
        SkippedByRestore = "skipped_by_restore",
    }
}

impl Exemption {
    /// Returns its entry in `doing`.
    pub fn activity(&self) -> &str {
        match self {
            Exemption::Scheduled => "scheduled",
            Exemption::FailedInRollback => "failed in the rollback",
            Exemption::SkippedByRollback => "skipped by the rollback",
            Exemption::SkippedByRestore => "skipped by the restore",
            Exemption::Other(word) => word,
        }
    }
}
