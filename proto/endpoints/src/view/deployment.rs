//! Responses that describe a deployment, its services and its revisions.

use super::MountedFileView;
use jaco_model::entity::RevisionStatus;
use jaco_model::open_enum;
use jaco_model::spec::{self, ServiceSpec};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One line of `get deployments`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentSummary {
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
    /// Services by name.
    pub services: Vec<String>,
}

open_enum! {
    /// The state of a deployment.
    pub enum DeploymentState {
        Pending = "pending",
        Active = "active",
        Updating = "updating",
        /// Has lost a replica, serves with fewer replicas than desired, or has a service with a problem.
        Degraded = "degraded",
        /// A rollout has failed and waits for an operator.
        Paused = "paused",
        Stopping = "stopping",
        Stopped = "stopped",
        Deleting = "deleting",
        /// Only in the response to a request that has outlasted the deployment.
        Deleted = "deleted",
    }
}

impl DeploymentState {
    /// Returns true if `jaco stop` has stopped the whole deployment, or is about to.
    pub fn is_stopped_or_stopping(&self) -> bool {
        matches!(self, DeploymentState::Stopped | DeploymentState::Stopping)
    }
}

/// Response to `get deployment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentView {
    pub name: String,
    /// The revision shown.
    #[serde(default)]
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    /// The revision before the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    #[serde(default)]
    pub state: DeploymentState,
    /// Legacy alias of `state`.
    pub status: DeploymentState,
    /// Services by name.
    pub services: Vec<ServiceSummary>,
    /// The overlay; empty without one.
    pub jaco_yaml: String,
    /// The compose document.
    pub compose_yaml: String,
    /// True if values that look secret were redacted.
    pub env_masked: bool,
    /// The uploaded files, secrets and configs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<MountedFileView>,
    /// Client directory of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_directory: String,
    /// `user@host` of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_user: String,
    /// Git repository and subdirectory of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_repository: String,
}

/// One service in `get deployment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSummary {
    pub name: String,
    /// Desired replica count, including `jaco scale`. Always 0 for global services.
    pub replicas: u32,
    pub placement: PlacementPolicy,
    /// The only allowed nodes.
    pub hosts: Vec<String>,
    /// Networks by compose key.
    pub networks: Vec<String>,
    /// Image reference.
    pub image: String,
    /// The digest that `image` was resolved to.
    pub digest: String,
    pub mode: ServiceMode,
}

open_enum! {
    /// The rule that selects the nodes of a service.
    pub enum PlacementPolicy {
        Spread = "spread",
        Pack = "pack",
        Hosts = "hosts",
        Global = "global",
    }
}

impl From<spec::PlacementPolicy> for PlacementPolicy {
    fn from(policy: spec::PlacementPolicy) -> PlacementPolicy {
        match policy {
            spec::PlacementPolicy::Spread => PlacementPolicy::Spread,
            spec::PlacementPolicy::Pack => PlacementPolicy::Pack,
            spec::PlacementPolicy::Hosts => PlacementPolicy::Hosts,
            spec::PlacementPolicy::Global => PlacementPolicy::Global,
        }
    }
}

open_enum! {
    /// The way in which a service runs.
    pub enum ServiceMode {
        Replicated = "replicated",
        Global = "global",
        ReplicatedJob = "replicated-job",
        GlobalJob = "global-job",
        Scheduled = "scheduled",
    }
}

impl From<&ServiceSpec> for ServiceMode {
    fn from(service: &ServiceSpec) -> ServiceMode {
        if service.is_scheduled() {
            return ServiceMode::Scheduled;
        }
        match (&service.mode, &service.job) {
            (spec::ServiceMode::Replicated { .. }, None) => ServiceMode::Replicated,
            (spec::ServiceMode::Replicated { .. }, Some(_)) => ServiceMode::ReplicatedJob,
            (spec::ServiceMode::Global, None) => ServiceMode::Global,
            (spec::ServiceMode::Global, Some(_)) => ServiceMode::GlobalJob,
        }
    }
}

/// One line of `history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionView {
    pub revision: u64,
    /// RFC 3339.
    pub applied_at: String,
    /// The identity that applied the revision.
    pub identity: String,
    /// The local user behind that identity, as in the audit log: `0 (root) for anna@laptop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_user: Option<String>,
    #[serde(default)]
    pub state: RevisionState,
    /// Legacy alias of `state`.
    pub status: RevisionState,
    /// The git commit that has its files, if a follow has applied or compared them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// For a rollback, the revision whose content was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<u64>,
    /// The reason why its rollout failed: `code`, `message`, `instance`, `host` and other details.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failure: BTreeMap<String, String>,
    /// The local backup before its new code. Omitted without new code, or without data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<super::DeployBackupView>,
    /// Image digest by service.
    #[serde(default)]
    pub digests: BTreeMap<String, String>,
    /// Legacy alias of `digests`.
    pub images: BTreeMap<String, String>,
    /// A short description of the changes.
    pub summary: String,
    /// The changes with the names of their fields, such as `change web (image, env.MODE)`. Omitted
    /// for a rollback, and if the revision before is not retained.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// Describes each external secret and config that the revision mounts in an earlier version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_versions: Vec<String>,
    /// The command that takes code and data back to before this revision, while that is possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
}

open_enum! {
    /// The state of a revision.
    pub enum RevisionState {
        Active = "active",
        Superseded = "superseded",
        Failed = "failed",
        RolledBack = "rolled_back",
    }
}

impl From<RevisionStatus> for RevisionState {
    fn from(status: RevisionStatus) -> RevisionState {
        match status {
            RevisionStatus::Active => RevisionState::Active,
            RevisionStatus::Superseded => RevisionState::Superseded,
            RevisionStatus::Failed => RevisionState::Failed,
            RevisionStatus::RolledBack => RevisionState::RolledBack,
        }
    }
}

/// Response to `diff`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiffView {
    pub deployment: String,
    /// The left side, such as `3`.
    pub from: String,
    /// The right side, such as `files`.
    pub to: String,
    pub differs: bool,
    /// Unified diffs of the documents, then the mounted files that differ.
    pub files: Vec<DiffFile>,
}

/// The diff of one document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiffFile {
    /// `compose.yaml`, `jaco.yaml`, or a mounted file such as `./nginx.conf` or `secret token`.
    pub name: String,
    /// Unified diff; empty when equal.
    pub diff: String,
}
