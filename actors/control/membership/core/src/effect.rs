//! Effects of the membership core.

use crate::messages::PeerRecord;
use crate::{Fence, KeptAddress, Peer};
use jaco_model::{NodeId, NodeName};
use std::net::IpAddr;

/// An action for the driver. The driver gives each query, lookup and renewal one result.
#[derive(Debug)]
pub enum Effect {
    /// Replace the transport's roster.
    SetRoster(Vec<Peer>),
    /// Write the peers file.
    StorePeers(Vec<PeerRecord>),
    /// Request a peer's member list on its peer port.
    QueryMembers(NodeId),
    /// Open the peer port on exactly these further addresses.
    ListenAlso(Vec<IpAddr>),
    /// Ask the peers to connect to this node at each candidate.
    RequestConnections {
        candidates: Vec<IpAddr>,
        peers: Vec<NodeId>,
    },
    /// Store this address, and exit to start on it.
    Adopt(KeptAddress),
    /// Resolve hostnames with the system resolver.
    LookUp(Vec<Lookup>),
    /// Request this node's standing on a peer's join API, which has this `host:port`.
    QueryStanding {
        node: NodeId,
        address: String,
        /// The listed key, which the server must present.
        key: Option<String>,
    },
    /// Request a peer's lineage on its join API.
    QueryLineage(PeerRecord),
    /// Find out whether another daemon answers as this node, at the join API of this record.
    QueryDuplicate(PeerRecord),
    /// Stop voting, scheduling and renewing leases at once. Store the fence and exit.
    Fence(Fence),
    /// No peer has reported a rescue, so raft may start an election.
    AllowCampaign,
    /// Stop voting, scheduling and renewing leases at once. Fence this node and exit.
    Yield {
        /// The epoch of the lineage that supersedes this node's.
        epoch: u64,
        /// That lineage has removed this node, so its containers must go too.
        is_removed: bool,
    },
    /// Remove this node's containers and cluster data, and exit.
    Leave {
        /// The number of peers that confirmed the removal.
        confirmations: usize,
    },
    /// Obtain a certificate for the current key, store it and switch to it.
    Renew {
        leader: NodeId,
        /// The certificate of another CA than this node's, which must be the issuer; PEM.
        new_ca: Option<String>,
    },
    /// Report a certificate from the CA of the rekey with this log index. It has no result, and is
    /// repeated until the state shows it.
    ConfirmRekey(u64),
    Log(Notice),
}

/// A member whose hostname may lead to a new address.
#[derive(Clone, Debug)]
pub struct Lookup {
    pub node: NodeId,
    pub name: NodeName,
    /// The `host:port` in the log.
    pub known: String,
}

/// A finding about this node's certificate or its lineage.
#[derive(Clone, Copy, Debug)]
pub enum Notice {
    Expired,
    Renewed,
    /// The new certificate is due at once, so this node's clock and the leader's disagree.
    ClocksApart,
    /// A member is in a lower lineage that has removed this node, and so will not ask it.
    Ignored,
}
