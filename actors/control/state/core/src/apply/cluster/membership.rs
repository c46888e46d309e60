//! Cluster membership: join tokens, joining, node certificates, liveness and removal.
//!
//! ```text
//!  token ──JoinNode──▶ joining ──ReportNode──▶ ready ──RemoveNode──▶ leaving ──ForgetNode──▶ gone
//!                                  ▲    │
//!                     SetLiveness up    SetLiveness down
//!                                  │    ▼
//!                                  down
//! ```

use super::node::{check_not_leaving, invalid, unknown_node};
use crate::apply::data::{directories, lost_data, pinned, volume};
use crate::apply::deploy::report::end_instance;
use crate::apply::deploy::{new_code, restart};
use crate::apply::traffic::address;
use crate::apply::{Tx, replay};
use crate::injected_bugs::{InjectedBug, is_injected};
use jaco_model::command::{JoinNode, Reply};
use jaco_model::entity::{
    AuditType, ClusterCaPem, Instance, InstanceState, JoinToken, JoinTokenUse, Leaving, Node,
    NodeStatus, Tombstone,
};
use jaco_model::event::Event;
use jaco_model::new_code::NoBackup;
use jaco_model::{ErrorCode, Fault, Millis, NodeId, NodeName, WallMs};

/// Time for which a node may retry a join whose response was lost.
const RETRY_WINDOW: Millis = Millis::secs(15 * 60);

/// Length of a SHA-256 digest in hex digits.
const DIGEST_DIGITS: usize = 64;

/// Maximum number of stored join tokens, so that a runaway script cannot fill the state.
const TOKENS_MAX: usize = 1_000;

pub(in crate::apply) fn issue_join_token(
    tx: &mut Tx<'_>,
    secret_hash: &str,
    expires_at: WallMs,
) -> Result<Reply, Fault> {
    prune_tokens(tx);
    check_secret_hash(secret_hash)?;
    if expires_at <= tx.now {
        return Err(invalid("the token would have expired already", "expires_at", "range"));
    }
    if tx.state.join_tokens.contains_key(secret_hash) {
        let message = "a token with this secret exists already";
        return Err(Fault::new(ErrorCode::AlreadyExists, message).with("kind", "token"));
    }
    if tx.state.join_tokens.len() >= TOKENS_MAX {
        let message = "too many join tokens are open; wait until some expire";
        return Err(Fault::new(ErrorCode::LimitExceeded, message).with("limit", TOKENS_MAX));
    }
    let issued_at = tx.now;
    let issuer = tx.identity.clone();
    let parent = tx.token().cloned();
    let secret_hash = secret_hash.to_owned();
    tx.state.put(JoinToken { secret_hash, issued_at, expires_at, issuer, parent, used: None });
    tx.audit(AuditType::TokenIssue, &[("kind", "join".to_owned())]);
    Ok(Reply::Done)
}

pub(in crate::apply) fn check_secret_hash(hash: &str) -> Result<(), Fault> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if hash.len() == DIGEST_DIGITS && hash.bytes().all(is_digit) {
        return Ok(());
    }
    Err(invalid("the hash of the secret must be 64 hex digits", "secret_hash", "format"))
}

/// Removes expired tokens, and used tokens whose retry window has passed.
fn prune_tokens(tx: &mut Tx<'_>) {
    let is_expired = |token: &JoinToken| match &token.used {
        Some(used) => used.at.0.saturating_add(RETRY_WINDOW.0) < tx.now.0,
        None => token.expires_at < tx.now,
    };
    let expired: Vec<String> = tx
        .state
        .join_tokens
        .values()
        .filter(|token| is_expired(token))
        .map(|token| token.secret_hash.clone())
        .collect();
    for hash in expired {
        tx.state.take::<JoinToken>(&hash);
    }
}

