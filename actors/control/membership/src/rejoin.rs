//! The node's side of `node rejoin`: the same identity, an empty log and a new raft id. If the
//! cluster was rescued meanwhile, the node thereby follows it into the new lineage.

use crate::calls::{ListMembers, Rejoin, RejoinReply};
use crate::error::{internal, storage_failed};
use crate::join::{PAUSE, TRIES};
use crate::open::is_single_node;
use crate::peer_port::{stale_roster, with_temporary_port};
use crate::{Host, Storage, duplicate, lineage, node_name, rescue};
use futures_util::future::join_all;
use jaco_endpoints::view::JoinView;
use jaco_kit::error_chain;
use jaco_membership_core::Fence;
use jaco_membership_core::lineage::is_superseded;
use jaco_membership_core::messages::{LineageReport, MemberList, PeerRecord};
use jaco_membership_core::rescue::check_lineage_change;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::NodeFiles;
use jaco_peers::rpc::{Call, Payload, Rpc, decode_fault};
use jaco_peers::transport::{CallError, Peers, Transport};
use jaco_raft::{HostDisk, Marker, Store};
use jaco_state::State;
use jaco_wiring::Replayed;
use std::sync::Arc;

/// Rejoins through the known peers. A node without peers recovers from its newest snapshot instead.
/// With `discard`, it follows a rescue even if that loses commands.
pub async fn rejoin(host: &Host, discard: bool) -> Result<(Storage, JoinView), Fault> {
    let failed = |what: &str| {
        Fault::new(ErrorCode::StorageFailed, what)
            .with("hint", "remove this node from another one, then join with a new token")
    };
    let marker = Marker::load(&HostDisk, &host.config.data_dir)
        .map_err(|error| failed(&error_chain(&error)))?
        .ok_or_else(|| failed("this node's identity file is missing"))?;
    if is_single_node(host) {
        let storage = Store::recover_from_snapshot(Arc::new(HostDisk), &host.config.data_dir)
            .map_err(|error| failed(&error_chain(&error)).with("hint", "jaco restore"))?;
        return Ok((storage, host.joined(&marker)));
    }
    let files = NodeFiles::read(&host.config.data_dir)
        .map_err(internal)?
        .ok_or_else(|| failed("this node's certificate is missing"))?;
    let node_dir = host.node_dir();
    if matches!(node_dir.fenced().map_err(storage_failed)?, Some(Fence::Duplicate(_))) {
        // The kept address may be that of the other host.
        node_dir.keep_address(None);
    }
    let reader = host.clone();
    let log = tokio::task::spawn_blocking(move || rescue::replay_stored(&reader).ok());
    let log = log.await.map_err(internal)?.map(|(_, log)| log);
    let known = known_peers(host, &marker, log.as_ref());
    if known.is_empty() {
        return Err(failed("this node's list of peers is missing"));
    }
    let successor = find_successor(host, (&marker, &files.roots), log.as_ref(), &known).await?;
    let mut discarded = Vec::new();
    if let Some(report) = &successor {
        let own = lineage::of(&marker);
        let unknown = || vec!["unknown, because this node's log cannot be read".to_owned()];
        discarded = log.as_ref().map_or_else(unknown, |log| log.lacking_in(own, report));
        check_lineage_change(own, report, &discarded, discard)?;
    }
    let follows = successor.is_some();
    let next = successor.map_or(lineage::of(&marker), |report| report.lineage());
    let marker = Marker { epoch: next.epoch, lineage: next.id, ..marker };
    let roots = files.roots.clone();
    let ask = async |peers: &Peers| {
        let mut request = Rejoin { old_raft_id: marker.raft_id, follows };
        if !follows && let Some(list) = newest_list(host, peers, &known).await? {
            request.old_raft_id = replaced_raft_id(host, &marker, &roots, &list).await?;
        }
        request_rejoin(host, peers, known.clone(), request).await
    };
    let RejoinReply { raft_id, peers, name, .. } =
        with_temporary_port(host, (&marker, files), known.clone(), ask).await??;
    let marker = Marker { raft_id, created_at_ms: host.now().0, ..marker };
    node_dir.store_peers(&peers);
    let storage = Store::replace(Arc::new(HostDisk), &host.config.data_dir, &marker, None)
        .map_err(storage_failed)?;
    // Lift the fence only after the bad state has been replaced.
    node_dir.lift_fence().map_err(internal)?;
    for command in &discarded {
        tracing::warn!(command, "a command of this node's old log was discarded");
    }
    let view = host.joined(&marker);
    Ok((storage, JoinView { host: name.clone(), hostname: name, discarded, ..view }))
}

