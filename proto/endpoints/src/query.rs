//! The query parameters of the endpoints.
//!
//! A daemon rejects parameters that it does not know. Unset ones are therefore not sent, which
//! keeps a newer client working with an older daemon.

use crate::view::WaitFor;
use jaco_model::DeploymentName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Selects a revision and how it is shown.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeploymentQuery {
    /// Defaults to the current one.
    pub revision: Option<u64>,
    /// Show values that look secret.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub reveal: bool,
}

/// Options of deleting a deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeleteQuery {
    /// Remove its volumes too. Their data can be recovered until `retired_until`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub volumes: bool,
    /// Erase its volumes at once, with all its retired data and local backups. It needs the scope
    /// `admin`. An older daemon rejects this key.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub purge: bool,
}

/// Options of revoking a token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeQuery {
    /// Also revoke the tokens and join tokens that it issued, directly or through others.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub issued: bool,
}

/// The condition of a wait, and its limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WaitQuery {
    /// The revision whose change is followed; defaults to the current one.
    pub revision: Option<u64>,
    #[serde(default, rename = "for")]
    pub goal: WaitFor,
    /// 0 waits forever.
    #[serde(default)]
    pub timeout_ms: u64,
    /// Only this service.
    pub service: Option<String>,
}

/// Selects the scope and the freshness of a status.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StatusQuery {
    /// A deployment, `deployment/service`, replica or instance.
    pub target: Option<String>,
    /// Include finished instances.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub all: bool,
    /// Stream a status for each change, at most five per second.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub watch: bool,
    /// Include every write that was acknowledged before the request.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub consistent: bool,
}

/// Filters replicas.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplicasQuery {
    /// A deployment, `deployment/service`, replica or instance.
    pub target: Option<String>,
    pub deployment: Option<String>,
    pub service: Option<String>,
    pub node: Option<String>,
    pub state: Option<String>,
    /// Include finished instances.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub all: bool,
}

/// Selects log lines.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogsQuery {
    /// A deployment, `deployment/service`, replica or instance.
    pub target: String,
    /// Keep streaming new lines, including those of new replicas.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub follow: bool,
    /// Start, in milliseconds since the Unix epoch.
    pub since: Option<u64>,
    /// End, in milliseconds since the Unix epoch.
    pub until: Option<u64>,
    /// Number of lines from the end of each log; defaults to all.
    pub tail: Option<u64>,
    /// Read the last ended run of each replica. Excludes `follow`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub previous: bool,
}

/// Filters audit events.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditQuery {
    /// Start, in milliseconds since the Unix epoch.
    pub since: Option<u64>,
    /// End, in milliseconds since the Unix epoch.
    pub until: Option<u64>,
    /// Comma-separated types.
    #[serde(rename = "type")]
    pub kinds: Option<String>,
    pub identity: Option<String>,
    /// Stream the events, and new ones as they happen.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub follow: bool,
}

/// Filters routes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoutesQuery {
    pub domain: Option<String>,
}

/// Selects one of several volumes with the same name.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeQuery {
    /// The node that holds it, which may have left the cluster.
    pub node: Option<String>,
    /// The number of a retired copy, which is meant instead of the volume.
    pub copy: Option<u32>,
}

/// Selects the backups of a data group.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupsQuery {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    pub replica: Option<String>,
    /// The name of the target. Defaults to the one to which the group is backed up.
    pub target: Option<String>,
}

/// Selects the data of a deployed service, and a time to which it might be restored.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoveryPointsQuery {
    /// A service, or `@project` for all data of a project's group.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    pub replica: Option<String>,
    /// In milliseconds since the Unix epoch.
    pub at: Option<u64>,
}

/// Selects a backup of a data group, and its form.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExportQuery {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    pub replica: Option<String>,
    /// The name of the target. Defaults to the one to which the group is backed up.
    pub target: Option<String>,
    /// The id of the backup, or its beginning. It has precedence over `at` if a backup matches.
    pub backup: Option<String>,
    /// Selects the last backup up to this time, in milliseconds since the Unix epoch.
    pub at: Option<u64>,
    /// True if `at` is in cluster time, as when it stems from an age. Otherwise it may have been read
    /// from the clock of the data's host. Needs feature level 10.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub cluster_time: bool,
    /// Return the dump, although the backup has files too.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub dump: bool,
}

/// Options of storing a credential.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginQuery {
    /// Do not try the credential at the registry first.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub no_verify: bool,
}

/// Selects secrets or configs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectQuery {
    /// The deployment that they were created for.
    pub deployment: Option<DeploymentName>,
    /// On removal, remove one that is in use.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub force: bool,
}

/// Selects runs or schedules.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunsQuery {
    pub deployment: Option<String>,
    pub service: Option<String>,
}

/// Selects between one overview and a stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OverviewQuery {
    /// Stream an overview for each change, at most two per second, and an empty line after 15 s
    /// without one.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub watch: bool,
}
