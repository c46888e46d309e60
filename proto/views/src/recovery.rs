//! The request and response of the rescue of a lost majority.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/cluster/recover`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RecoverRequest {
    /// The name of the cluster. Without it, the survivors are only inspected.
    pub confirm: Option<String>,
    /// Continue from this node, although another survivor may have a better log.
    pub force: bool,
}

/// Response to `cluster recover`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryView {
    /// The name of the cluster.
    pub name: String,
    /// The responding node.
    pub host: String,
    /// Its epoch; after a rescue, the new one.
    pub epoch: u64,
    /// The end of its log.
    pub last_index: u64,
    /// The members that respond, this node included.
    pub survivors: Vec<SurvivorView>,
    /// The survivor with the highest last term, and then the highest last index.
    pub best: String,
    /// The members that respond, but do not describe their log, as with a closed peer port.
    pub undescribed: Vec<String>,
    /// The members that do not respond.
    pub absent: Vec<String>,
    /// The user commands in this node's log that a rescue commits.
    pub uncommitted: Vec<String>,
    /// The secrets, configs, files and images that no survivor holds.
    pub lost_content: Vec<String>,
    /// The deployments that use lost content.
    pub apply_again: Vec<String>,
    /// For each backup target that a rescued cluster only reads, the command that takes it over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub take_over: Vec<String>,
    pub recovered: bool,
}

/// The log of one survivor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SurvivorView {
    pub host: String,
    pub epoch: u64,
    /// The newest raft term that it has seen.
    pub term: u64,
    pub last_term: u64,
    pub last_index: u64,
    /// The index up to which it knows the log to be committed.
    pub commit: u64,
    /// The index of its last committed command.
    pub applied: u64,
    /// The hash of the state at `applied`, in hex.
    pub state_hash: String,
    /// The time of that command, RFC 3339.
    pub changed_at: String,
}
