//! The joining node's side of `node join` and `node rejoin`. The cluster's side is in `membership`.

mod key;

use crate::daemon::address::{self, Addresses};
use crate::daemon::config::Config;
use crate::daemon::init::node_name;
use crate::daemon::membership::{
    AdmitReply, AdmitRequest, LEVEL_OFFSET, RejoinReply, RejoinRequest, internal,
};
use crate::daemon::node_files::PeersFile;
use crate::daemon::peer_server::{NoopHandler, known_peer};
use crate::daemon::{boot, single_node_recovery};
use jaco_kit::Clock;
use jaco_model::view::{ErrorBody, JoinRequest, JoinView};
use jaco_model::{ClusterId, ErrorCode, Fault, NodeId, level};
use jaco_peers::pki::{self, JoinToken};
use jaco_peers::transport::{Config as PeersConfig, Limits, Peers};
use jaco_peers::{JoinError, NodeFiles, join_call};
use jaco_raft::{HostDisk, Loaded, Marker, Store};
use std::sync::Arc;
use std::time::Duration;

/// The result of a join: a member whose files are complete.
pub(crate) struct Joined {
    /// The opened store.
    pub(crate) store: (Store, Loaded),
    /// The API response.
    pub(crate) view: JoinView,
}

/// Retries while the cluster has no leader.
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);
/// Retries after a lost response. They are few, because each may take a full timeout.
const LOST_TRIES: u32 = 2;

/// Joins a cluster. The secret is sent only after the peer was verified against the CA digest in
/// the token.
pub(crate) async fn join(
    config: &Config,
    clock: &Clock,
    request: JoinRequest,
) -> Result<Joined, Fault> {
    // A pasted token may contain line breaks.
    let token: String = request.token.split_whitespace().collect();
    let token: JoinToken = token.parse().map_err(|error: pki::BadToken| {
        Fault::new(ErrorCode::TokenInvalid, error.to_string())
            .with("kind", "join")
            .with("reason", "malformed")
    })?;
    let key = key::load_or_create(&config.data_dir, &token)?;
    let peer = request.peer.clone();
    // On a multi-homed host, listen on the address that routes to the cluster.
    if let Ok(Some(ip)) = tokio::task::spawn_blocking(move || address::source_ip_for(&peer)).await {
        address::store_preferred(&config.data_dir, ip);
    }
    let addresses = own_addresses(config)?;
    let admission = AdmitRequest {
        secret: token.secret_text(),
        csr: pki::hex(&key.csr_der),
        name: node_name(config).to_string(),
        address: addresses.public_peer,
        api_address: addresses.public_api,
        version: crate::version::VERSION.to_owned(),
        now_ms: clock.wall().0,
        level: level::NEWEST + LEVEL_OFFSET,
    };
    let reply = request_admission(&request.peer, &token, &admission).await?;
    let files = NodeFiles { roots: reply.ca, certificate: reply.certificate, key: key.key_pem };
    let digest = pki::spki_digest(&files.roots).map_err(internal)?;
    if digest != token.digest {
        let message = "the cluster sent a CA certificate that does not match the token";
        return Err(Fault::new(ErrorCode::CaDigestMismatch, message));
    }
    let marker = Marker {
        cluster_id: uuid_bytes(&reply.cluster_id).ok_or_else(|| invalid_reply("cluster_id"))?,
        epoch: reply.epoch,
        node_id: reply.node.to_string(),
        raft_id: reply.raft_id,
        created_at_ms: clock.wall().0,
    };
    // The marker is written last. Until then, a crash allows the join to be repeated.
    files.write(&config.data_dir).map_err(internal)?;
    PeersFile::of(&config.data_dir).write_records(&reply.peers);
    let store =
        Store::bootstrap_empty(Arc::new(HostDisk), &config.data_dir, &marker).map_err(|error| {
            Fault::new(ErrorCode::StorageFailed, crate::daemon::logging::chain(&error))
        })?;
    key::remove(&config.data_dir);
    let view = JoinView {
        host: admission.name.clone(),
        hostname: admission.name,
        cluster_id: reply.cluster_id,
    };
    Ok(Joined { store, view })
}

fn own_addresses(config: &Config) -> Result<Addresses, Fault> {
    boot::addresses(config).ok_or_else(|| {
        let message = "this host has no private address to listen on";
        Fault::new(ErrorCode::Unsupported, message)
            .with("feature", "join")
            .with("hint", "set listen_addr and cluster_addr in jacod.yaml")
    })
}

fn invalid_reply(field: &str) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the cluster's response has an invalid {field}"))
}