pub(in crate::apply) fn join(tx: &mut Tx<'_>, join: &JoinNode) -> Result<Reply, Fault> {
    let Some(token) = tx.state.join_tokens.get(&join.secret_hash).cloned() else {
        return Err(token_invalid("unknown", "this join token is not known; issue a new one"));
    };
    if let Some(used) = &token.used
        && !is_injected(InjectedBug::ReusableJoinToken)
    {
        return retry_join(tx, used, join);
    }
    if token.expires_at < tx.now {
        return Err(token_invalid("expired", "this join token has expired; issue a new one"));
    }
    let node = &join.node;
    check_new_node(tx, node)?;
    address::check_mesh_key(tx.state, &node.id, node.facts.mesh.as_ref())?;
    let mesh_address = address::free_mesh_address(tx)?;
    let member = Node {
        labels: node.labels.clone(),
        facts: node.facts.clone(),
        joined_at: tx.now,
        mesh_address,
        ..Node::new(node.id.clone(), node.name.clone(), node.raft_id)
    };
    let key_digest = join.key_digest.clone();
    let id = node.id.clone();
    let used = Some(JoinTokenUse { at: tx.now, key_digest, node: id.clone() });
    tx.state.put(JoinToken { used, ..token.as_ref().clone() });
    tx.state.put(member);
    lost_data::return_databases(tx, &id);
    tx.events.push(Event::NodeChanged(id.clone()));
    let facts = [("host", node.name.to_string()), ("address", node.facts.address.clone())];
    tx.audit(AuditType::NodeJoin, &facts);
    Ok(Reply::Joined { node: id, raft_id: node.raft_id })
}

/// Handles a token that was already used: a retry with the same key gets the same reply, and any
/// other request is rejected.
fn retry_join(tx: &Tx<'_>, used: &JoinTokenUse, join: &JoinNode) -> Result<Reply, Fault> {
    let is_recent = used.at.0.saturating_add(RETRY_WINDOW.0) >= tx.now.0;
    if let Some(member) = tx.state.nodes.get(&used.node)
        && is_recent
        && used.key_digest == join.key_digest
    {
        return Ok(Reply::Joined { node: member.id.clone(), raft_id: member.raft_id });
    }
    Err(token_invalid("consumed", "this join token was used; issue a new one"))
}

fn check_new_node(tx: &Tx<'_>, node: &Node) -> Result<(), Fault> {
    if let Some(member) = tx.state.nodes.values().find(|member| member.name == node.name) {
        let message = format!("a node called \"{}\" is a member already", node.name);
        return Err(Fault::new(ErrorCode::NodeAlreadyMember, message)
            .with_host(&node.name)
            .with("hint", format!("jaco node remove --force {}, if it is gone", member.name)));
    }
    let is_taken = tx.state.nodes.contains_key(&node.id)
        || tx.state.tombstones.values().any(|tombstone| tombstone.node == node.id);
    if is_taken || !raft_id_is_free(tx, node.raft_id) {
        let message = "the ids drawn for the new member are in use; try again";
        return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "join"));
    }
    Ok(())
}

fn raft_id_is_free(tx: &Tx<'_>, raft_id: u64) -> bool {
    raft_id != 0
        && !tx.state.tombstones.contains_key(&raft_id)
        && tx.state.nodes.values().all(|member| member.raft_id != raft_id)
}

fn token_invalid(reason: &str, message: &str) -> Fault {
    Fault::new(ErrorCode::TokenInvalid, message).with("kind", "join").with("reason", reason)
}

/// Assigns a new raft id to a member that has lost its log.
pub(in crate::apply) fn rejoin(
    tx: &mut Tx<'_>,
    id: &NodeId,
    old_raft_id: u64,
    raft_id: u64,
) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id).cloned() else { return Err(unknown_node(id)) };
    check_not_leaving(&member)?;
    if member.raft_id != old_raft_id {
        return retry_rejoin(tx, &member, old_raft_id);
    }
    if !raft_id_is_free(tx, raft_id) {
        let message = "the id drawn for the member is in use; try again";
        return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "rejoin"));
    }
    add_tombstone(tx, &member, true);
    let status = match member.status {
        NodeStatus::Down => NodeStatus::Down,
        NodeStatus::Joining | NodeStatus::Ready => NodeStatus::Joining,
    };
    tx.state.put(Node { raft_id, status, voter: false, ..member.as_ref().clone() });
    tx.events.push(Event::NodeChanged(id.clone()));
    tx.audit(AuditType::NodeRejoined, &[("host", member.name.to_string())]);
    Ok(Reply::Joined { node: id.clone(), raft_id })
}

