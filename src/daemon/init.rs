//! `cluster init`: generates ids and the cluster CA, picks the address pool and writes the first
//! snapshot.

use crate::daemon::boot::Error;
use crate::daemon::config::Config;
use crate::daemon::logging;
use ipnet::Ipv4Net;
use jaco_kit::{Clock, Entropy};
use jaco_model::command::{Command, Envelope, InitCluster};
use jaco_model::entity::{ClusterCaPem, Ipam, Node, NodeFacts};
use jaco_model::view::InitView;
use jaco_model::{ClusterId, Identity, NodeId, NodeName, RequestId, WallMs, level};
use jaco_netmesh_core::InUse;
use jaco_peers::NodeFiles;
use jaco_peers::pki::NODE_LIFETIME;
use jaco_peers::pki::{ClusterCa, NodeKey};
use jaco_raft::{HostDisk, Loaded, Marker, Store};
use jaco_raft_core::{Members, Position, SnapshotFile, SnapshotMeta};
use jaco_state::State;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

/// A newly initialised cluster.
pub(crate) struct NewCluster {
    /// The opened store.
    pub(crate) store: (Store, Loaded),
    /// The API response.
    pub(crate) view: InitView,
}

/// The position of the first snapshot, which holds the state after `InitCluster` with one voter. It
/// is written as one batch, so that a crash leaves either no cluster or a complete one.
const FIRST: Position = Position { index: 1, term: 1 };

/// Creates the files of a new single-member cluster atomically.
///
/// With `standalone`, no cluster CA is created, so no other node can join.
pub(crate) fn create_cluster(
    config: &Config,
    clock: &Clock,
    name: Option<String>,
    standalone: bool,
) -> Result<NewCluster, Error> {
    let cluster = uuid_v4()?;
    let node_id = NodeId::new(format!("{:032x}", Entropy.id()?));
    // raft-rs reserves id 0 as invalid.
    let raft_id = Entropy.seed()?.max(1);
    let now = WallMs(clock.wall().0);
    let marker = Marker {
        cluster_id: cluster,
        epoch: 1,
        node_id: node_id.to_string(),
        raft_id,
        created_at_ms: now.0,
    };
    let (pool, pool_reason) = pool(config)?;
    let plan = Ipam { pool, block_prefix: config.block_prefix, mesh: None };
    let hostname = node_name(config);
    let cluster_id = ClusterId::new(uuid_text(cluster));
    let name = name.unwrap_or_else(|| hostname.to_string());
    let hash_key: [u8; 32] = Entropy.bytes()?;
    let own = if standalone { None } else { Some(create_identity(&cluster_id, &node_id, now)?) };
    let serials = own.iter().map(|own| own.serial.clone()).collect();
    let command = Command::InitCluster(Box::new(InitCluster {
        cluster_id: cluster_id.clone(),
        name: name.clone(),
        hash_key: hash_key.iter().map(|byte| format!("{byte:02x}")).collect(),
        history_limit: config.history_limit,
        ipam: Some(plan),
        trust: own.as_ref().map(|own| own.trust.clone()),
        node: Node {
            voter: true,
            facts: facts(config, standalone),
            joined_at: now,
            serials,
            ..Node::new(node_id, hostname.clone(), raft_id)
        },
    }));
    let envelope = Envelope {
        request_id: RequestId(Entropy.id()?),
        at: now,
        identity: Identity::from("bootstrap"),
        os_user: None,
        receipt: None,
        command,
    };
    let file = first_snapshot(&marker, &envelope)?;
    // Write the key before the marker, because a member without its key cannot reach any peer.
    if let Some(own) = own {
        own.files.write(&config.data_dir)?;
    }
    let store = Store::bootstrap(Arc::new(HostDisk), &config.data_dir, &marker, file)?;
    let cluster_id = cluster_id.to_string();
    let node = hostname.to_string();
    let view = InitView { cluster_id, name, node, pool: Some(pool), pool_reason };
    Ok(NewCluster { store, view })
}

/// Picks the address pool. If the default overlaps a network of this host, returns another pool and
/// the reason. An explicitly configured pool is never replaced.
fn pool(config: &Config) -> Result<(Ipv4Net, Option<String>), Error> {
    let in_use = match jaco_netmesh::host_networks() {
        Ok(in_use) => in_use,
        Err(error) => {
            let error = logging::chain(&error);
            tracing::warn!(error, "cannot list the addresses of this host");
            return Ok((config.ipam_pool, None));
        }
    };
    choose_pool(config.ipam_pool, config.has_ipam_pool, &in_use)
}

