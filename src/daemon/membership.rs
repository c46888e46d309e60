//! The cluster's side of joining: join tokens, admission, rejoin and signing of node certificates.
//!
//! The state machine decides membership. This module does the non-deterministic work, such as
//! generating keys and ids, and proposes ordinary commands. The joining side is in `join`.

use crate::daemon::address::Addresses;
use crate::daemon::hub::Hub;
use jaco_kit::Entropy;
use jaco_model::command::{Command, Envelope, JoinNode, Reply};
use jaco_model::entity::{ClusterCaPem, Node, NodeFacts, NodeStatus};
use jaco_model::view::JoinTokenView;
use jaco_model::{ClusterId, ErrorCode, Fault, Identity, NodeId, NodeName, RequestId, WallMs};
use jaco_peers::NodeFiles;
use jaco_peers::pki::{self, ClusterCa, JoinToken, NODE_LIFETIME};
use jaco_peers::rpc::{Call, DecodeError, Method, Payload, Raw};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Maximum clock skew between a joining node and the leader.
const SKEW_MAX_MS: u64 = 5 * 60 * 1_000;

/// Timeout of membership RPCs to the leader.
pub(crate) const RPC_TIMEOUT: Duration = Duration::from_secs(15);

/// The request of a joining node. It is sent only after the server has been verified.
#[derive(Serialize, Deserialize)]
pub(crate) struct AdmitRequest {
    /// The secret of the join token.
    pub(crate) secret: String,
    /// Certificate request, DER as hex.
    pub(crate) csr: String,
    /// Hostname.
    pub(crate) name: String,
    /// Advertised `host:port` of the peer transport.
    pub(crate) address: String,
    /// Advertised `host:port` of the join API.
    pub(crate) api_address: String,
    /// Daemon version.
    pub(crate) version: String,
    /// The node's wall clock, in milliseconds since the Unix epoch.
    pub(crate) now_ms: u64,
    /// The newest feature level that the node supports, plus [`LEVEL_OFFSET`].
    pub(crate) level: u32,
}

/// Offset added to the feature level in join requests, because the first release numbered levels
/// differently there.
pub(crate) const LEVEL_OFFSET: u32 = 2;

/// The reply to [`AdmitRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AdmitReply {
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    pub(crate) node: NodeId,
    pub(crate) raft_id: u64,
    /// The cluster CA certificate, PEM.
    pub(crate) ca: String,
    /// The node's certificate, PEM.
    pub(crate) certificate: String,
    pub(crate) peers: Vec<PeerRecord>,
}

/// The data needed to contact a member before the replicated state is available.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerRecord {
    pub(crate) node: NodeId,
    pub(crate) raft_id: u64,
    pub(crate) address: String,
}

/// The request of a member that has lost its log.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RejoinRequest {
    pub(crate) old_raft_id: u64,
}

/// The reply to [`RejoinRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RejoinReply {
    pub(crate) raft_id: u64,
    pub(crate) epoch: u64,
    pub(crate) peers: Vec<PeerRecord>,
}

impl Call for AdmitRequest {
    const METHOD: Method = Method::Join;
    const TIMEOUT: Duration = RPC_TIMEOUT;
    type Reply = AdmitReply;
}

impl Call for RejoinRequest {
    const METHOD: Method = Method::Rejoin;
    const TIMEOUT: Duration = RPC_TIMEOUT;
    type Reply = RejoinReply;
}

/// Asks the leader to sign a certificate request in DER. The reply is PEM.
pub(crate) struct RenewCertificate(pub(crate) Vec<u8>);

impl Call for RenewCertificate {
    const METHOD: Method = Method::RenewCertificate;
    const TIMEOUT: Duration = RPC_TIMEOUT;
    type Reply = Raw;
}

impl Payload for RenewCertificate {
    fn encode(self) -> Vec<u8> {
        self.0
    }

    fn decode(bytes: Vec<u8>) -> Result<RenewCertificate, DecodeError> {
        Ok(RenewCertificate(bytes))
    }
}

/// Returns the members in the replicated state. This node's address comes from the local
/// configuration, because the state learns it only after the engine has responded.
pub(crate) fn peer_records(hub: &Hub, state: &State) -> Vec<PeerRecord> {
    let mut records = records_of(state);
    let (me, address) = hub.advertised();
    for record in records.iter_mut().filter(|record| record.node == me && !address.is_empty()) {
        record.address.clone_from(&address);
    }
    records
}

