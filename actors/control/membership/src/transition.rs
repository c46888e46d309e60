//! A change of this node's membership that is decided now and carried out at the next start.
//!
//! The file `node/next.json` is the commit point. It stays until the change is complete, so that a
//! crash in between repeats the rest.

use crate::node_dir::allow_missing;
use crate::{Error, Host, lineage, rescue};
use jaco_membership_core::messages::PeerRecord;
use jaco_model::NodeId;
use jaco_peers::NodeFiles;
use jaco_raft::{HostDisk, Marker, Store};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::os::unix::fs::{MetadataExt, chown};
use std::sync::Arc;
use std::{fs, io};
use zeroize::Zeroizing;

pub(crate) const FILE: &str = "next.json";

/// The time within which the daemon must start after `cluster recover --confirm`.
const RESCUE_VALID_MS: u64 = 15 * 60 * 1_000;

/// The identity that the node takes, and the origin of its log.
#[derive(Serialize, Deserialize)]
pub(crate) struct Transition {
    pub(crate) marker: Marker,
    pub(crate) kind: Kind,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// Continue the own log as the only voter. `reachable` are the other survivors.
    Rescue { reachable: BTreeSet<NodeId> },
    /// Become a new member of a recovered cluster, with these files in PEM.
    Join { roots: String, certificate: String, key: String, peers: Vec<PeerRecord> },
}

impl Transition {
    /// Stores the transition for the daemon's user, which may not be the caller.
    pub(crate) fn prepare(&self, host: &Host) -> io::Result<()> {
        let directory = host.node_dir().0;
        let bytes = Zeroizing::new(serde_json::to_vec(self)?);
        let owner = fs::metadata(&directory)?.uid();
        jaco_kit::write_atomic_with(&directory.join(FILE), &bytes, |file| {
            chown(file, Some(owner), None)
        })
    }
}

fn damaged(path: &std::path::Path) -> Error {
    Error::Damaged {
        finding: format!("{} is empty or damaged", path.display()),
        remedy: "remove it, start the daemon, and repeat the join or the rescue".to_owned(),
    }
}

/// Carries out the prepared transition, if there is one.
pub(crate) fn complete(host: &Host) -> Result<(), Error> {
    let node_dir = host.node_dir();
    let data_dir = &host.config.data_dir;
    let path = node_dir.0.join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        bytes => Zeroizing::new(bytes?),
    };
    let Transition { marker, kind } = serde_json::from_slice(&bytes).map_err(|_| damaged(&path))?;
    if !Store::finish_replace(&HostDisk, data_dir, &marker)? {
        let file = match kind {
            // The majority may have returned since, and the rescue would stop it.
            Kind::Rescue { .. } if host.now().0 > marker.created_at_ms + RESCUE_VALID_MS => {
                tracing::error!("the rescue has expired; run `jaco cluster recover` again");
                return Ok(fs::remove_file(path)?);
            }
            Kind::Rescue { reachable } => {
                let me = (NodeId::new(marker.node_id.clone()), marker.raft_id);
                let now = host.now();
                let (_, log) = rescue::replay_stored(host)?;
                Some(log.rescue(me, lineage::of(&marker), reachable, now).map_err(Error::Rescue)?)
            }
            Kind::Join { roots, certificate, key, peers } => {
                NodeFiles { roots, certificate, key: key.into() }.write(data_dir)?;
                node_dir.store_peers(&peers);
                None
            }
        };
        Store::replace(Arc::new(HostDisk), data_dir, &marker, file)?;
    }
    // The peers that could confirm another address may be gone.
    node_dir.keep_address(None);
    node_dir.lift_fence()?;
    allow_missing(fs::remove_file(path))?;
    // A transition that came back after a power loss would replace a later log.
    fs::File::open(&node_dir.0)?.sync_all()?;
    tracing::warn!(epoch = marker.epoch, "this node has entered a new epoch; its old log is kept");
    Ok(())
}
