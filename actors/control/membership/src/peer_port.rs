//! [`PeerPort`]: starts the transport of a node from its files.

use crate::{Addresses, Host};
use jaco_membership_core::messages::PeerRecord;
use jaco_membership_core::{Certificate, Peer};
use jaco_model::entity::Lineage;
use jaco_model::{ClusterId, Fault, NodeId};
use jaco_peers::NodeFiles;
use jaco_peers::pki::{Validity, host_names, is_issued_by};
use jaco_peers::tls::{Identity, RosterEntry};
use jaco_peers::transport::{Config, Handler, Limits, Peers};
use jaco_raft::Marker;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The running transport, and this node's identity on it.
#[derive(Clone, Debug)]
pub struct PeerPort {
    pub peers: Peers,
    pub identity: Identity,
    pub(crate) me: NodeId,
    pub(crate) lineage: Lineage,
    pub(crate) addresses: Addresses,
    /// True if the host had these addresses at the time of opening.
    pub(crate) had_addresses: bool,
    /// The certificate at the time of opening, with the names that the node needs.
    pub(crate) certificate: Certificate,
}

impl PeerPort {
    /// Opens the port for the members in the peers file. It has their keys, but not the serials
    /// that count below feature level 6.
    pub fn open(
        host: &Host,
        marker: &Marker,
        files: NodeFiles,
        addresses: Addresses,
        handler: Arc<dyn Handler>,
    ) -> Result<PeerPort, jaco_peers::Error> {
        let me = NodeId::new(marker.node_id.clone());
        let identity = files.identity()?;
        let lineage = crate::lineage::of(marker);
        let certificate = describe(&files, host.names())?;
        // Older versions wrote the file for root only.
        NodeFiles::publish_roots(&host.config.data_dir)?;
        let config = Config {
            listen: addresses.peer,
            cluster_id: ClusterId::from_bytes(marker.cluster_id),
            lineage,
            me: me.clone(),
            raft_id: marker.raft_id,
            limits: Limits::default(),
        };
        let peers =
            Peers::start(config, identity.clone(), stale_roster(host.node_dir().peers()), handler)?;
        let had_addresses = addresses.are_assigned();
        Ok(PeerPort { peers, identity, me, lineage, addresses, had_addresses, certificate })
    }
}

/// The handler of a transport without a member, which refuses everything.
struct NoMember;

impl Handler for NoMember {}

/// Runs `work` on a transport that only calls `known`, and releases the peer port afterwards.
pub(crate) async fn with_temporary_port<T>(
    host: &Host,
    (marker, files): (&Marker, NodeFiles),
    known: Vec<PeerRecord>,
    work: impl AsyncFnOnce(&Peers) -> T,
) -> Result<T, Fault> {
    let port = PeerPort::open(host, marker, files, host.require_addresses()?, Arc::new(NoMember));
    let peers = port.map_err(crate::error::internal)?.peers;
    peers.set_roster(stale_roster(known));
    let result = work(&peers).await;
    let _ = tokio::task::spawn_blocking(move || peers.shutdown()).await;
    Ok(result)
}

/// Returns the roster of members whose serial numbers are not known.
pub(crate) fn stale_roster(records: Vec<PeerRecord>) -> Vec<RosterEntry> {
    let peer = |record| Peer { record, serials: Vec::new(), is_current: false };
    records.into_iter().map(peer).map(roster_entry).collect()
}

/// Describes the certificate in `files` for the core.
pub(crate) fn describe(
    files: &NodeFiles,
    wanted_names: BTreeSet<String>,
) -> Result<Certificate, jaco_peers::Error> {
    let identity = files.identity()?;
    let names = host_names(&files.certificate)?;
    let Validity { not_before, not_after } = identity.validity();
    let validity = not_before..=not_after;
    let issuer = is_issued_by(&files.certificate, &files.roots).then(|| files.roots.clone());
    Ok(Certificate { validity, issuer, names, wanted_names })
}

pub(crate) fn roster_entry(Peer { record, serials, is_current }: Peer) -> RosterEntry {
    let PeerRecord { node, raft_id, address, key, .. } = record;
    RosterEntry { node, raft_id, address, key, serials, is_current }
}
