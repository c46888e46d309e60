//! The node's side of `node rejoin`: the same identity, an empty log and a new raft id.

use crate::calls::{Rejoin, RejoinReply};
use crate::error::{internal, storage_failed};
use crate::join::{PAUSE, TRIES};
use crate::recovery::is_single_node;
use crate::{Host, PeerPort, Storage};
use jaco_kit::error_chain;
use jaco_membership_core::messages::PeerRecord;
use jaco_model::view::JoinView;
use jaco_model::{ErrorCode, Fault};
use jaco_peers::NodeFiles;
use jaco_peers::rpc::{Call, Payload, decode_fault};
use jaco_peers::transport::{CallError, Handler, Peers, Transport};
use jaco_raft::{HostDisk, Marker, Store};
use std::sync::Arc;

/// The handler of the temporary transport, which refuses everything.
struct Rejoining;

impl Handler for Rejoining {}

/// Rejoins through the known peers. A node without peers recovers from its newest snapshot instead.
pub async fn rejoin(host: &Host) -> Result<(Storage, JoinView), Fault> {
    let failed = |what: &str| {
        Fault::new(ErrorCode::StorageFailed, what)
            .with("hint", "remove this node from another one, then join with a new token")
    };
    let marker = Marker::load(&HostDisk, &host.config.data_dir)
        .map_err(|error| failed(&error_chain(&error)))?
        .ok_or_else(|| failed("this node's identity file is missing"))?;
    if is_single_node(host) {
        let storage = Store::recover_from_snapshot(Arc::new(HostDisk), &host.config.data_dir)
            .map_err(|error| failed(&error_chain(&error)))?;
        return Ok((storage, host.joined(&marker)));
    }
    let files = NodeFiles::read(&host.config.data_dir)
        .map_err(internal)?
        .ok_or_else(|| failed("this node's certificate is missing"))?;
    let node_dir = host.node_dir();
    let mut known = node_dir.peers();
    known.retain(|peer| peer.node.as_str() != marker.node_id);
    if known.is_empty() {
        return Err(failed("this node's list of peers is missing"));
    }
    let port = PeerPort::open(host, &marker, files, host.require_addresses()?, Arc::new(Rejoining));
    let peers = port.map_err(internal)?.peers;
    let response = request_rejoin(&peers, &known, marker.raft_id).await;
    // Release the peer port before the member starts its own transport.
    let _ = tokio::task::spawn_blocking(move || peers.shutdown()).await;
    let RejoinReply { raft_id, epoch, peers } = response?;
    let marker = Marker { raft_id, epoch, created_at_ms: host.now().0, ..marker };
    node_dir.store_peers(&peers);
    let storage = Store::replace(Arc::new(HostDisk), &host.config.data_dir, &marker)
        .map_err(storage_failed)?;
    // Lift the fence only after the bad state has been replaced.
    node_dir.lift_fence().map_err(internal)?;
    Ok((storage, host.joined(&marker)))
}

/// Sends the request to each known member in turn until it reaches the leader. It uses the bare
/// transport, which tells a refusal from a member that does not respond.
async fn request_rejoin(
    peers: &Peers,
    known: &[PeerRecord],
    old_raft_id: u64,
) -> Result<RejoinReply, Fault> {
    let body = Rejoin { old_raft_id }.encode();
    let mut last = Fault::new(ErrorCode::NoLeader, "no member responds");
    for _ in 0..TRIES {
        for peer in known {
            match peers.call(&peer.node, Rejoin::METHOD, body.clone(), Rejoin::TIMEOUT).await {
                Ok(bytes) => return serde_json::from_slice(&bytes).map_err(internal),
                Err(CallError::Refused(text)) => {
                    last = decode_fault(&text);
                    if last.code != ErrorCode::NoLeader {
                        return Err(last);
                    }
                }
                Err(error) => {
                    let message = format!("no member responds: {error}");
                    last = Fault::new(ErrorCode::Unreachable, message);
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(last)
}
