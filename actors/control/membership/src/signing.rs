//! The uses of the cluster CA in a running cluster: node certificates and join tokens.

use crate::calls::Renew;
use crate::cluster::{Cluster, propose_as_leader};
use crate::error::internal;
use jaco_endpoints::view::JoinTokenView;
use jaco_membership_core::admission::bad_request;
use jaco_membership_core::names::certificate_names;
use jaco_model::command::Command;
use jaco_model::entity::ClusterCaPem;
use jaco_model::{ClusterId, ErrorCode, Fault, NodeId, RequestId, WallMs};
use jaco_peers::NodeFiles;
use jaco_peers::pki::{self, ClusterCa, JoinToken, NODE_LIFETIME, NodeKey};
use jaco_peers::rpc::Raw;
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// Issues a new certificate for `node`, which has authenticated with its old one.
pub async fn renew(
    cluster: impl Cluster,
    node: NodeId,
    Renew { csr, names }: Renew,
) -> Result<Raw, Fault> {
    let key = pki::csr_key_digest(&csr).map_err(|_| bad_request("csr"))?;
    let state = cluster.view().state;
    // Members that are down would not learn of another key, and would reject the node.
    if state
        .nodes
        .get(&node)
        .and_then(|member| member.key.as_ref())
        .is_some_and(|listed| *listed != key)
    {
        return Err(Fault::new(ErrorCode::Forbidden, "a member cannot change its key"));
    }
    Ok(Raw(sign(&cluster, &csr, &node, &names).await?.into_bytes()))
}

/// Signs a node certificate and records it in the log, which makes peers accept it.
pub(crate) async fn sign(
    cluster: &impl Cluster,
    csr: &[u8],
    node: &NodeId,
    names: &BTreeSet<String>,
) -> Result<String, Fault> {
    let state = cluster.view().state;
    let now = cluster.driver().host.now();
    let (id, _, cluster_ca) = cluster_ca(&state)?;
    let names = Vec::from_iter(certificate_names(&state, node, names));
    let signed =
        cluster_ca.sign_node(csr, &id, node, &names, now, NODE_LIFETIME).map_err(internal)?;
    let key = Some(pki::csr_key_digest(csr).map_err(internal)?);
    let node = node.clone();
    let serial = signed.serial;
    propose_as_leader(cluster, Command::RecordCertificate { node, serial, key }).await?;
    Ok(signed.cert_pem)
}

/// Creates the cluster CA for a cluster initialised without one, and signs this node's certificate.
pub async fn create_cluster_ca(cluster: &impl Cluster) -> Result<NodeFiles, Fault> {
    let view = cluster.view();
    let id = &view.state.cluster.as_ref().ok_or_else(no_cluster)?.cluster_id;
    let new_ca = ClusterCa::create(id, cluster.driver().host.now()).map_err(internal)?;
    let trust = ClusterCaPem { certificate: new_ca.cert_pem, key: new_ca.key_pem.to_string() };
    propose_as_leader(cluster, Command::EstablishTrust(trust)).await?;
    // A node without a peer port comes here at every start, and a member keeps its key.
    let old = NodeFiles::read(&cluster.driver().host.config.data_dir).ok().flatten();
    let key = old
        .map_or_else(NodeKey::create, |files| NodeKey::from_pem(&files.key))
        .map_err(internal)?;
    let names = cluster.driver().host.names();
    let certificate = sign(cluster, &key.csr_der, &view.me, &names).await?;
    let (_, _, cluster_ca) = cluster_ca(&cluster.view().state)?;
    Ok(NodeFiles { roots: cluster_ca.cert_pem, certificate, key: key.key_pem })
}

/// Derives a join token from `seed`, so that this daemon can repeat it for a retry. Returns it with
/// the command that makes it valid. `now` is cluster time.
pub fn join_token(
    cluster: &impl Cluster,
    seed: RequestId,
    now: WallMs,
    ttl: Duration,
) -> Result<(JoinTokenView, Command), Fault> {
    let state = cluster.view().state;
    let (_, _, cluster_ca) = cluster_ca(&state)?;
    let driver = cluster.driver();
    let own = driver.addresses().filter(|own| own.are_advertised());
    let Some(peer) = own.map(|own| own.public_api.clone()) else {
        let message = "this node has no API port that others can reach; set listen_addr";
        return Err(Fault::new(ErrorCode::Unsupported, message).with("feature", "join"));
    };
    let digest = pki::spki_digest(&cluster_ca.cert_pem).map_err(internal)?;
    let mut token = JoinToken { digest, secret: [0; 16] };
    let mut secret = blake3::Hasher::new_keyed(cluster.driver().join_token_key()?);
    secret.update(&seed.0.to_be_bytes()).finalize_xof().fill(&mut token.secret);
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let expires_at = WallMs(now.0.saturating_add(ttl_ms));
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

/// Returns the cluster id, the epoch and the cluster CA.
pub(crate) fn cluster_ca(state: &State) -> Result<(ClusterId, u64, ClusterCa), Fault> {
    let cluster = state.cluster.as_ref().ok_or_else(no_cluster)?;
    let Some(trust) = &cluster.trust else {
        let message = "this cluster has no peer port, so no node can join; set cluster_addr";
        return Err(Fault::new(ErrorCode::Unsupported, message).with("feature", "join"));
    };
    let cluster_ca = ClusterCa::from_pem(&trust.certificate, &trust.key).map_err(internal)?;
    Ok((cluster.cluster_id.clone(), cluster.epoch, cluster_ca))
}

fn no_cluster() -> Fault {
    Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet")
}