/// Returns the other members in the peers file and in the log. Only the log of a version up to 0.5
/// has the addresses of their join APIs.
fn known_peers(host: &Host, marker: &Marker, log: Option<&Replayed>) -> Vec<PeerRecord> {
    let mut known = host.node_dir().peers();
    for logged in
        log.iter().flat_map(|log| log.state.nodes.values()).map(|node| PeerRecord::of(node))
    {
        match known.iter_mut().find(|peer| peer.node == logged.node) {
            Some(stored) if stored.api_address.is_empty() => {
                stored.api_address = logged.api_address
            }
            Some(_) => {}
            None => known.push(logged),
        }
    }
    known.retain(|peer| peer.node.as_str() != marker.node_id);
    known
}

/// Returns the report of the lineage to follow, or `None` to stay in this one.
async fn find_successor(
    host: &Host,
    (marker, roots): (&Marker, &str),
    log: Option<&Replayed>,
    known: &[PeerRecord],
) -> Result<Option<LineageReport>, Fault> {
    let empty = State::default();
    let state = log.map_or(&empty, |log| &log.state);
    let mut highest = lineage::query_all((marker, roots), known).await.into_iter().rev();
    let successor = highest.find(|report| is_superseded(lineage::of(marker), state, report));
    // A crash may have kept the fence of a node that has followed.
    let has_rejoined = state.cluster.is_none();
    match host.node_dir().fenced().map_err(storage_failed)? {
        Some(fence @ Fence::Superseded(epoch))
            if successor.is_none() && !(has_rejoined && marker.epoch >= epoch) =>
        {
            Err(fence.fault(&node_name(&host.config)))
        }
        _ => Ok(successor),
    }
}

/// Returns the newest member list of the peers that respond.
async fn newest_list(
    host: &Host,
    peers: &Peers,
    known: &[PeerRecord],
) -> Result<Option<MemberList>, Fault> {
    let lists = join_all(known.iter().map(|peer| list_members(host, peers, peer))).await;
    let lists: Vec<Option<MemberList>> = lists.into_iter().collect::<Result<_, _>>()?;
    Ok(lists.into_iter().flatten().max_by_key(|list| list.applied_index))
}

/// Returns the member list of a peer, or `None` if it does not respond.
async fn list_members(
    host: &Host,
    peers: &Peers,
    peer: &PeerRecord,
) -> Result<Option<MemberList>, Fault> {
    let own = host.require_addresses()?;
    let request = ListMembers { address: own.public_peer, api_address: own.public_api };
    Ok(Rpc::over(peers.clone()).call(&peer.node, request).await.ok())
}

/// Returns the raft id that the rejoin replaces. It is not this node's own if another copy of its
/// data directory has rejoined since. Fails while that copy runs.
async fn replaced_raft_id(
    host: &Host,
    marker: &Marker,
    roots: &str,
    list: &MemberList,
) -> Result<u64, Fault> {
    let me = NodeId::new(marker.node_id.clone());
    let Some(listed) = list.record_of(&me) else { return Ok(marker.raft_id) };
    if duplicate::answers(listed, roots).await {
        return Err(Fence::Duplicate(listed.address.clone()).fault(&node_name(&host.config)));
    }
    let is_outdated = list.former_raft_ids.contains(&marker.raft_id);
    Ok(if is_outdated { listed.raft_id } else { marker.raft_id })
}

/// Sends the request to each known member in turn until it reaches the leader. It uses the bare
/// transport, which tells a refusal from a member that does not respond.
async fn request_rejoin(
    host: &Host,
    peers: &Peers,
    mut known: Vec<PeerRecord>,
    request: Rejoin,
) -> Result<RejoinReply, Fault> {
    let body = request.encode();
    let mut last = Fault::new(ErrorCode::NoLeader, "no member responds");
    for _ in 0..TRIES {
        for peer in known.clone() {
            match peers.call(&peer.node, Rejoin::METHOD, body.clone(), Rejoin::TIMEOUT).await {
                Ok(bytes) => return serde_json::from_slice(&bytes).map_err(internal),
                Err(CallError::Refused(text)) => {
                    last = decode_fault(&text);
                    if !matches!(last.code, ErrorCode::NoLeader | ErrorCode::NodeFenced) {
                        return Err(last);
                    }
                    add_newcomers(host, peers, &peer, &mut known).await?;
                }
                Err(error) => {
                    let message = format!("no member responds: {error}");
                    last = Fault::new(ErrorCode::Unreachable, message);
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    let hint = "first run `jaco cluster status` on another node; only if the majority is lost for \
                good: jaco cluster recover --inspect";
    Err(last.with("hint", hint))
}

/// Adds the members that `peer` lists, because the leader may have joined while this node was away.
async fn add_newcomers(
    host: &Host,
    peers: &Peers,
    peer: &PeerRecord,
    known: &mut Vec<PeerRecord>,
) -> Result<(), Fault> {
    let own = host.require_addresses()?;
    let Some(mut list) = list_members(host, peers, peer).await? else { return Ok(()) };
    list.peers.retain(|new| {
        new.address != own.public_peer && known.iter().all(|peer| peer.node != new.node)
    });
    known.append(&mut list.peers);
    peers.set_roster(stale_roster(known.clone()));
    Ok(())
}
