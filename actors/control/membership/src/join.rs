//! The node's side of `node join`. The cluster's side is in `admit`.

use crate::calls::AdmitReply;
use crate::error::{internal, random_error, storage_failed};
use crate::host::no_address;
use crate::transition::{Kind, Transition};
use crate::{Host, Storage, address, greeting, join_key, lineage, node_name};
use jaco_endpoints::view::{ErrorBody, JoinRequest, JoinView, VersionView};
use jaco_endpoints::{ADMIT_PATH, Endpoint, GetVersion};
use jaco_kit::{Entropy, error_chain};
use jaco_membership_core::messages::{
    AdmitRequest, LEVEL_OFFSET, LineageReport, PeerRecord, Standing,
};
use jaco_model::entity::Lineage;
use jaco_model::{ClusterId, ErrorCode, Fault, NodeId, level};
use jaco_peers::pki::{self, JoinToken};
use jaco_peers::{JoinError, NodeFiles, Pins, join_call, public_get};
use jaco_raft::{HostDisk, Marker, Store};
use std::sync::Arc;
use std::time::Duration;

/// Retries while the cluster has no leader.
pub(crate) const TRIES: u32 = 20;
pub(crate) const PAUSE: Duration = Duration::from_millis(500);
/// Retries after a lost response. They are few, because each may take a full timeout.
const LOST_TRIES: u32 = 2;

const VERSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Joins a cluster. The secret is sent only after the peer was verified against the CA digest in
/// the token.
pub async fn join(host: &Host, request: JoinRequest) -> Result<(Storage, JoinView), Fault> {
    let (marker, files, peers) = obtain_identity(host, &request).await?;
    // The marker is written last. Until then, a crash allows the join to be repeated.
    files.write(&host.config.data_dir).map_err(internal)?;
    host.node_dir().store_peers(&peers);
    host.node_dir().keep_address(None);
    let storage = Store::bootstrap_empty(Arc::new(HostDisk), &host.config.data_dir, &marker)
        .map_err(storage_failed)?;
    join_key::remove(&host.node_dir());
    Ok((storage, host.joined(&marker)))
}

/// Prepares a member to join the restored or rescued form of its own cluster at the next start.
/// Returns `None` if the request concerns no such cluster, or one that has this node as a member.
pub async fn return_to(
    host: &Host,
    request: &JoinRequest,
    has_leader: impl Future<Output = bool>,
) -> Result<Option<JoinView>, Fault> {
    if !has_gone_on_without(host, request).await.unwrap_or_default() {
        return Ok(None);
    }
    if !request.force && has_leader.await {
        let message = format!(
            "{} is in a recovered copy of this cluster, but the original still has a leader",
            request.peer
        );
        let hint = "if that copy is no drill and replaces the original, pass --force";
        return Err(Fault::new(ErrorCode::ClusterAlreadyInitialized, message).with("hint", hint));
    }
    let (marker, NodeFiles { roots, certificate, key }, peers) =
        obtain_identity(host, request).await?;
    let view = JoinView { restarts_in: Some(marker.epoch), ..host.joined(&marker) };
    let kind = Kind::Join { roots, certificate, key: key.to_string(), peers };
    Transition { marker, kind }.prepare(host).map_err(storage_failed)?;
    join_key::remove(&host.node_dir());
    Ok(Some(view))
}

async fn has_gone_on_without(host: &Host, request: &JoinRequest) -> Option<bool> {
    let marker = Marker::load(&HostDisk, &host.config.data_dir).ok()??;
    let own = lineage::of(&marker);
    let report = report_of_own_cluster(host, &marker, request).await?;
    let is_other = ![own, Lineage::FIRST].contains(&report.lineage());
    Some(is_other && report.standing != Standing::Member)
}

/// Returns the peer's lineage if it is in a form of this node's cluster: it has this node's CA or,
/// after a rekey on either side, the token's CA and this cluster's id.
async fn report_of_own_cluster(
    host: &Host,
    marker: &Marker,
    request: &JoinRequest,
) -> Option<LineageReport> {
    let me = NodeId::new(marker.node_id.clone());
    let ca = pki::spki_digest(&NodeFiles::read(&host.config.data_dir).ok()??.roots).ok()?;
    if let Some(report) = lineage::query_at(&me, &request.peer, &Pins { ca, key: None }).await {
        return Some(report);
    }
    let pins = Pins { ca: parse_token(request).ok()?.digest, key: None };
    let report = lineage::query_at(&me, &request.peer, &pins).await?;
    (report.cluster_id == Some(ClusterId::from_bytes(marker.cluster_id))).then_some(report)
}

