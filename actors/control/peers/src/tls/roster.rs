//! The roster: cluster members with their keys, or the serial numbers of their certificates.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use jaco_model::{ClusterId, NodeId};

use crate::pki::PeerId;

/// One member as the replicated state describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RosterEntry {
    pub node: NodeId,
    pub raft_id: u64,
    /// Peer port as `host:port`.
    pub address: String,
    /// The listed key, as in [`PeerId::key`]. If any member has one, only keys are checked.
    pub key: Option<String>,
    /// Serial numbers, 32 lowercase hex digits each, of its certificates that are in use.
    pub serials: Vec<String>,
    /// True if `serials` is complete. While this node's state is stale the member may have renewed
    /// its certificate, so any unexpired certificate for it from the cluster CA is accepted.
    pub is_current: bool,
}

/// Reason for rejecting a certificate that the cluster CA signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAdmitted {
    #[error("not a node certificate: {reason}")]
    Profile { reason: String },
    #[error("the certificate belongs to cluster {found}")]
    Cluster { found: ClusterId },
    #[error("node {node} is not a member")]
    Member { node: NodeId },
    /// Any host that has been a member can sign such a certificate.
    #[error("the key {key} is not listed for node {node}")]
    Key { node: NodeId, key: String },
    /// The certificate has been replaced.
    #[error("the certificate {serial} of node {node} is not in use")]
    Serial { node: NodeId, serial: String },
    /// The certificate has expired, and the stale roster does not list it.
    #[error("the certificate {serial} of node {node} has expired")]
    Expired { node: NodeId, serial: String },
    #[error("dialled node {dialled}, found node {found}")]
    OtherNode { dialled: NodeId, found: NodeId },
    #[error("the certificate is this node's own")]
    OwnCertificate,
}

/// The current members. Clones share the same list.
#[derive(Clone, Debug, Default)]
pub struct Roster(Arc<RwLock<Arc<BTreeMap<NodeId, RosterEntry>>>>);

impl Roster {
    pub fn new(entries: Vec<RosterEntry>) -> Roster {
        let roster = Roster::default();
        roster.replace(entries);
        roster
    }

    pub fn replace(&self, entries: Vec<RosterEntry>) {
        let entries = entries.into_iter().map(|entry| (entry.node.clone(), entry)).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(entries);
    }

    pub fn members(&self) -> Arc<BTreeMap<NodeId, RosterEntry>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn key_of(&self, node: &NodeId) -> Option<String> {
        self.members().get(node)?.key.clone()
    }

    /// Returns true if the certificate's serial number is listed for its node.
    pub(super) fn lists_serial(&self, peer: &PeerId) -> bool {
        self.members().get(&peer.node_id).is_some_and(|entry| entry.serials.contains(&peer.serial))
    }

    /// Returns the raft id of the member with this certificate. The caller checks the cluster id.
    ///
    /// # Errors
    /// If the node is not a member, or its key or certificate is not listed.
    pub fn admit(&self, peer: &PeerId) -> Result<u64, NotAdmitted> {
        let members = self.members();
        let node = || peer.node_id.clone();
        let entry =
            members.get(&peer.node_id).ok_or_else(|| NotAdmitted::Member { node: node() })?;
        if members.values().any(|member| member.key.is_some()) {
            // A member keeps its key, so even a stale list is right about it.
            if entry.key.as_ref() != Some(&peer.key) {
                return Err(NotAdmitted::Key { node: node(), key: peer.key.clone() });
            }
        } else if entry.is_current && !entry.serials.contains(&peer.serial) {
            return Err(NotAdmitted::Serial { node: node(), serial: peer.serial.clone() });
        }
        Ok(entry.raft_id)
    }
}
