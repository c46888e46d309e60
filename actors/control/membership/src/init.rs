//! `cluster init`: generates ids and the cluster CA, picks the address pool and writes the first
//! snapshot.

use crate::{Error, Host, Storage, node_name};
use ipnet::Ipv4Net;
use jaco_endpoints::view::InitView;
use jaco_kit::Entropy;
use jaco_membership_core::names::certificate_names;
use jaco_model::command::{Command, Envelope, InitCluster};
use jaco_model::entity::{ClusterCaPem, Ipam, Lineage, Node, NodeFacts};
use jaco_model::{ClusterId, Identity, NodeId, RequestId, level};
use jaco_netmesh_core::InUse;
use jaco_peers::NodeFiles;
use jaco_peers::pki::{ClusterCa, NODE_LIFETIME, NodeKey, csr_key_digest};
use jaco_raft::{HostDisk, Marker, Store};
use jaco_raft_core::{Position, SnapshotFile};
use jaco_state::State;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

/// The position of the first snapshot, which holds the state after `InitCluster` with one voter. It
/// is written as one batch, so that a crash leaves either no cluster or a complete one.
const FIRST: Position = Position { index: 1, term: 1 };

/// Creates the files of a new single-member cluster atomically.
///
/// A host that opens no ports creates no cluster CA, so no other node can join. `in_use` has the
/// networks of this host.
pub fn create_cluster(
    host: &Host,
    name: Option<String>,
    in_use: &BTreeSet<InUse>,
) -> Result<(Storage, InitView), Error> {
    if host.opens_ports {
        host.check_configured_addresses()?;
    }
    let config = &host.config;
    let hostname = node_name(&host.config);
    let cluster_id = ClusterId::from_bytes(ClusterId::generate(Entropy.bytes()?));
    let now = host.now();
    let (pool, pool_reason) = choose_pool(config.ipam_pool, config.has_ipam_pool, in_use)?;
    let name = name.unwrap_or_else(|| hostname.to_string());
    let ca = host.opens_ports.then(|| ClusterCa::create(&cluster_id, now)).transpose();
    let trust = ca.map_err(jaco_peers::Error::from)?;
    let trust =
        trust.map(|ca| ClusterCaPem { key: ca.key_pem.to_string(), certificate: ca.cert_pem });
    let (node, marker, files) = first_member(host, &cluster_id, Lineage::FIRST, trust.as_ref())?;
    let command = Command::InitCluster(Box::new(InitCluster {
        cluster_id: cluster_id.clone(),
        name: name.clone(),
        hash_key: hex::encode(Entropy.bytes::<32>()?),
        history_limit: config.history_limit,
        ipam: Some(Ipam { pool, block_prefix: config.block_prefix, mesh: None }),
        trust,
        node,
    }));
    let envelope = Envelope {
        request_id: RequestId(Entropy.id()?),
        at: now,
        identity: Identity::from("bootstrap"),
        os_user: None,
        token: None,
        receipt: None,
        trace: None,
        command,
    };
    let file = first_snapshot(&marker, &envelope)?;
    // Write the key before the marker, because a member without its key cannot reach any peer.
    if let Some(files) = files {
        files.write(&config.data_dir)?;
    }
    let storage = Store::bootstrap(Arc::new(HostDisk), &config.data_dir, &marker, file)?;
    let cluster_id = cluster_id.to_string();
    let node = hostname.to_string();
    Ok((storage, InitView { cluster_id, name, node, pool: Some(pool), pool_reason }))
}

/// Picks the address pool. If the default overlaps a network of this host, returns another pool and
/// the reason. An explicitly configured pool is never replaced.
fn choose_pool(
    pool: Ipv4Net,
    is_chosen: bool,
    in_use: &BTreeSet<InUse>,
) -> Result<(Ipv4Net, Option<String>), Error> {
    let overlap = |pool| jaco_netmesh_core::overlaps(pool, in_use).next();
    let Some(other) = overlap(pool) else { return Ok((pool, None)) };
    let best = if is_chosen { pool } else { jaco_netmesh_core::free_pool(in_use).unwrap_or(pool) };
    if let Some(other) = jaco_netmesh_core::conflict(best, in_use) {
        return Err(Error::Pool { pool, other: other.clone() });
    }
    if let Some(route) = overlap(best) {
        tracing::warn!(pool = %best, %route, "the address pool hides a part of a wider route");
    }
    Ok((best, (best != pool).then(|| format!("this host has {other}"))))
}