/// Handles a rejoin with an outdated raft id. It is accepted as a retry only if it is recent and
/// the new id cannot have been used yet. Otherwise it comes from an old copy of the disk, and two
/// logs must never share an id.
fn retry_rejoin(tx: &Tx<'_>, member: &Node, old_raft_id: u64) -> Result<Reply, Fault> {
    let tombstone = tx.state.tombstones.get(&old_raft_id);
    let is_recent = tombstone.is_some_and(|tombstone| {
        let until = tombstone.removed_at.0.saturating_add(RETRY_WINDOW.0);
        tombstone.node == member.id && tombstone.rejoined && until >= tx.now.0
    });
    if is_recent && !member.voter && member.status != NodeStatus::Ready {
        return Ok(Reply::Joined { node: member.id.clone(), raft_id: member.raft_id });
    }
    let message = format!("{} goes on under another raft id already", member.name);
    Err(Fault::new(ErrorCode::Conflict, message).with("operation", "rejoin").with(
        "hint",
        format!("jaco node remove --force {}, then join with a new token", member.name),
    ))
}

pub(in crate::apply) fn add_tombstone(tx: &mut Tx<'_>, member: &Node, rejoined: bool) {
    let directories = if rejoined { Vec::new() } else { directories::left_on(tx.state, member) };
    tx.state.put(Tombstone {
        directories,
        raft_id: member.raft_id,
        node: member.id.clone(),
        name: member.name.clone(),
        removed_at: tx.now,
        rejoined,
        restored: false,
        mesh_address: if rejoined { None } else { member.mesh_address },
    });
}

pub(in crate::apply) fn remove(
    tx: &mut Tx<'_>,
    id: &NodeId,
    leaving: Leaving,
) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id).cloned() else { return Err(unknown_node(id)) };
    let is_last = tx.state.nodes.values().all(|other| other.id == *id || other.leaving.is_some());
    if is_last {
        let message = format!("{} is the last member that stays", member.name);
        return Err(Fault::new(ErrorCode::WouldLoseQuorum, message).with("voters", 1));
    }
    // A drain can be escalated to a forced removal, but not the other way round.
    if member.leaving == Some(Leaving::Force) || member.leaving == Some(leaving) {
        return Ok(Reply::Done);
    }
    check_quorum_without(tx, &member)?;
    if leaving == Leaving::Drain {
        pinned::check_removal(tx.state, &member)?;
    }
    if leaving == Leaving::Drain && member.status != NodeStatus::Down {
        restart::replace_on(tx, id);
    }
    tx.state.put(Node { leaving: Some(leaving), schedulable: false, ..member.as_ref().clone() });
    tx.events.push(Event::NodeChanged(id.clone()));
    let facts =
        [("host", member.name.to_string()), ("force", (leaving == Leaving::Force).to_string())];
    tx.audit(AuditType::NodeDrain, &facts);
    Ok(Reply::Done)
}

/// Rejects a removal that would leave no majority of voters up, or no node to replace the only
/// voter.
fn check_quorum_without(tx: &Tx<'_>, member: &Node) -> Result<(), Fault> {
    let stays = |node: &&std::sync::Arc<Node>| node.id != member.id && node.leaving.is_none();
    // The removal of a node that is down or unfit costs no healthy voter, and may be the remedy.
    let is_repair = !member.is_healthy();
    let is_up = |node: &&std::sync::Arc<Node>| {
        node.status != NodeStatus::Down && (is_repair || tx.state.barring_defect(node).is_none())
    };
    let others = || tx.state.nodes.values().filter(stays);
    let voters = others().filter(|node| node.voter).count();
    let up = others().filter(|node| node.voter).filter(is_up).count();
    let successors = others().filter(is_up).count();
    let suffices = if voters == 0 { successors > 0 } else { up > voters / 2 };
    if suffices || !member.voter {
        return Ok(());
    }
    let name = &member.name;
    let message = format!("without {name} only {up} of {voters} voters would be up, no majority");
    Err(Fault::new(ErrorCode::WouldLoseQuorum, message)
        .with("voters", voters)
        .with("healthy", up)
        .with("hint", "bring the nodes that are down back first"))
}

