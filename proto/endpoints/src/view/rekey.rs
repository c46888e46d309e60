//! The plan and the progress of a rekey.

use super::Warning;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/cluster/rekey` and of its plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RekeyRequest {
    /// The hosts that must not get the new keys. The rekey itself requires that they have left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// The hosts that stay members although they may be away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<String>,
    /// The ids of the plan's members. If there are any, the rekey is refused if another has joined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
}

/// Response to `cluster rekey --dry-run`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyPlanView {
    /// The members that must be removed first, in this order.
    pub removed: Vec<RekeyRemoval>,
    /// The nodes that get the new keys.
    pub members: Vec<RekeyMember>,
    /// The number of tokens that are revoked, without join tokens.
    pub tokens: usize,
    /// The number of certificates that are revoked.
    pub certificates: usize,
    pub warnings: Vec<Warning>,
    pub steps: Vec<RekeyStep>,
}

/// A member that is removed before a rekey.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyRemoval {
    pub host: String,
    pub address: String,
    /// The volumes and host directories that the cluster loses, such as `db of shop`.
    pub data: Vec<String>,
}

/// A node that gets the new keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyMember {
    pub id: String,
    pub host: String,
    pub address: String,
    /// RFC 3339.
    pub joined_at: String,
}

/// Something that only the user can change after a rekey.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyStep {
    pub text: String,
    /// Names or commands, never values.
    pub items: Vec<String>,
}

/// Response to `cluster rekey` and `cluster rekey --status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyView {
    /// RFC 3339. Omitted if the cluster was never rekeyed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rekeyed_at: Option<String>,
    /// As in `ca show`.
    pub ca_digest: String,
    /// True if nothing is open.
    pub done: bool,
    /// True if nothing is open but kept nodes, and work that waits for `cluster resume`.
    pub settled: bool,
    pub nodes: RekeyProgress,
    pub data_key: RekeyProgress,
    /// ACME accounts.
    pub accounts: RekeyProgress,
    pub certificates: RekeyProgress,
    /// The accounts that were lost, and the revocations that were refused.
    pub warnings: Vec<String>,
    pub steps: Vec<RekeyStep>,
}

/// The progress of a rekey with one kind of key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RekeyProgress {
    pub done: usize,
    pub total: usize,
    /// For each of the others, the reason, or the command that shows it.
    pub open: Vec<String>,
}