/// Returns the facts available without the engine, so that a node that joins immediately can reach
/// this one.
fn facts(host: &Host) -> NodeFacts {
    let addresses = if host.opens_ports { host.addresses() } else { None };
    let (address, api_address) =
        addresses.map(|at| (at.public_peer, at.public_api)).unwrap_or_default();
    NodeFacts { address, api_address, version: host.version.to_owned(), ..NodeFacts::default() }
}

/// Generates the only member of a new or restored cluster: its record, its marker and, if there is a
/// cluster CA, its certificate.
pub fn first_member(
    host: &Host,
    cluster: &ClusterId,
    lineage: Lineage,
    trust: Option<&ClusterCaPem>,
) -> Result<(Node, Marker, Option<NodeFiles>), Error> {
    let new = Node::new(new_node_id()?, node_name(&host.config), new_raft_id()?);
    let mut node = Node { voter: true, facts: facts(host), joined_at: host.now(), ..new };
    let files = trust.map(|trust| certify(host, cluster, trust, &mut node)).transpose()?;
    let marker = Marker {
        cluster_id: cluster.to_bytes().ok_or_else(|| io::Error::other("invalid cluster id"))?,
        epoch: lineage.epoch,
        lineage: lineage.id,
        node_id: node.id.to_string(),
        raft_id: node.raft_id,
        created_at_ms: node.joined_at.0,
    };
    Ok((node, marker, files))
}

/// Creates the node's key and certificate, and lists them in its record.
fn certify(
    host: &Host,
    cluster: &ClusterId,
    trust: &ClusterCaPem,
    node: &mut Node,
) -> Result<NodeFiles, jaco_peers::Error> {
    let names = Vec::from_iter(certificate_names(&State::default(), &node.id, &host.names()));
    let ca = ClusterCa::from_pem(&trust.certificate, &trust.key)?;
    let key = NodeKey::create()?;
    let signed =
        ca.sign_node(&key.csr_der, cluster, &node.id, &names, host.now(), NODE_LIFETIME)?;
    node.serials = vec![signed.serial];
    node.key = Some(csr_key_digest(&key.csr_der)?);
    Ok(NodeFiles { roots: ca.cert_pem, certificate: signed.cert_pem, key: key.key_pem })
}

/// Builds the snapshot at [`FIRST`].
fn first_snapshot(marker: &Marker, init: &Envelope) -> Result<SnapshotFile, Error> {
    let mut state = State::default();
    jaco_state::apply(&mut state, FIRST.index, init).result.map_err(io::Error::other)?;
    // A new cluster has no members on older versions, so it starts at the newest feature level.
    let raise = Envelope {
        request_id: RequestId(init.request_id.0.wrapping_add(1)),
        command: Command::raise_level(level::NEWEST),
        ..init.clone()
    };
    jaco_state::apply(&mut state, FIRST.index, &raise).result.map_err(io::Error::other)?;
    Ok(jaco_wiring::first_snapshot(&state, FIRST.term, marker.raft_id)?)
}

/// Generates the lineage of a rescue or restore.
pub fn new_lineage(epoch: u64) -> io::Result<Lineage> {
    Ok(Lineage { epoch, id: Entropy.seed()?.max(1) })
}

pub(crate) fn new_node_id() -> io::Result<NodeId> {
    Ok(NodeId::new(format!("{:032x}", Entropy.id()?)))
}

/// Generates an id other than 0, which raft-rs reserves as invalid.
pub(crate) fn new_raft_id() -> io::Result<u64> {
    Ok(Entropy.seed()?.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_pool_is_replaced_on_overlap() {
        let pool: Ipv4Net = "10.80.0.0/12".parse().unwrap();
        let net = "10.81.0.0/16".parse().unwrap();
        let in_use = BTreeSet::from([InUse { net, interface: "tun0".to_owned() }]);
        assert_eq!(choose_pool(pool, false, &BTreeSet::new()).unwrap(), (pool, None));
        let (other, why) = choose_pool(pool, false, &in_use).unwrap();
        assert_eq!(other.to_string(), "10.64.0.0/12");
        assert_eq!(why.as_deref(), Some("this host has 10.81.0.0/16 on tun0"));
        let refused = choose_pool(pool, true, &in_use).unwrap_err().to_string();
        assert_eq!(refused, "the address pool 10.80.0.0/12 overlaps 10.81.0.0/16 on tun0");
    }
}