/// Sends the join request, retrying while there is no leader or after a lost response.
async fn request_admission(
    peer: &str,
    token: &JoinToken,
    admission: &AdmitRequest,
) -> Result<AdmitReply, Fault> {
    let body = serde_json::to_vec(admission).map_err(internal)?;
    let (mut tries, mut lost) = (0, 0);
    loop {
        let response = join_call(peer, token, "/v1/cluster/admit", body.clone()).await;
        let is_lost =
            matches!(response, Err(JoinError::Timeout { .. } | JoinError::Response { .. }));
        let fault = match response.map_err(|error| join_fault(peer, &error)) {
            Ok((200, bytes)) => return serde_json::from_slice(&bytes).map_err(internal),
            Ok((status, bytes)) => match serde_json::from_slice::<ErrorBody>(&bytes) {
                Ok(body) => body.error,
                Err(_) => Fault::new(ErrorCode::Internal, format!("{peer} returned {status}")),
            },
            Err(fault) => fault,
        };
        tries += 1;
        lost += u32::from(is_lost);
        let waits = matches!(fault.code, ErrorCode::NoLeader | ErrorCode::NodeUnreachable);
        if !(waits || is_lost) || tries > TRIES || lost > LOST_TRIES {
            return Err(fault);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn join_fault(peer: &str, error: &JoinError) -> Fault {
    let text = crate::daemon::logging::chain(error);
    match error {
        JoinError::CaDigestMismatch(found) => {
            let message = format!(
                "{peer} is not in the cluster that issued the token; nothing secret was sent"
            );
            Fault::new(ErrorCode::CaDigestMismatch, message)
                .with("expected", &found.expected)
                .with("got", &found.got)
        }
        _ => Fault::new(ErrorCode::Unreachable, format!("cannot join through {peer}: {text}"))
            .with("server", peer)
            .with("hint", "run the same command again: the token stays valid for 15 minutes"),
    }
}

/// Rejoins with the existing identity, an empty log and a new raft id. A node without peers
/// recovers from its newest snapshot instead.
pub(crate) async fn rejoin(config: &Config, clock: &Clock) -> Result<Joined, Fault> {
    let failed = |what: &str| {
        Fault::new(ErrorCode::StorageFailed, what.to_owned())
            .with("hint", "remove this node from another one, then join with a new token")
    };
    let marker = Marker::load(&HostDisk, &config.data_dir)
        .map_err(|error| failed(&crate::daemon::logging::chain(&error)))?
        .ok_or_else(|| failed("this node's identity file is missing"))?;
    if single_node_recovery::is_single_node(config) {
        let store = Store::recover_from_snapshot(Arc::new(HostDisk), &config.data_dir)
            .map_err(|error| failed(&crate::daemon::logging::chain(&error)))?;
        return Ok(Joined { store, view: view(config, &marker) });
    }
    let files = NodeFiles::read(&config.data_dir)
        .map_err(internal)?
        .ok_or_else(|| failed("this node's certificate is missing"))?;
    let known = boot::known_peers(config, &marker.node_id);
    if known.is_empty() {
        return Err(failed("this node's list of peers is missing"));
    }
    let addresses = own_addresses(config)?;
    let identity = files.identity().map_err(internal)?;
    let transport = PeersConfig {
        listen: addresses.peer,
        cluster_id: ClusterId::new(crate::daemon::init::uuid_text(marker.cluster_id)),
        epoch: marker.epoch,
        me: NodeId::new(marker.node_id.clone()),
        raft_id: marker.raft_id,
        limits: Limits::default(),
    };
    let roster = known.iter().map(known_peer);
    let peers = Peers::start(transport, identity, roster.collect(), Arc::new(NoopHandler))
        .map_err(internal)?;
    let nodes: Vec<NodeId> = known.iter().map(|peer| peer.node.clone()).collect();
    let response = request_rejoin(&peers, &nodes, marker.raft_id).await;
    // Release the peer port before the member starts its own transport.
    let _ = tokio::task::spawn_blocking(move || peers.shutdown()).await;
    let reply = response?;
    let next = Marker {
        raft_id: reply.raft_id,
        epoch: reply.epoch,
        created_at_ms: clock.wall().0,
        ..marker
    };
    let roster = PeersFile::of(&config.data_dir);
    roster.write_records(&reply.peers);
    let store = Store::replace(Arc::new(HostDisk), &config.data_dir, &next).map_err(|error| {
        Fault::new(ErrorCode::StorageFailed, crate::daemon::logging::chain(&error))
    })?;
    // Lift the fence only after the bad state has been replaced.
    roster.lift_fence().map_err(internal)?;
    Ok(Joined { store, view: view(config, &next) })
}

fn view(config: &Config, marker: &Marker) -> JoinView {
    let cluster_id = crate::daemon::init::uuid_text(marker.cluster_id);
    let host = node_name(config).to_string();
    JoinView { host: host.clone(), hostname: host, cluster_id }
}

/// Sends the rejoin request to each known member in turn until it reaches the leader.
async fn request_rejoin(
    peers: &Peers,
    nodes: &[NodeId],
    old_raft_id: u64,
) -> Result<RejoinReply, Fault> {
    let rpc = jaco_peers::rpc::Rpc::over(peers.clone());
    let mut last = Fault::new(ErrorCode::NoLeader, "no member responds");
    for _ in 0..TRIES {
        for node in nodes {
            match rpc.call(node, RejoinRequest { old_raft_id }).await {
                Err(fault) if fault.code == ErrorCode::NoLeader => last = fault,
                Err(fault) if fault.code == ErrorCode::NodeUnreachable => {
                    let message = format!("no member responds: {}", fault.message);
                    last = Fault::new(ErrorCode::Unreachable, message);
                }
                reply => return reply,
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(last)
}

/// Parses a hyphenated UUID.
fn uuid_bytes(text: &str) -> Option<[u8; 16]> {
    let digits: String = text.chars().filter(|c| *c != '-').collect();
    let is_plain = digits.len() == 32 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    let value = u128::from_str_radix(&digits, 16).ok().filter(|_| is_plain)?;
    Some(value.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_survives_a_round_trip() {
        let text = "00112233-4455-4677-8899-aabbccddeeff";
        assert_eq!(uuid_bytes(text).map(crate::daemon::init::uuid_text).as_deref(), Some(text));
        assert_eq!(uuid_bytes("00112233-4455"), None);
    }
}