fn records_of(state: &State) -> Vec<PeerRecord> {
    let record = |node: &Node| PeerRecord {
        node: node.id.clone(),
        raft_id: node.raft_id,
        address: node.facts.address.clone(),
    };
    state.nodes.values().map(|node| record(node)).collect()
}

/// Returns the cluster id, the epoch and the cluster CA.
pub(crate) fn cluster_ca(state: &State) -> Result<(ClusterId, u64, ClusterCa), Fault> {
    let Some(cluster) = &state.cluster else {
        return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet"));
    };
    let Some(trust) = &cluster.trust else {
        let message = "this cluster has no peer port, so no node can join; set cluster_addr";
        return Err(Fault::new(ErrorCode::Unsupported, message).with("feature", "join"));
    };
    let cluster_ca = ClusterCa::from_pem(&trust.certificate, &trust.key).map_err(internal)?;
    Ok((cluster.cluster_id.clone(), cluster.epoch, cluster_ca))
}

/// Wraps an error and its causes as an internal error.
pub(crate) fn internal(error: impl std::error::Error) -> Fault {
    Fault::new(ErrorCode::Internal, crate::daemon::logging::chain(&error))
}

fn random_error(error: std::io::Error) -> Fault {
    Fault::new(ErrorCode::Internal, format!("cannot read random bytes from the kernel: {error}"))
}

/// Proposes a leader-only command. If leadership was just lost, it returns a retryable error
/// instead of forwarding, because the new leader would reject the command permanently.
pub(crate) async fn propose_as_leader(hub: &Hub, command: Command) -> Result<Reply, Fault> {
    if !hub.is_leader() {
        return Err(hub.no_leader_error());
    }
    hub.propose(&system_envelope(command)?).await
}

/// Wraps a command in an envelope with the `system` identity.
pub(crate) fn system_envelope(command: Command) -> Result<Envelope, Fault> {
    let (request_id, at) =
        (RequestId(Entropy.id().map_err(random_error)?), WallMs(jaco_kit::Clock::new().wall().0));
    Ok(Envelope {
        request_id,
        at,
        identity: Identity::from("system"),
        os_user: None,
        receipt: None,
        command,
    })
}

/// Rejects an unknown token. Unauthenticated callers reach this point, so it must run before
/// anything is proposed to the log.
async fn check_token(hub: &Hub, secret_hash: &str) -> Result<(), Fault> {
    if hub.state().join_tokens.contains_key(secret_hash) {
        return Ok(());
    }
    // A new leader may not have applied the token yet, so retry after a consistent read.
    let (sender, read) = tokio::sync::oneshot::channel();
    hub.read(true, sender);
    read.await.map_err(|_| crate::daemon::api_backend::stopping())??;
    if hub.state().join_tokens.contains_key(secret_hash) {
        return Ok(());
    }
    let message = "this join token is not known; issue a new one";
    Err(Fault::new(ErrorCode::TokenInvalid, message).with("kind", "join").with("reason", "unknown"))
}

/// Admits a joining node and signs its certificate. Followers forward the request to the leader.
pub(crate) async fn admit(hub: &Hub, request: AdmitRequest) -> Result<AdmitReply, Fault> {
    if !hub.is_leader() {
        let leader = hub.remote_leader().ok_or_else(|| hub.no_leader_error())?;
        return hub.rpc().call(&leader, request).await;
    }
    let now = hub.now().wall.0;
    let skew = now.abs_diff(request.now_ms);
    if skew > SKEW_MAX_MS {
        let message = "the clocks of the new node and the cluster are too far apart";
        return Err(Fault::new(ErrorCode::ClockSkew, message)
            .with("skew_seconds", skew / 1_000)
            .with("hint", "set the clock of the new node, for instance by NTP"));
    }
    if request.level < hub.state().feature_level() + LEVEL_OFFSET {
        let message = "the new node's daemon is older than the cluster's";
        return Err(Fault::new(ErrorCode::VersionSkew, message)
            .with("have", &request.version)
            .with("need", crate::version::VERSION));
    }
    let csr = from_hex(&request.csr).ok_or_else(|| bad_request("csr"))?;
    let key_digest = pki::csr_key_digest(&csr).map_err(|_| bad_request("csr"))?;
    let secret_hash = JoinToken::hash_of_secret(&request.secret).map_err(|_| {
        Fault::new(ErrorCode::TokenInvalid, "the secret of the join token is damaged")
            .with("kind", "join")
            .with("reason", "malformed")
    })?;
    if !is_node_name(&request.name) {
        return Err(bad_request("name"));
    }
    check_token(hub, &secret_hash).await?;
    let node = new_node(&request)?;
    check_address(&hub.state(), &node)?;
    let is_clone = is_clone(&hub.state(), &node);
    let join = JoinNode { secret_hash, key_digest, node };
    let reply = propose_as_leader(hub, Command::JoinNode(Box::new(join))).await;
    let reply = reply.map_err(|fault| match fault.code {
        ErrorCode::NodeAlreadyMember if is_clone => {
            fault.with("hint", "give this host its own name: node_name in jacod.yaml")
        }
        _ => fault,
    })?;
    let Reply::Joined { node, raft_id } = reply else {
        return Err(Fault::new(ErrorCode::Internal, "unexpected reply to the join command"));
    };
    let certificate = sign(hub, &csr, &node).await?;
    let state = hub.state();
    let (cluster_id, epoch, cluster_ca) = cluster_ca(&state)?;
    let reply = AdmitReply {
        cluster_id: cluster_id.to_string(),
        epoch,
        node,
        raft_id,
        ca: cluster_ca.cert_pem,
        certificate,
        peers: peer_records(hub, &state),
    };
    Ok(reply)
}