fn parse_token(request: &JoinRequest) -> Result<JoinToken, Fault> {
    // A pasted token may contain line breaks.
    let token: String = request.token.split_whitespace().collect();
    token.parse().map_err(|error: pki::BadToken| {
        Fault::new(ErrorCode::TokenInvalid, error.to_string())
            .with("kind", "join")
            .with("reason", "malformed")
    })
}

/// Gets this node admitted. Returns its marker, its certificate and the members.
async fn obtain_identity(
    host: &Host,
    request: &JoinRequest,
) -> Result<(Marker, NodeFiles, Vec<PeerRecord>), Fault> {
    host.check_configured_addresses()?;
    let token = parse_token(request)?;
    refuse_old_cluster(&request.peer, &token).await?;
    let node_dir = host.node_dir();
    let key = join_key::load_or_create(&node_dir, &token)?;
    let peer = request.peer.clone();
    // On a multi-homed host, listen on the address that routes to the cluster.
    if let Ok(Some(ip)) = tokio::task::spawn_blocking(move || address::source_ip_for(&peer)).await {
        node_dir.prefer_address(ip);
    }
    let addresses = host.select().map_err(|error| no_address().with("cause", error))?;
    let listener = greeting::listen(addresses.peer).map_err(internal)?;
    let text = Entropy.seed().map_err(random_error)?.to_string();
    let admission = AdmitRequest {
        secret: token.secret_text(),
        csr: hex::encode(&key.csr_der),
        name: node_name(&host.config).to_string(),
        address: addresses.public_peer,
        api_address: addresses.public_api,
        version: host.version.to_owned(),
        now_ms: host.now().0,
        level: level::NEWEST + LEVEL_OFFSET,
        names: host.names(),
        greeting: listener.is_some().then(|| text.clone()),
    };
    let reply = tokio::select! {
        reply = request_admission(&request.peer, &token, &admission) => reply?,
        never = greeting::serve(listener, &text) => match never {},
    };
    let files = NodeFiles { roots: reply.ca, certificate: reply.certificate, key: key.key_pem };
    let digest = pki::spki_digest(&files.roots).map_err(internal)?;
    if digest != token.digest {
        let message = "the cluster sent a CA certificate that does not match the token";
        return Err(Fault::new(ErrorCode::CaDigestMismatch, message));
    }
    let invalid =
        Fault::new(ErrorCode::Internal, "the cluster's response has an invalid cluster_id");
    let marker = Marker {
        cluster_id: ClusterId::new(reply.cluster_id).to_bytes().ok_or(invalid)?,
        epoch: reply.epoch,
        lineage: reply.lineage,
        node_id: reply.node.to_string(),
        raft_id: reply.raft_id,
        created_at_ms: host.now().0,
    };
    Ok((marker, files, reply.peers))
}

/// Fails if the peer runs a release that would admit this node, which then refuses all members. The
/// join request reports any other problem with the peer.
async fn refuse_old_cluster(peer: &str, token: &JoinToken) -> Result<(), Fault> {
    let pins = Pins { ca: token.digest, key: None };
    let response = public_get(peer, &pins, GetVersion::ROUTE.path);
    let version = match tokio::time::timeout(VERSION_TIMEOUT, response).await {
        Ok(Ok((200, body))) => {
            serde_json::from_slice::<VersionView>(&body).map_err(internal)?.version
        }
        // Releases up to 0.5 serve only the join API there.
        Ok(Ok((404, _))) => String::new(),
        _ => return Ok(()),
    };
    if level::of_version(&version) < level::FLOOR {
        return Err(level::too_old(&format!("the node at {peer}"), &version));
    }
    Ok(())
}

/// Sends the join request, retrying while there is no leader or after a lost response.
async fn request_admission(
    peer: &str,
    token: &JoinToken,
    admission: &AdmitRequest,
) -> Result<AdmitReply, Fault> {
    let body = serde_json::to_vec(admission).map_err(internal)?;
    let pins = Pins { ca: token.digest, key: None };
    let mut tries = 0;
    let mut lost = 0;
    loop {
        let response = join_call(peer, &pins, ADMIT_PATH, body.clone()).await;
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
    let text = error_chain(error);
    match error {
        JoinError::CaDigestMismatch(found) => {
            let message = format!(
                "{peer} is not in the cluster that issued the token; nothing secret was sent"
            );
            Fault::new(ErrorCode::CaDigestMismatch, message)
                .with("expected", &found.expected)
                .with("got", &found.got)
                .with("hint", "after `jaco cluster rekey`, issue a new join token")
        }
        _ => Fault::new(ErrorCode::Unreachable, format!("cannot join through {peer}: {text}"))
            .with_server(peer)
            .with("hint", "run the same command again: the token stays valid for 15 minutes"),
    }
}
