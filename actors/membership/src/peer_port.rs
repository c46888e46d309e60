//! [`PeerPort`]: starts the transport of a node from its files.

use crate::{Addresses, Host};
use jaco_membership_core::messages::PeerRecord;
use jaco_membership_core::{Certificate, Peer};
use jaco_model::{ClusterId, NodeId};
use jaco_peers::NodeFiles;
use jaco_peers::pki::{Validity, host_names};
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
    /// The cluster CA's certificate, PEM.
    pub(crate) roots: String,
    pub(crate) addresses: Addresses,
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
        let (me, identity) = (NodeId::new(marker.node_id.clone()), files.identity()?);
        let certificate = describe(&files, host.names())?;
        // Older versions wrote the file for root only.
        NodeFiles::publish_roots(&host.config.data_dir)?;
        let config = Config {
            listen: addresses.peer,
            cluster_id: ClusterId::from_bytes(marker.cluster_id),
            epoch: marker.epoch,
            me: me.clone(),
            raft_id: marker.raft_id,
            limits: Limits::default(),
        };
        let peer = |record| Peer { record, serials: Vec::new(), is_current: false };
        let roster = host.node_dir().peers().into_iter().map(peer).map(roster_entry).collect();
        let peers = Peers::start(config, identity.clone(), roster, handler)?;
        Ok(PeerPort { peers, identity, me, roots: files.roots, addresses, certificate })
    }
}

/// Describes the certificate in `files` for the core.
pub(crate) fn describe(
    files: &NodeFiles,
    wanted_names: BTreeSet<String>,
) -> Result<Certificate, jaco_peers::Error> {
    let (identity, names) = (files.identity()?, host_names(&files.certificate)?);
    let Validity { not_before, not_after } = identity.validity();
    let (validity, serial) = (not_before..=not_after, identity.id().serial);
    Ok(Certificate { validity, serial, names, wanted_names })
}

pub(crate) fn roster_entry(Peer { record, serials, is_current }: Peer) -> RosterEntry {
    let PeerRecord { node, raft_id, address, key } = record;
    RosterEntry { node, raft_id, address, key, serials, is_current }
}