fn choose_pool(
    pool: Ipv4Net,
    is_chosen: bool,
    in_use: &BTreeSet<InUse>,
) -> Result<(Ipv4Net, Option<String>), Error> {
    let overlap = |pool| jaco_netmesh_core::overlaps(pool, in_use).next();
    let Some(other) = overlap(pool) else { return Ok((pool, None)) };
    let best = jaco_netmesh_core::free_pool(in_use).filter(|_| !is_chosen).unwrap_or(pool);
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
fn facts(config: &Config, standalone: bool) -> NodeFacts {
    let addresses = if standalone { None } else { crate::daemon::boot::addresses(config) };
    let (address, api_address) =
        addresses.map(|at| (at.public_peer, at.public_api)).unwrap_or_default();
    NodeFacts {
        address,
        api_address,
        version: crate::version::VERSION.to_owned(),
        ..NodeFacts::default()
    }
}

/// A new cluster CA and the first member's certificate.
struct FirstIdentity {
    trust: ClusterCaPem,
    serial: String,
    files: NodeFiles,
}

fn create_identity(
    cluster: &ClusterId,
    node: &NodeId,
    now: WallMs,
) -> Result<FirstIdentity, jaco_peers::Error> {
    let cluster_ca = ClusterCa::create(cluster, now)?;
    let key = NodeKey::create()?;
    let signed = cluster_ca.sign_node(&key.csr_der, cluster, node, now, NODE_LIFETIME)?;
    let files = NodeFiles {
        roots: cluster_ca.cert_pem.clone(),
        certificate: signed.cert_pem,
        key: key.key_pem,
    };
    let trust = ClusterCaPem { certificate: cluster_ca.cert_pem, key: cluster_ca.key_pem };
    Ok(FirstIdentity { trust, serial: signed.serial, files })
}

/// Builds the snapshot at [`FIRST`].
fn first_snapshot(marker: &Marker, init: &Envelope) -> Result<SnapshotFile, Error> {
    let members = Members { voters: vec![marker.raft_id], learners: Vec::new() };
    let mut state = State::default();
    jaco_state::apply(&mut state, FIRST.index, init).result.map_err(io::Error::other)?;
    // A new cluster has no members on older versions, so it starts at the newest feature level.
    let raise = Envelope {
        request_id: RequestId(init.request_id.0.wrapping_add(1)),
        command: Command::RaiseFeatureLevel { level: level::NEWEST },
        ..init.clone()
    };
    jaco_state::apply(&mut state, FIRST.index, &raise).result.map_err(io::Error::other)?;
    let data = jaco_wiring::encode_state(&state, FIRST, &members)
        .map_err(|source| jaco_wiring::Error::Decode { index: FIRST.index, source })?;
    Ok(SnapshotFile { meta: SnapshotMeta { at: FIRST, members }, data: Arc::new(data) })
}

/// Returns the configured name, or the lower-case hostname up to the first dot.
pub(crate) fn node_name(config: &Config) -> NodeName {
    if !config.node_name.is_empty() {
        return NodeName::new(config.node_name.clone());
    }
    let uname = rustix::system::uname();
    let host = uname.nodename().to_string_lossy().to_ascii_lowercase();
    NodeName::new(host.split('.').next().unwrap_or("localhost"))
}

/// Generates a version 4 UUID (RFC 9562).
fn uuid_v4() -> io::Result<[u8; 16]> {
    let mut bytes: [u8; 16] = Entropy.bytes()?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    Ok(bytes)
}

/// Formats a UUID in its hyphenated form.
pub(crate) fn uuid_text(bytes: [u8; 16]) -> String {
    let mut text = String::with_capacity(36);
    for (index, byte) in bytes.iter().enumerate() {
        if matches!(index, 4 | 6 | 8 | 10) {
            text.push('-');
        }
        text.push_str(&format!("{byte:02x}"));
    }
    text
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

    #[test]
    fn a_uuid_has_version_4_and_five_groups() {
        let text = uuid_text(uuid_v4().unwrap());
        let groups: Vec<usize> = text.split('-').map(str::len).collect();
        assert_eq!(groups, [8, 4, 4, 4, 12]);
        assert_eq!(text.as_bytes()[14], b'4');
    }
}