/// Deletes a node after it has left the raft configuration.
pub(in crate::apply) fn forget(tx: &mut Tx<'_>, id: &NodeId) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id).cloned() else { return Ok(Reply::Done) };
    if member.leaving.is_none() || member.voter {
        let message = format!("node {} is not leaving, or still votes", member.name);
        return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "forget"));
    }
    let left = tx.state.instances_on(id).filter(|instance| !tx.state.outlives_node(instance));
    let left: Vec<Instance> = left.map(|instance| instance.as_ref().clone()).collect();
    for mut instance in left {
        let from = instance.status.state;
        instance.status.state = InstanceState::Lost;
        instance.status.fault = Some(
            Fault::new(ErrorCode::NodeLost, format!("node {} was removed", member.name))
                .with_host(&member.name),
        );
        end_instance(tx, instance, from);
    }
    crate::apply::data::remove_node(tx, id);
    crate::apply::traffic::entry::remove_node(tx, id);
    volume::remove_node(tx, id);
    address::release_node(tx, id);
    add_tombstone(tx, &member, false);
    tx.state.take::<Node>(id);
    tx.events.push(Event::NodeChanged(id.clone()));
    tx.audit(AuditType::NodeRemove, &[("host", member.name.to_string())]);
    Ok(Reply::Done)
}

pub(in crate::apply) fn record_certificate(
    tx: &mut Tx<'_>,
    id: &NodeId,
    serial: &str,
    key: Option<&str>,
) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id) else { return Err(unknown_node(id)) };
    let mut member = member.as_ref().clone();
    if member.serials.iter().any(|known| known == serial) {
        return Ok(Reply::Done);
    }
    let is_renewal = !member.serials.is_empty();
    member.key = key.map(str::to_owned).or(member.key);
    member.serials.push(serial.to_owned());
    let n_surplus = member.serials.len().saturating_sub(Node::SERIALS_KEPT);
    member.serials.drain(..n_surplus);
    let name = member.name.to_string();
    tx.state.put(member);
    tx.events.push(Event::NodeChanged(id.clone()));
    if is_renewal {
        tx.audit(AuditType::NodeCertRotated, &[("host", name), ("serial", serial.to_owned())]);
    }
    Ok(Reply::Done)
}

pub(in crate::apply) fn establish_trust(
    tx: &mut Tx<'_>,
    trust: &ClusterCaPem,
) -> Result<Reply, Fault> {
    let mut cluster = tx.cluster()?;
    if cluster.trust.is_none() {
        cluster.trust = Some(trust.clone());
        tx.state.put_cluster(cluster);
        tx.events.push(Event::ClusterChanged);
    }
    Ok(Reply::Done)
}

pub(in crate::apply) fn set_liveness(
    tx: &mut Tx<'_>,
    id: &NodeId,
    up: bool,
    epoch: u64,
    evidence: &[NodeName],
) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id) else { return Err(unknown_node(id)) };
    let mut member = member.as_ref().clone();
    // The epoch acts as a compare-and-swap, which rejects late and duplicate proposals.
    if member.liveness_epoch.saturating_add(1) != epoch {
        let message = format!("what is known of {} has changed meanwhile", member.name);
        return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "liveness"));
    }
    let is_down = member.status == NodeStatus::Down;
    if is_down != up {
        return Ok(Reply::Done);
    }
    member.liveness_epoch = epoch;
    // A recovered node becomes ready through its own report.
    member.status = if up { NodeStatus::Joining } else { NodeStatus::Down };
    if !tx.state.predates(replay::LIVENESS_TIMES) {
        member.liveness_since = Some(tx.now);
        if !up {
            member.steadiness.record_down(tx.now);
        }
    }
    // Start the drain that was postponed while the node was down.
    if up && member.leaving == Some(Leaving::Drain) {
        restart::replace_on(tx, id);
    }
    if up {
        crate::apply::data::moves::on_node_return(tx, id);
    } else {
        new_code::give_up_on_nodes(tx, |node| node == id, NoBackup::NodeLost);
    }
    crate::apply::data::standby_changes::on_liveness_change(tx, &member, evidence);
    let name = member.name.to_string();
    tx.state.put(member);
    tx.events.push(Event::NodeChanged(id.clone()));
    let seen_by: Vec<&str> = evidence.iter().map(NodeName::as_str).collect();
    let kind = if up { AuditType::NodeReturned } else { AuditType::NodeDown };
    tx.audit(kind, &[("host", name), ("seen_by", seen_by.join(","))]);
    Ok(Reply::Done)
}
