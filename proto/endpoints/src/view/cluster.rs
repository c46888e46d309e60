//! Requests and responses for the cluster as a whole: its creation, joins, status and settings.

use super::{BackupRow, EntryView, NodeView, ProxyView, Warning};
use ipnet::Ipv4Net;
use jaco_model::entity::SettingText;
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Body of `POST /v1/cluster/init`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// Display name of the cluster; defaults to the node's name.
    pub name: Option<String>,
}

/// Response to `cluster init`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InitView {
    /// A UUID.
    pub cluster_id: String,
    /// Display name of the cluster.
    pub name: String,
    /// The first member.
    pub node: String,
    /// The range of all container and mesh addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub pool: Option<Ipv4Net>,
    /// The reason why the default pool was not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool_reason: Option<String>,
}

/// Body of `POST /v1/nodes/join-tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinTokenRequest {
    /// Lifetime of the token; defaults to one day.
    pub ttl_ms: Option<u64>,
}

/// Response to `node issue-join-token`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenView {
    /// `JACO1-<digest>-<secret>`; shown once.
    pub token: String,
    /// `host:port` of a node's join API.
    pub peer: String,
    /// Join API addresses of the other nodes.
    pub alternatives: Vec<String>,
    /// RFC 3339.
    pub expires_at: String,
    /// The command to run on the new node.
    pub command: String,
    /// The cluster's root certificate.
    pub ca_pem: String,
}

/// Body of `POST /v1/cluster/join` on the node that joins.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// `host:port` of a node's join API.
    pub peer: String,
    /// The join token.
    pub token: String,
    /// Leave the original of a restored cluster, although it still has a leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Omits the token.
impl std::fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinRequest").field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// Response to `node join` and `node rejoin`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinView {
    /// This node.
    #[serde(default)]
    pub host: String,
    /// Legacy alias of `host`.
    pub hostname: String,
    pub cluster_id: String,
    /// Set if the daemon exits now: the epoch in which it starts again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts_in: Option<u64>,
    /// The user commands of this node's old log that the cluster lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discarded: Vec<String>,
}

/// Response to `cluster status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterView {
    /// True if this daemon belongs to a cluster.
    pub initialized: bool,
    /// The leader's hostname.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The last applied log index.
    pub raft_index: u64,
    /// The cluster time of this reply, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The reason why this node cannot open the content store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_error: Option<jaco_model::Fault>,
    /// `node_unreachable`, while this node's host lacks the address that the node listens on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_error: Option<jaco_model::Fault>,
    /// `rekey_unfinished`, while a key from before a rekey is in use or valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rekey_warning: Option<Warning>,
    /// Nodes by hostname.
    pub nodes: Vec<NodeView>,
    /// A UUID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Display name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Raised by each rescue and restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// The range of all container and mesh addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Default prefix length of blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_prefix: Option<u8>,
    /// Allocated share of the addresses available to networks, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool_use: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<QuorumView>,
    /// Host directories that a service can bind without privileges.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub free_bind_paths: Vec<String>,
    /// `admission.require_label` of this node.
    #[serde(default)]
    pub requires_label: bool,
    /// Those of the ports 7000, 7001 and 51820 that services can publish, because every node uses
    /// another one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub freed_ports: Vec<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<FeatureView>,
    /// `quorum_lost` or `no_leader` if this node's state may be out of date.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The cores, long-lived tasks and threads of this node's daemon.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<ChildView>,
    /// The proxy processes of this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyView>,
    /// True between `restore --paused` and `cluster resume`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The time of the last complete backup, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// The nodes that take backups on a schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupRow>,
    /// Omitted unless the entry has an address or a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry: Option<EntryView>,
}

/// A supervised part of a daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChildView {
    pub name: String,
    pub supervisor: SupervisorName,
    /// False from a failure until the restart.
    pub running: bool,
    pub restarts: u64,
    /// The message of the last panic or error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// For a core, the most inputs that have waited at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mailbox_peak: Option<u64>,
}

open_enum! {
    /// A supervisor of the daemon.
    pub enum SupervisorName {
        Root = "root",
        Control = "control",
        Node = "node",
        Network = "network",
    }
}

/// Response to `cluster feature raise`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RaisedView {
    /// The new feature level.
    pub level: u32,
}

/// Body of `cluster set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeSettingsRequest {
    /// New values by key.
    pub set: BTreeMap<String, String>,
    /// New values of `notify.NAME`, `heartbeat`, `acme_dns.NAME`, `acme_eab` and `acme_ca_root`, by key.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SettingText>,
    /// Keys that revert to each node's own configuration.
    pub remove: BTreeSet<String>,
}

impl ChangeSettingsRequest {
    /// Returns the keys that the request sets or removes.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.set.keys().chain(self.secrets.keys()).chain(&self.remove)
    }
}

/// The feature level of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FeatureView {
    /// The current level.
    pub level: u32,
    /// The highest level that the daemon supports.
    pub newest: u32,
    /// Hostnames of the nodes that do not support `newest` yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<String>,
    /// Time of the automatic raise, RFC 3339. Until then, nodes can be downgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rises_at: Option<String>,
}

/// The state of the quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumView {
    pub voters: u32,
    /// Voters that are reachable and not unfit.
    pub healthy: u32,
    /// Number of further voters that can fail without losing the quorum.
    pub can_lose: u32,
}

/// Response to `GET /v1/version`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VersionView {
    /// The version line, such as `v0.1.0`.
    pub version: String,
    /// Commit the binary was built from.
    pub commit: String,
    /// Build time, RFC 3339.
    pub built: String,
    /// The daemon's version, if a daemon was queried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_version: Option<String>,
}
