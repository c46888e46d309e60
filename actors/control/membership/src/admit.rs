//! The cluster's side of joins, rejoins, discovery and the removal check.
//!
//! The state machine decides membership. These handlers do the non-deterministic work, such as
//! generating ids, and propose ordinary commands.

use crate::calls::{
    Admit, AdmitReply, ConnectBack, ListMembers, Rejoin, RejoinReply, StandingRequest,
};
use crate::cluster::{Cluster, no_leader, propose_as_leader};
use crate::error::{internal, random_error};
use crate::init::{new_node_id, new_raft_id};
use crate::signing::{cluster_ca, sign};
use jaco_kit::task;
use jaco_membership_core::admission::{self, bad_request};
use jaco_membership_core::messages::{AdmitRequest, MemberList, PeerRecord};
use jaco_model::command::{Command, JoinNode, Reply};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::pki::{self, JoinToken};
use jaco_peers::rpc::Raw;

/// Maximum length of a certificate request, in hex digits.
const CSR_MAX: usize = 32 * 1024;

/// Admits a joining node and signs its certificate. Followers forward the request to the leader.
pub async fn admit(cluster: impl Cluster, call: Admit) -> Result<Raw, Fault> {
    let request: AdmitRequest = serde_json::from_slice(&call.0).map_err(|error| {
        Fault::new(ErrorCode::ParseFailed, format!("cannot decode the join request: {error}"))
    })?;
    let view = cluster.view();
    let driver = cluster.driver();
    if !view.is_leader() {
        return driver.rpc.call(&view.leader.ok_or_else(no_leader)?, call).await;
    }
    admission::check_request(&request, &view.state, driver.host.now(), driver.host.version)?;
    if request.csr.len() > CSR_MAX {
        return Err(bad_request("csr"));
    }
    let csr = hex::decode(&request.csr).map_err(|_| bad_request("csr"))?;
    let key_digest = pki::csr_key_digest(&csr).map_err(|_| bad_request("csr"))?;
    let secret_hash = check_token(&cluster, &request.secret).await?;

    let state = cluster.view().state;
    let id = new_node_id().map_err(random_error)?;
    let raft_id = new_raft_id().map_err(random_error)?;
    let node = admission::new_node(&request, &state, id, raft_id)?;
    reach_joiner(&cluster, &request, &secret_hash).await?;
    let command = Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest, node }));
    let reply = propose_as_leader(&cluster, command).await;
    let reply = reply.map_err(|fault| admission::explain_refusal(&request, &state, fault))?;
    let Reply::Joined { node, raft_id } = reply else {
        return Err(Fault::new(ErrorCode::Internal, "unexpected reply to the join command"));
    };

    let certificate = sign(&cluster, &csr, &node, &request.names).await?;
    let (cluster_id, epoch, cluster_ca) = cluster_ca(&cluster.view().state)?;
    let cluster_id = cluster_id.to_string();
    let ca = cluster_ca.cert_pem;
    let peers = member_list(&cluster, &node).peers;
    let lineage = cluster.view().state.lineage().id;
    let reply = AdmitReply { cluster_id, epoch, lineage, node, raft_id, ca, certificate, peers };
    serde_json::to_vec(&reply).map(Raw).map_err(internal)
}

/// Returns the hash of a known token's secret. Unauthenticated callers reach this point, so it must
/// run before anything is proposed to the log.
async fn check_token(cluster: &impl Cluster, secret: &str) -> Result<String, Fault> {
    let invalid = |message: &str, reason: &str| {
        Fault::new(ErrorCode::TokenInvalid, message).with("kind", "join").with("reason", reason)
    };
    let hash = JoinToken::hash_of_secret(secret)
        .map_err(|_| invalid("the secret of the join token is damaged", "malformed"))?;
    let is_known = || cluster.view().state.join_tokens.contains_key(&hash);
    if !is_known() {
        // A new leader may not have applied the token yet.
        cluster.read_as_leader().await?;
    }
    if !is_known() {
        return Err(invalid("this join token is not known; issue a new one", "unknown"));
    }
    Ok(hash)
}

