//! Files in `<data_dir>/node/`: the peers file, the fence marker, and the cleanup after this node
//! is removed from its cluster.

use crate::daemon::membership::PeerRecord;
use jaco_kit::write_atomic;
use jaco_wiring::Peer;
use std::io;
use std::path::{Path, PathBuf};

const PEERS: &str = "peers.json";

/// Holds the host address that this node prefers.
pub(crate) const ADDRESS: &str = "address";

/// Caches the cluster's settings.
pub(crate) const SETTINGS: &str = "settings.json";

/// The renamed marker of the cluster that this node last belonged to.
const LEFT: &str = "left";

/// Exists while this node is fenced. Holds the log index of the finding, optionally followed by
/// [`OLD_COPY`].
const FENCED: &str = "fenced";

/// The suffix that encodes [`Fence::OldCopy`].
const OLD_COPY: &str = " old copy";

/// The reason why this node must not serve until it has rejoined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fence {
    /// The majority has a different state at this index.
    Diverged(String),
    /// The node acknowledged entries up to this index, but its log ends earlier.
    OldCopy(String),
}

pub(crate) fn node_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("node")
}

/// Deletes this node's identity and raft data. The log must go too, because it contains the cluster
/// CA's key, which a removed node must not keep.
pub(crate) fn delete_membership(data_dir: &Path) -> io::Result<()> {
    let node = node_dir(data_dir);
    // The marker goes first, so that the node is not a member even after a crash here. It is
    // renamed because `uninstall --purge` needs the cluster id to find leftover volumes.
    match std::fs::rename(node.join("id"), node.join(LEFT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    for name in ["node.crt", "node.key", "ca.crt", PEERS, FENCED, ADDRESS, SETTINGS] {
        match std::fs::remove_file(node.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    for entry in std::fs::read_dir(data_dir)?.flatten() {
        // Matches the log directory and the old copies that a rejoin kept.
        if entry.file_name().to_string_lossy().starts_with("raft") {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Returns true if the node knew other members when its daemon last ran.
pub(crate) fn has_peers(data_dir: &Path) -> bool {
    PeersFile::of(data_dir).read().len() > 1
}

/// `peers.json`, the member list for a start without a usable log: after a join or for a rejoin.
#[derive(Clone, Debug)]
pub(crate) struct PeersFile(PathBuf);

impl PeersFile {
    pub(crate) fn of(data_dir: &Path) -> PeersFile {
        PeersFile(node_dir(data_dir).join(PEERS))
    }

    /// Stores the members if the list has changed; the roster's other fields change far more often.
    /// A failure is only logged, because it affects only a later rejoin.
    pub(crate) fn write(&self, roster: &[Peer]) {
        let records = roster.iter().map(|peer| PeerRecord {
            node: peer.node.clone(),
            raft_id: peer.raft_id,
            address: peer.address.clone(),
        });
        let records: Vec<PeerRecord> = records.collect();
        if records != self.read() {
            self.write_records(&records);
        }
    }

    /// Stores the records unconditionally.
    pub(crate) fn write_records(&self, records: &[PeerRecord]) {
        let bytes = serde_json::to_vec_pretty(records).unwrap_or_default();
        if let Err(error) = write_atomic(&self.0, &bytes) {
            tracing::warn!(path = %self.0.display(), %error, "cannot store the list of members");
        }
    }

    /// Writes the fence marker, which stops this node from serving until it has rejoined.
    pub(crate) fn fence(&self, why: &Fence) {
        let text = match why {
            Fence::Diverged(index) => index.clone(),
            Fence::OldCopy(index) => format!("{index}{OLD_COPY}"),
        };
        if let Err(error) = write_atomic(&self.0.with_file_name(FENCED), text.as_bytes()) {
            tracing::error!(%error, text, "cannot write the fence marker");
        }
    }

    /// Reads the fence marker, if there is one.
    pub(crate) fn fenced(&self) -> Option<Fence> {
        let text = std::fs::read_to_string(self.0.with_file_name(FENCED)).ok()?;
        Some(match text.strip_suffix(OLD_COPY) {
            Some(index) => Fence::OldCopy(index.to_owned()),
            None => Fence::Diverged(text),
        })
    }

    /// Removes the fence marker after a rejoin.
    pub(crate) fn lift_fence(&self) -> io::Result<()> {
        match std::fs::remove_file(self.0.with_file_name(FENCED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Reads the members. A missing or corrupt file counts as empty.
    pub(crate) fn read(&self) -> Vec<PeerRecord> {
        let bytes = std::fs::read(&self.0).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_keeps_its_reason_until_it_is_lifted() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(node_dir(dir.path())).unwrap();
        let file = PeersFile::of(dir.path());
        assert_eq!(file.fenced(), None);
        for why in [Fence::Diverged("7".into()), Fence::OldCopy("8".into())] {
            file.fence(&why);
            assert_eq!(file.fenced(), Some(why));
        }
        file.lift_fence().unwrap();
        assert_eq!(file.fenced(), None);
    }

    #[test]
    fn a_removed_node_drops_the_settings_of_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(node_dir(dir.path())).unwrap();
        let file = crate::daemon::config::SettingsFile::of(dir.path());
        file.write(&[("rebalance".to_owned(), "off".to_owned())].into());
        assert_eq!(file.read().len(), 1);
        delete_membership(dir.path()).unwrap();
        assert!(file.read().is_empty());
    }
}
