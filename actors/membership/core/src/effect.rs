//! Effects of the membership core.

use crate::Peer;
use crate::messages::PeerRecord;
use jaco_model::{NodeId, NodeName};

/// An action for the driver. The driver gives each query, lookup and renewal one result.
#[derive(Debug)]
pub enum Effect {
    /// Replace the transport's roster.
    SetRoster(Vec<Peer>),
    /// Write the peers file.
    StorePeers(Vec<PeerRecord>),
    /// Request a peer's member list on its peer port.
    QueryMembers(NodeId),
    /// Resolve hostnames with the system resolver.
    LookUp(Vec<Lookup>),
    /// Request this node's standing on a peer's join API, which has this `host:port`.
    QueryStanding {
        node: NodeId,
        address: String,
        /// The listed key, which the server must present.
        key: Option<String>,
    },
    /// Remove this node's containers and cluster data, and exit.
    Leave {
        /// The number of peers that confirmed the removal.
        confirmations: usize,
    },
    /// Obtain a certificate for the current key, store it and switch to it.
    Renew {
        leader: NodeId,
        /// False if the leader runs a version that puts no names into certificates.
        with_names: bool,
    },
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

/// A finding about this node's certificate.
#[derive(Clone, Copy, Debug)]
pub enum Notice {
    Expired,
    Renewed,
    /// The new certificate is due at once, so this node's clock and the leader's disagree.
    ClocksApart,
}