fn members_up(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes.values().map(|node| &**node).filter(|node| node.status != NodeStatus::Down)
}

/// Returns true if a live member at another address has the new node's name, as with cloned VMs.
fn is_clone(state: &State, new: &Node) -> bool {
    members_up(state).any(|it| it.name == new.name && it.facts.address != new.facts.address)
}

/// Rejects a new node that advertises the address of another live member.
fn check_address(state: &State, new: &Node) -> Result<(), Fault> {
    let has_it = |it: &&Node| it.name != new.name && it.facts.address == new.facts.address;
    let Some(member) = members_up(state).find(has_it) else { return Ok(()) };
    let message = format!("{} is the address of the member {}", new.facts.address, member.name);
    Err(Fault::new(ErrorCode::Conflict, message)
        .with("operation", "join")
        .with("hint", "set listen_addr and cluster_addr to an address that is unique to this host"))
}

fn bad_request(field: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, format!("the join request has an invalid {field}"))
        .with("field", field)
        .with("reason", "format")
}

/// Returns true if `name` is a single lower-case RFC 1123 label.
pub(crate) fn is_node_name(name: &str) -> bool {
    let legal = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=63).contains(&name.len())
        && name.bytes().all(legal)
        && !name.starts_with('-')
        && !name.ends_with('-')
}

fn new_node(request: &AdmitRequest) -> Result<Node, Fault> {
    let id = NodeId::new(format!("{:032x}", Entropy.id().map_err(random_error)?));
    // raft-rs reserves id 0 as invalid.
    let raft_id = Entropy.seed().map_err(random_error)?.max(1);
    let facts = NodeFacts {
        address: request.address.clone(),
        api_address: request.api_address.clone(),
        version: request.version.clone(),
        ..NodeFacts::default()
    };
    Ok(Node { facts, ..Node::new(id, NodeName::new(request.name.clone()), raft_id) })
}

/// Signs a node certificate and records its serial in the log, which makes peers accept it.
async fn sign(hub: &Hub, csr: &[u8], node: &NodeId) -> Result<String, Fault> {
    let (cluster, _, cluster_ca) = cluster_ca(&hub.state())?;
    let now = WallMs(hub.now().wall.0);
    let signed = cluster_ca.sign_node(csr, &cluster, node, now, NODE_LIFETIME).map_err(internal)?;
    let (node, serial) = (node.clone(), signed.serial);
    propose_as_leader(hub, Command::RecordCertificate { node, serial }).await?;
    Ok(signed.cert_pem)
}

/// Issues a new certificate for `node`, which has authenticated with its old one.
pub(crate) async fn renew(hub: &Hub, node: &NodeId, csr: Vec<u8>) -> Result<String, Fault> {
    sign(hub, &csr, node).await
}

/// Assigns a new raft id to `node`, which has lost its log.
pub(crate) async fn rejoin(
    hub: &Hub,
    node: NodeId,
    request: RejoinRequest,
) -> Result<RejoinReply, Fault> {
    let raft_id = Entropy.seed().map_err(random_error)?.max(1);
    let command = Command::RejoinNode { node, old_raft_id: request.old_raft_id, raft_id };
    let Reply::Joined { raft_id, .. } = propose_as_leader(hub, command).await? else {
        return Err(Fault::new(ErrorCode::Internal, "unexpected reply to the rejoin command"));
    };
    let state = hub.state();
    let epoch = state.cluster.as_ref().map_or(1, |cluster| cluster.epoch);
    Ok(RejoinReply { raft_id, epoch, peers: peer_records(hub, &state) })
}