/// Fails if this node cannot reach the joiner at the address that it advertises.
async fn reach_joiner(
    cluster: &impl Cluster,
    request: &AdmitRequest,
    secret_hash: &str,
) -> Result<(), Fault> {
    let view = cluster.view();
    let now = view.state.cluster_time();
    let token = view.state.join_tokens.get(secret_hash);
    let expected = token.and_then(|token| admission::expected_greeting(request, token, now));
    let Some(greeting) = expected else { return Ok(()) };
    let leader = jaco_state::host_of(&view.state, &view.me);
    let outcome = crate::greeting::verify(&request.address, greeting).await;
    outcome.map_err(|cause| admission::unreachable_joiner(&leader, &request.address, &cause))
}

/// Assigns a new raft id to `node`, which has lost its log.
pub async fn readmit(
    cluster: impl Cluster,
    node: NodeId,
    Rejoin { old_raft_id, follows }: Rejoin,
) -> Result<RejoinReply, Fault> {
    let raft_id = new_raft_id().map_err(random_error)?;
    let at_rescue =
        cluster.view().state.last_recovery().and_then(|rescue| rescue.absent.get(&node).copied());
    let old_raft_id = if follows { at_rescue.unwrap_or(old_raft_id) } else { old_raft_id };
    let command = Command::RejoinNode { node: node.clone(), old_raft_id, raft_id };
    let Reply::Joined { raft_id, .. } = propose_as_leader(&cluster, command).await? else {
        return Err(Fault::new(ErrorCode::Internal, "unexpected reply to the rejoin command"));
    };
    let epoch = cluster.view().state.cluster.as_ref().map_or(1, |cluster| cluster.epoch);
    let name = jaco_state::host_of(&cluster.view().state, &node);
    Ok(RejoinReply { raft_id, epoch, name, peers: member_list(&cluster, &node).peers })
}

/// Returns this node's member list. A leader also records a changed address of the caller.
pub async fn list_members(
    cluster: impl Cluster,
    node: NodeId,
    ListMembers { address, api_address }: ListMembers,
) -> Result<MemberList, Fault> {
    let list = member_list(&cluster, &node);
    task::spawn_local(task::operation(cluster.driver().follow(node.clone(), address.clone())));
    if cluster.view().is_move(&node, &address, &api_address)
        && let Some(listed) = list.record_of(&node).cloned()
    {
        task::spawn_local(task::operation(record_move(cluster, listed, address, api_address)));
    }
    Ok(list)
}

/// Records the new addresses of a member, unless it still answers at the listed one. Then the
/// caller is a duplicate, or a host with several addresses, which reports the change itself.
async fn record_move(
    cluster: impl Cluster,
    listed: PeerRecord,
    address: String,
    api_address: String,
) {
    let node = &listed.node;
    if listed.address != address && cluster.driver().reaches(&listed).await {
        let listed = &listed.address;
        return tracing::warn!(%node, listed, address, "a member answers at two addresses");
    }
    let Some(command) = cluster.view().record_move(node, &address, &api_address) else { return };
    tracing::info!(%node, address, "a member has moved");
    if let Err(fault) = propose_as_leader(&cluster, command).await {
        tracing::warn!(%fault, "the new address of a member was not written");
    }
}

/// Returns true if `node` answers at the address that it has asked for.
pub async fn connect_back(
    cluster: impl Cluster,
    node: NodeId,
    ConnectBack { address }: ConnectBack,
) -> Result<bool, Fault> {
    let Some(peers) = cluster.driver().peers() else { return Ok(false) };
    Ok(peers.reaches(&node, &address).await)
}

fn member_list(cluster: &impl Cluster, asking: &NodeId) -> MemberList {
    let driver = cluster.driver();
    cluster.view().member_list_for(asking, driver.addresses().map_or("", |own| &own.public_peer))
}

/// Handles the join API's request for a node's standing.
pub fn standing(cluster: &impl Cluster, request: &[u8]) -> Result<Vec<u8>, Fault> {
    let StandingRequest { node } = serde_json::from_slice(request).map_err(internal)?;
    serde_json::to_vec(&cluster.view().standing_of(&node)).map_err(internal)
}

/// Handles the join API's request for this node's lineage.
pub fn report_lineage(cluster: &impl Cluster, request: &[u8]) -> Result<Vec<u8>, Fault> {
    let StandingRequest { node } = serde_json::from_slice(request).map_err(internal)?;
    let mut report = cluster.view().lineage_report(&node);
    report.daemon = Some(cluster.driver().daemon);
    serde_json::to_vec(&report).map_err(internal)
}
