//! Requests and responses for changing deployments: apply, plan, rollback, scale and restart.

use super::{
    DeploymentState, Exemption, FailoverMode, OperationView, OverrideView, PlanView, PlannedEntry,
    ProjectFiles, RevisionView, Warning, WorkView,
};
use jaco_model::Fault;
use jaco_model::entity::Origin;
use jaco_model::open_enum;
use jaco_model::spec::SecretText;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The resolved manifest that the client sends to the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocumentsRequest {
    /// The deployment's name.
    pub name: String,
    /// The compose document after merge, interpolation and env files.
    pub compose: String,
    /// The overlay after interpolation; empty without one.
    #[serde(default)]
    pub jaco: String,
    /// Content of the secrets that routes refer to, by name. It is kept out of the documents and
    /// never shown.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretText>,
    /// Content of the configs that routes refer to, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, String>,
    /// The caller's files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectFiles>,
}

/// The policy for resolving image references to digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResolveImage {
    /// At each apply. A known database keeps its image all the same, and so does a service whose tag
    /// points to an image that was rolled back.
    #[default]
    Always,
    /// At each apply, and each service gets the image of its tag. Needs feature level 10.
    Newest,
    /// Only references that changed.
    Changed,
    /// Never; a new reference is then an error unless the engine has it.
    Never,
}

/// Body of `POST /v1/deployments`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    pub documents: DocumentsRequest,
    /// Reject the request unless this is the current revision; 0 means "does not exist yet".
    #[serde(default)]
    pub expect_revision: Option<u64>,
    #[serde(default)]
    pub resolve_image: ResolveImage,
    /// Pause a failed rollout instead of rolling back.
    #[serde(default)]
    pub no_rollback: bool,
    #[serde(default)]
    pub origin: Origin,
    /// Allow a second deployment of one project to write to the data of the first, or several replicas
    /// of a database to mount one volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_data: bool,
    /// Give up the written files that the revision replaces, instead of rejecting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
    /// The target whose newest backups fill the data groups that have no data in this cluster. `@local`
    /// recovers the data of the last deletion, and `@local:<id>` that of another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<String>,
    /// Let requests reach a service without a guard that they had, instead of rejecting the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drop_guards: bool,
    /// Upgrade the data of a PostgreSQL whose image has a later major version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade_data: bool,
    /// Start new code without a local backup before it. An older daemon rejects this key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_backup: bool,
    /// Accept the downtime of an upgrade of data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_switch: bool,
}

/// Body of `POST /v1/plan`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    pub documents: DocumentsRequest,
    /// Plan as if these nodes were absent.
    #[serde(default)]
    pub without_nodes: Vec<String>,
    #[serde(default)]
    pub resolve_image: ResolveImage,
    /// Plan an apply that has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect_revision: Option<u64>,
    /// Plan an apply that has this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_rollback: bool,
    /// Plan an apply that has this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
    /// Plan an apply that has this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_backup: bool,
    /// Also plan a restart of each service of which the apply would keep a container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_recreate: bool,
    /// Plan an apply that has this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade_data: bool,
    /// Plan an apply that has this field. It must start with `@local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<String>,
}

/// Response to `plan`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PlanView")]
pub struct PreviewView {
    #[serde(flatten)]
    pub plan: PlanView,
    /// The errors that stop the change until their causes are gone. One with the detail `confirm`
    /// is a question, which the request's field of that name answers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objections: Vec<Fault>,
    /// The work other than replicas that the change would end or leave going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// Omitted unless the cluster has an entry and the request has `without_nodes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<PlannedEntry>,
    /// The verdict for `without_nodes`, once the documents are applied and their standbys are filled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survival: Option<jaco_views::SurvivalView>,
    /// Omitted unless the files have a top-level `standby` or `backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project_data: Option<PlannedProjectData>,
    /// The local backup before the new code, if the revision has both code and data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<super::DeployBackupView>,
    /// The data that local backups leave out, if the revision changes that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<super::OmissionView>,
    /// Omitted unless a rollback takes the data of a deploy back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<super::PlannedUndo>,
    /// The effect on visitors, if they notice any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// The data that a project would keep on one node, with one standby and one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedProjectData {
    /// The services that have it. One with only the volumes of its image is listed once it has run.
    pub services: Vec<String>,
    /// Omitted without a standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<FailoverMode>,
    /// Omitted without a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_target: Option<String>,
}

/// Response to `rollback --dry-run`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RollbackPreviewView {
    /// The revision that the rollback would restore.
    #[serde(flatten)]
    pub restored: RevisionView,
    #[serde(rename = "plan")]
    pub preview: PreviewView,
}

/// Body of `POST /v1/deployments/{name}/rollback`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// The revision to restore; defaults to the previous one.
    #[serde(default)]
    pub to: Option<u64>,
    /// Give up the written files that the revision replaces, instead of rejecting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
    /// Reject the request unless this is the current revision.
    #[serde(default)]
    pub expect_revision: Option<u64>,
    /// Let requests reach a service without a guard that they had, instead of rejecting the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drop_guards: bool,
    /// Also return to the data from before the later revisions. Without `to`, it undoes the newest one that
    /// has run new code or has taken data back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_data: bool,
    /// Accept that this data lacks the later writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_switch: bool,
    /// The detail `data_choice` of the question that `accept_switch` answers. The request is rejected if
    /// other data would return by now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_choice: Option<String>,
}

/// Body of `POST /v1/deployments/{name}/scale`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScaleRequest {
    /// Desired replica count by service.
    pub services: BTreeMap<String, u32>,
}

/// Body of `POST /v1/restart`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestartRequest {
    /// `<dep>`, `<dep>/<service>` or a replica.
    pub target: String,
    /// Restart the container instead of replacing it.
    #[serde(default)]
    pub in_place: bool,
}

