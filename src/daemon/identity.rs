//! The files in `<data_dir>/node/` beside certificate and marker: where the peers are; and the end of
//! them all when this node is no member any more.

use crate::daemon::cluster::PeerRecord;
use jaco_wiring::Peer;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const PEERS: &str = "peers.json";

/// The address that this node prefers among those of its host.
pub(crate) const ADDRESS: &str = "address";

/// The marker of the cluster that this node was in last.
const LEFT: &str = "left";

/// There while this node must not serve; holds the index at which that was found out, and
/// [`OLD_COPY`] if it is one.
const FENCED: &str = "fenced";

/// Behind the index of a fence: the log is an older copy of what this node once had.
const OLD_COPY: &str = " old copy";

/// A reason for which this node must not serve before it has joined again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fence {
    /// Most members have another state at this index.
    Diverged(String),
    /// It had acknowledged entries up to this index, and its log ends before.
    OldCopy(String),
}

/// Where the files are.
pub(crate) fn node_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("node")
}

/// Removes what makes this node a member. Nothing secret is kept: the log holds the key of the cluster's
/// authority, which a node that was removed must not have.
pub(crate) fn forget(data_dir: &Path) -> io::Result<()> {
    let node = node_dir(data_dir);
    // The marker first: without it the rest is no member's. `uninstall --purge` finds in it whose
    // volumes are still here.
    match std::fs::rename(node.join("id"), node.join(LEFT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    for name in ["node.crt", "node.key", "ca.crt", PEERS, FENCED, ADDRESS] {
        match std::fs::remove_file(node.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    for entry in std::fs::read_dir(data_dir)?.flatten() {
        // The log, and what a rejoin kept of earlier ones.
        if entry.file_name().to_string_lossy().starts_with("raft") {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Whether the node of a data directory knew other members when its daemon ran last.
pub(crate) fn knows_others(data_dir: &Path) -> bool {
    RosterFile::of(data_dir).read().len() > 1
}

/// Where the members are, for a start whose log cannot say it: a joiner's first, and a rejoin.
#[derive(Clone, Debug)]
pub(crate) struct RosterFile(PathBuf);

impl RosterFile {
    /// The file of a data directory.
    pub(crate) fn of(data_dir: &Path) -> RosterFile {
        RosterFile(node_dir(data_dir).join(PEERS))
    }

    /// Keeps the members; a failure only makes a later rejoin need another way to its peers. A list
    /// that is there already is not written again: other facts of members change far more often.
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

    /// As [`RosterFile::write`].
    pub(crate) fn write_records(&self, records: &[PeerRecord]) {
        let bytes = serde_json::to_vec_pretty(records).unwrap_or_default();
        if let Err(error) = write_whole(&self.0, &bytes) {
            tracing::warn!(path = %self.0.display(), %error, "cannot keep the list of members");
        }
    }

    /// Keeps this node from serving its state until it has joined again.
    pub(crate) fn fence(&self, why: &Fence) {
        let text = match why {
            Fence::Diverged(index) => index.clone(),
            Fence::OldCopy(index) => format!("{index}{OLD_COPY}"),
        };
        if let Err(error) = write_whole(&self.0.with_file_name(FENCED), text.as_bytes()) {
            tracing::error!(%error, text, "cannot note that this node's state is wrong");
        }
    }

    /// The reason for which this node must not serve, if there is one.
    pub(crate) fn fenced(&self) -> Option<Fence> {
        let text = std::fs::read_to_string(self.0.with_file_name(FENCED)).ok()?;
        Some(match text.strip_suffix(OLD_COPY) {
            Some(index) => Fence::OldCopy(index.to_owned()),
            None => Fence::Diverged(text),
        })
    }

    /// Lets this node serve again, with a state from the others.
    pub(crate) fn lift_fence(&self) -> io::Result<()> {
        match std::fs::remove_file(self.0.with_file_name(FENCED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// The members as they were last known.
    pub(crate) fn read(&self) -> Vec<PeerRecord> {
        let bytes = std::fs::read(&self.0).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }
}

/// Writes a file as a whole: a start sees the old one or the new one.
pub(crate) fn write_whole(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let next = path.with_extension("next");
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&next)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&next, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_says_why_until_it_is_lifted() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(node_dir(dir.path())).unwrap();
        let file = RosterFile::of(dir.path());
        assert_eq!(file.fenced(), None);
        for why in [Fence::Diverged("7".into()), Fence::OldCopy("8".into())] {
            file.fence(&why);
            assert_eq!(file.fenced(), Some(why));
        }
        file.lift_fence().unwrap();
        assert_eq!(file.fenced(), None);
    }
}
