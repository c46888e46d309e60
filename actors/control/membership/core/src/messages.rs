//! The JSON that nodes exchange about membership. Released versions read and write these fields.

use jaco_model::entity::{Lineage, Node, Recovery};
use jaco_model::{ClusterId, ContentId, NodeId};
use jaco_views::SurvivorView;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The data needed to contact a member before the replicated state is available.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRecord {
    pub node: NodeId,
    pub raft_id: u64,
    pub address: String,
    /// `host:port` of the join API; empty in the peers files of versions up to 0.5.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub api_address: String,
    /// The listed key; `None` below feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl PeerRecord {
    pub fn of(node: &Node) -> PeerRecord {
        PeerRecord {
            node: node.id.clone(),
            raft_id: node.raft_id,
            address: node.facts.address.clone(),
            api_address: node.facts.api_address.clone(),
            key: node.key.clone(),
        }
    }
}

/// A member list from a peer or from the peers file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MemberList {
    /// The peer's applied index, or 0 for the file.
    pub applied_index: u64,
    pub peers: Vec<PeerRecord>,
    /// The raft ids that the asking node had before it rejoined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_raft_ids: Vec<u64>,
}

impl MemberList {
    pub fn new(applied_index: u64, peers: Vec<PeerRecord>) -> MemberList {
        MemberList { applied_index, peers, former_raft_ids: Vec::new() }
    }

    pub fn record_of(&self, node: &NodeId) -> Option<&PeerRecord> {
        self.peers.iter().find(|record| record.node == *node)
    }
}

/// A node's membership according to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    Member,
    Removed,
    Unknown,
}

/// A member's account of its lineage. The join API gives it to any caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageReport {
    /// The reporting member.
    pub node: NodeId,
    /// The standing of the node that has asked.
    pub standing: Standing,
    pub has_leader: bool,
    /// Oldest first, without their lists of members.
    pub recoveries: Vec<Recovery>,
    /// A random number by which the daemon recognises its own report. The driver sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub daemon: Option<u64>,
    /// Identifies the cluster to a node that has its earlier CA. `None` while the state is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
}

impl LineageReport {
    pub fn lineage(&self) -> Lineage {
        self.recoveries.last().map_or(Lineage::FIRST, |recovery| recovery.lineage)
    }
}

/// A survivor's account of its log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogReport {
    pub log: SurvivorView,
    /// True if a leader has just confirmed a read for it.
    pub has_leader: bool,
    /// The content that it holds completely.
    pub content: BTreeSet<ContentId>,
    /// The content that it may hold, but cannot read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unreadable_content: BTreeSet<ContentId>,
}

/// The request of a joining node. It is sent only after the server has been verified.
#[derive(Serialize, Deserialize)]
#[expect(missing_debug_implementations, reason = "the secret must not reach a log")]
pub struct AdmitRequest {
    /// The secret of the join token.
    pub secret: String,
    /// Certificate request, DER as hex.
    pub csr: String,
    /// Hostname.
    pub name: String,
    /// Advertised `host:port` of the peer transport.
    pub address: String,
    /// Advertised `host:port` of the join API.
    pub api_address: String,
    /// Daemon version.
    pub version: String,
    /// The node's wall clock, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The newest feature level that the node supports, plus [`LEVEL_OFFSET`].
    pub level: u32,
    /// The names that the node requests for its certificate. A release that sends none must still get
    /// its refusal.
    #[serde(default)]
    pub names: BTreeSet<String>,
    /// The text that the node sends to each caller at `address` during this request. A running
    /// member sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub greeting: Option<String>,
}

/// Offset added to the feature level in join requests, because the first release numbered levels
/// differently there.
pub const LEVEL_OFFSET: u32 = 2;