/// Response to `apply` and `rollback`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedView {
    pub deployment: String,
    /// The current revision after the request.
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    /// `false` when the files equal the current revision.
    pub changed: bool,
    /// The deployment's state; the final one after a wait.
    #[serde(default)]
    pub state: DeploymentState,
    /// Legacy alias of `state`.
    pub status: DeploymentState,
    /// Set if the rollout failed and was rolled back.
    pub rollback: Option<RollbackView>,
    /// The revision whose content a rollback restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_revision: Option<u64>,
    pub services: Vec<ServiceProgress>,
    pub warnings: Vec<Warning>,
    /// The project paths that are copied to the nodes, such as `./nginx.conf`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<String>,
    /// The stopped services that the apply has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub started: Vec<String>,
    /// The replica counts of the files that `jaco scale` overrides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<OverrideView>,
    /// The restores that `restore_from` has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<OperationView>,
    /// The operation that `upgrade_data` or `restore_data` has started. Its switch makes the revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationView>,
    /// The operations of the other groups that `restore_data` takes back. All switch together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_operations: Vec<OperationView>,
    /// The command that undoes a rollback of code and data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// The local backup before the new code, if the revision has both code and data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<super::DeployBackupView>,
    /// The data that local backups leave out, if the revision changes that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<super::OmissionView>,
    /// Duration of the request.
    pub duration_seconds: f64,
    /// The work other than replicas that the request ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The effect of the rollout on visitors, if they notice any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// The automatic rollback of a failed rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollbackView {
    /// The revision whose content was restored.
    pub restored_revision: u64,
    pub reason: RestoredReason,
}

/// The failure that caused a rollback.
pub type RestoredReason = Fault;

/// The rollout progress of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceProgress {
    pub name: String,
    /// Desired replica count.
    pub wanted: u32,
    /// Up-to-date replicas that are ready.
    pub running: u32,
    /// Replicas that failed.
    pub failed: u32,
    /// All replicas are one-shots that have completed. They count as `running`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub completed: bool,
    /// Set with `doing`: true if an old replica waits for its replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacing: Option<bool>,
    /// Activity of the remaining replicas, such as `1 pulling node-1 (2/5 layers)`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doing: Vec<String>,
    /// Set with `doing`: the positions of its entries that end in the message of an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with_message: Option<Vec<usize>>,
    /// Set if the counts do not apply. The first entry of `doing` says the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exemption: Option<Exemption>,
    /// The rollout's `monitor`, while all replicas run a new version that may still fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor_ms: Option<u64>,
    /// Set if the service's rollout has failed. After a rollback, the counts are those of the
    /// restored revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<RolloutFailure>,
}

impl ServiceProgress {
    /// Returns true if an entry of `doing` ends in the message of an error.
    pub fn has_message(&self, position: usize) -> bool {
        self.with_message.as_ref().is_some_and(|positions| positions.contains(&position))
    }

    /// Returns true if an old replica waits for its replacement.
    pub fn is_replacing(&self) -> bool {
        self.replacing == Some(true)
    }
}

open_enum! {
    /// The consequence of a failed rollout.
    pub enum RolloutFailure {
        RollingBack = "rolling_back",
        RolledBack = "rolled_back",
        Paused = "paused",
    }
}

/// One line of `GET /v1/deployments/{name}/wait`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "progress")]
pub enum Progress {
    /// A progress update.
    Step {
        /// The deployment's state.
        #[serde(default)]
        state: DeploymentState,
        /// Legacy alias of `state`.
        status: DeploymentState,
        services: Vec<ServiceProgress>,
    },
    /// The condition was reached.
    Reached {
        /// The deployment's state.
        #[serde(default)]
        state: DeploymentState,
        /// Legacy alias of `state`.
        status: DeploymentState,
        /// The current revision.
        revision: u64,
        services: Vec<ServiceProgress>,
        /// Facts that the result does not show, such as a service whose end was not awaited.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<Warning>,
    },
    /// The condition can no longer be reached, or the wait timed out.
    Ended {
        /// `rollout_failed`, `rolled_back`, `wait_timeout` or another code.
        error: Fault,
        /// The deployment's state.
        #[serde(default)]
        state: DeploymentState,
        /// Legacy alias of `state`.
        status: DeploymentState,
        /// The current revision.
        revision: u64,
        /// The revision whose content was restored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        restored_revision: Option<u64>,
        services: Vec<ServiceProgress>,
        /// Facts that the result does not show, such as the jobs that a rollback has not undone.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<Warning>,
    },
}

/// Response to `scale`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaledView {
    pub deployment: String,
    /// The services listed in the request.
    pub services: Vec<ScaledService>,
    /// The work other than replicas that the request ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The changes to data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// The replica count of one service before and after scaling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaledService {
    pub name: String,
    pub from: u32,
    pub to: u32,
}

/// Body of `POST /v1/deployments/{name}/stop` and `POST /v1/deployments/{name}/start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchRequest {
    /// Empty means all services.
    #[serde(default)]
    pub services: Vec<String>,
}

/// Response to `stop` and `start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SwitchedView {
    pub deployment: String,
    /// The services that were not in the requested state before.
    pub services: Vec<String>,
    /// The work other than replicas that the request ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// After a stop, the schedules of other services that go on starting runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<String>,
}

/// Response to `restart`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartedView {
    pub deployment: String,
    /// Instances that are replaced or restarted.
    pub restarted: Vec<String>,
    /// The stopped services that are started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub started: Vec<String>,
    /// The work other than replicas that the request ends or leaves going.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The changes to data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The effect on visitors, if they notice any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}
