//! The membership calls between nodes. Released versions read and write these bytes.

use jaco_membership_core::messages::{LogReport, MemberList, PeerRecord};
use jaco_model::NodeId;
use jaco_peers::rpc::{Call, DecodeError, Method, Payload, Raw};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout of calls that make the leader propose commands.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// Passes a joiner's request to the leader unchanged, because both may be newer than this node.
#[derive(Debug)]
pub struct Admit(pub Vec<u8>);

impl Call for Admit {
    const METHOD: Method = Method::Join;
    const TIMEOUT: Duration = LEADER_TIMEOUT;
    type Reply = Raw;
}

impl Payload for Admit {
    fn encode(self) -> Vec<u8> {
        self.0
    }

    fn decode(bytes: Vec<u8>) -> Result<Self, DecodeError> {
        Ok(Admit(bytes))
    }
}

/// The JSON of the reply to [`Admit`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AdmitReply {
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    /// The id of the lineage; 0 in the first epoch.
    pub(crate) lineage: u64,
    pub(crate) node: NodeId,
    pub(crate) raft_id: u64,
    /// The cluster CA certificate, PEM.
    pub(crate) ca: String,
    /// The node's certificate, PEM.
    pub(crate) certificate: String,
    pub(crate) peers: Vec<PeerRecord>,
}

/// Requests a new raft id for a member that has lost its log.
#[derive(Debug, Serialize, Deserialize)]
pub struct Rejoin {
    pub(crate) old_raft_id: u64,
    /// The caller comes from another lineage, in which it may have had another raft id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follows: bool,
}

impl Call for Rejoin {
    const METHOD: Method = Method::Rejoin;
    const TIMEOUT: Duration = LEADER_TIMEOUT;
    type Reply = RejoinReply;
}

/// The reply to [`Rejoin`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RejoinReply {
    pub(crate) raft_id: u64,
    pub(crate) epoch: u64,
    pub(crate) peers: Vec<PeerRecord>,
    /// The caller's name in the cluster, which its hostname may no longer be.
    pub(crate) name: String,
}

/// Requests a certificate in PEM with hostnames and addresses.
#[derive(Debug, Serialize, Deserialize)]
pub struct Renew {
    /// The signing request, DER.
    pub(crate) csr: Vec<u8>,
    pub(crate) names: BTreeSet<String>,
}

impl Call for Renew {
    const METHOD: Method = Method::RenewCertificate;
    const TIMEOUT: Duration = LEADER_TIMEOUT;
    type Reply = Raw;
}

/// Requests the member list. It has the caller's addresses, in case the caller has moved.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListMembers {
    /// `host:port` of the peer transport.
    pub(crate) address: String,
    /// `host:port` of the join API.
    pub(crate) api_address: String,
}

impl Call for ListMembers {
    const METHOD: Method = Method::Status;
    const TIMEOUT: Duration = Duration::from_secs(2);
    type Reply = MemberList;
}

/// Asks a peer to connect to the caller. The reply is true if the caller has answered there.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConnectBack {
    /// `host:port` of the peer transport.
    pub(crate) address: String,
}

impl Call for ConnectBack {
    const METHOD: Method = Method::ConnectBack;
    const TIMEOUT: Duration = Duration::from_secs(5);
    type Reply = bool;
}

/// Requests the description of a member's log, for a rescue.
#[derive(Debug, Serialize, Deserialize)]
pub struct DescribeLog {}

impl Call for DescribeLog {
    const METHOD: Method = Method::DescribeLog;
    const TIMEOUT: Duration = Duration::from_secs(30);
    type Reply = LogReport;
}

/// The join API's request for a node's standing, or for the lineage.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StandingRequest {
    pub(crate) node: NodeId,
}