/// Derives a join token from `seed` and the CA's key, so that any member can repeat it for a retry.
/// Returns it with the command that makes it valid.
pub(crate) fn join_token(
    hub: &Hub,
    seed: RequestId,
    ttl: Duration,
    addresses: Option<&Addresses>,
) -> Result<(JoinTokenView, Command), Fault> {
    let state = hub.state();
    let (_, _, cluster_ca) = cluster_ca(&state)?;
    let Some(addresses) = addresses else {
        let message = "this node has no API port that others can reach; set listen_addr";
        return Err(Fault::new(ErrorCode::Unsupported, message).with("feature", "join"));
    };
    let digest = pki::spki_digest(&cluster_ca.cert_pem).map_err(internal)?;
    let mut token = JoinToken { digest, secret: [0; 16] };
    let mut secret = blake3::Hasher::new_derive_key("jaco join token 1");
    secret.update(cluster_ca.key_pem.as_bytes()).update(&seed.0.to_be_bytes());
    secret.finalize_xof().fill(&mut token.secret);
    let at = WallMs(hub.cluster_now().wall.0);
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let expires_at = WallMs(at.0.saturating_add(ttl_ms));
    let peer = addresses.public_api.clone();
    let others = state.nodes.values().map(|node| node.facts.api_address.clone());
    let alternatives = others.filter(|other| !other.is_empty() && *other != peer).collect();
    let view = JoinTokenView {
        command: format!("sudo jaco node join --peer={peer} --token={token}"),
        token: token.to_string(),
        peer,
        alternatives,
        expires_at: expires_at.to_string(),
        ca_pem: cluster_ca.cert_pem,
    };
    Ok((view, Command::IssueJoinToken { secret_hash: token.secret_hash(), expires_at }))
}

/// Creates the cluster CA for a cluster initialised without one, and signs this node's certificate.
pub(crate) async fn create_cluster_ca(hub: &Hub, node: &NodeId) -> Result<NodeFiles, Fault> {
    let Some(cluster) = hub.state().cluster.as_ref().map(|cluster| cluster.cluster_id.clone())
    else {
        return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet"));
    };
    let new_ca = ClusterCa::create(&cluster, WallMs(hub.now().wall.0)).map_err(internal)?;
    let trust = ClusterCaPem { certificate: new_ca.cert_pem, key: new_ca.key_pem };
    propose_as_leader(hub, Command::EstablishTrust(trust)).await?;
    let key = pki::NodeKey::create().map_err(internal)?;
    let certificate = sign(hub, &key.csr_der, node).await?;
    let (_, _, cluster_ca) = cluster_ca(&hub.state())?;
    Ok(NodeFiles { roots: cluster_ca.cert_pem, certificate, key: key.key_pem })
}

/// Decodes at most 32 KiB of upper- or lower-case hex.
fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.as_bytes();
    if !digits.len().is_multiple_of(2) || digits.len() > 32 * 1024 {
        return None;
    }
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|d| u8::try_from(d).ok());
    digits.chunks_exact(2).map(|pair| Some(digit(&pair[0])? << 4 | digit(&pair[1])?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_is_decoded_or_rejected() {
        assert_eq!(from_hex("00fF7a"), Some(vec![0, 255, 122]));
        assert_eq!(from_hex(""), Some(Vec::new()));
        for bad in ["0", "0g", "é1"] {
            assert_eq!(from_hex(bad), None, "{bad}");
        }
    }

    #[test]
    fn node_names_are_host_names() {
        for good in ["a", "node-1", "0x"] {
            assert!(is_node_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", "A", "a.b", "a_b", &"x".repeat(64)] {
            assert!(!is_node_name(bad), "{bad}");
        }
    }

    #[test]
    fn a_copy_of_a_member_is_distinguished_from_the_member_itself() {
        let node = |name: &str, address: &str| Node {
            facts: NodeFacts { address: address.to_owned(), ..NodeFacts::default() },
            ..Node::new(name.into(), name.into(), 1)
        };
        let mut state = State::default();
        state.nodes.insert("a".into(), node("a", "x").into());
        let judge = |new| (is_clone(&state, &new), check_address(&state, &new).is_err());
        assert_eq!(judge(node("a", "x")), (false, false));
        assert_eq!(judge(node("a", "y")), (true, false));
        assert_eq!(judge(node("b", "x")), (false, true));
    }
}
