//! The entry, at which visitors reach the cluster.

use jaco_model::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The entry's address and names, and whether they are in place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryView {
    pub state: EntryState,
    /// `entry.address`, IPv4 first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The node that the cluster has chosen as the holder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The holder's interface, once it has the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// The time at which the holder or the address last changed. RFC 3339.
    pub since: String,
    /// `entry.names`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The addresses that JACO has last found in the records of the names, or has put there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<String>,
    /// The reason for the state `down`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Fault>,
    /// Set while the voter of two nodes is the holder, or while this node follows no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

open_enum! {
    /// The state of the entry.
    pub enum EntryState {
        Ready = "ready",
        /// It is about to move, or its address or records are on their way.
        Pending = "pending",
        Down = "down",
    }
}

/// The published ports that answer at the entry's address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryPortsView {
    /// The IPv4 address.
    pub address: String,
    /// The node that has it.
    pub host: String,
    /// As in the rows of replicas. Ports with `mode: host` or with a `host_ip` are left out.
    pub ports: Vec<String>,
}

/// The entry after the loss of the nodes that a plan assumes to be down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedEntry {
    /// True if it would lead only to nodes that are up.
    pub survives: bool,
    /// A sentence with the nodes that it would lead to, or with the reason why it could not move.
    pub message: String,
}
