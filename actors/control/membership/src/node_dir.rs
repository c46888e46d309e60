//! [`NodeDir`]: the small files in `<data_dir>/node/`, and their removal when this node leaves.

use crate::Error;
use crate::transition::FILE as NEXT;
use jaco_config::Settings;
use jaco_kit::write_atomic;
use jaco_membership_core::messages::PeerRecord;
use jaco_membership_core::{Fence, KeptAddress};
use jaco_model::command::DaemonEnd;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The member list for a start without a usable log: after a join or for a rejoin.
const PEERS: &str = "peers.json";

/// Holds the host address with which this node became a member.
const ADDRESS: &str = "address";

/// Holds the automatic address that this node listens on, whether or not the host has it.
const KEPT: &str = "listen.json";

/// Caches the cluster's settings, which the node needs before it has replayed its log.
const SETTINGS: &str = "settings.json";

/// Tells the next daemon how this one has ended.
const DAEMON_END: &str = "daemon-end.json";

/// The renamed marker of the cluster that this node last belonged to.
const LEFT: &str = "left";

/// Exists while this node is fenced. Holds the log index of the finding, optionally followed by
/// [`OLD_COPY`], an epoch followed by [`SUPERSEDED`], or an address followed by [`DUPLICATE`].
const FENCED: &str = "fenced";

/// The suffix that encodes [`Fence::OldCopy`].
const OLD_COPY: &str = " old copy";

/// The suffix that encodes [`Fence::Superseded`].
const SUPERSEDED: &str = " superseded";

/// The suffix that encodes [`Fence::Duplicate`].
const DUPLICATE: &str = " duplicate";

/// The directory of this node's identity. A missing or corrupt cache counts as empty.
#[derive(Clone, Debug)]
pub struct NodeDir(pub(crate) PathBuf);

impl NodeDir {
    pub fn of(data_dir: &Path) -> NodeDir {
        NodeDir(data_dir.join("node"))
    }

    /// Returns true if the data directory belongs to a member.
    pub fn has_marker(&self) -> bool {
        self.0.join("id").is_file()
    }

    pub fn settings(&self) -> Settings {
        self.read_json(SETTINGS)
    }

    pub fn store_settings(&self, settings: &Settings) {
        self.write_json(SETTINGS, settings);
    }

    /// Returns `None` before the first start of a member.
    pub fn daemon_end(&self) -> Option<DaemonEnd> {
        self.read_json(DAEMON_END)
    }

    pub fn store_daemon_end(&self, end: DaemonEnd) {
        self.write_json(DAEMON_END, &end);
    }

    pub fn peers(&self) -> Vec<PeerRecord> {
        self.read_json(PEERS)
    }

    /// Returns true if the node knew other members when its daemon last ran.
    pub fn has_peers(&self) -> bool {
        self.peers().len() > 1
    }

    /// Stores the members if the list has changed.
    pub(crate) fn store_peers(&self, peers: &[PeerRecord]) {
        if peers != self.peers() {
            self.write_json(PEERS, &peers);
        }
    }

    fn read_json<T: DeserializeOwned + Default>(&self, name: &str) -> T {
        serde_json::from_slice(&fs::read(self.0.join(name)).unwrap_or_default()).unwrap_or_default()
    }

    fn write_json(&self, name: &str, value: &impl Serialize) {
        self.write(name, &serde_json::to_vec_pretty(value).unwrap_or_default());
    }

    /// Only logs a failure, because it affects only a later start or rejoin.
    fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.0.join(name);
        if let Err(error) = write_atomic(&path, bytes) {
            tracing::warn!(path = %path.display(), %error, "cannot store a file of this node");
        }
    }

    pub fn preferred_address(&self) -> Option<IpAddr> {
        fs::read_to_string(self.0.join(ADDRESS)).ok()?.parse().ok()
    }

    pub fn prefer_address(&self, ip: IpAddr) {
        self.write(ADDRESS, ip.to_string().as_bytes());
    }

    pub fn kept_address(&self) -> Option<KeptAddress> {
        self.read_json(KEPT)
    }

    /// Returns false until a release that keeps addresses has run here.
    pub(crate) fn has_kept_address_file(&self) -> bool {
        self.0.join(KEPT).is_file()
    }

    /// Stores the address if it has changed. After `None`, the node selects its address anew.
    pub(crate) fn keep_address(&self, kept: Option<&KeptAddress>) {
        if kept != self.kept_address().as_ref() || !self.has_kept_address_file() {
            self.write_json(KEPT, &kept);
        }
    }

    pub(crate) fn fence(&self, why: &Fence) {
        let text = match why {
            Fence::Diverged(index) => index.clone(),
            Fence::OldCopy(index) => format!("{index}{OLD_COPY}"),
            Fence::Superseded(epoch) => format!("{epoch}{SUPERSEDED}"),
            Fence::Duplicate(address) => format!("{address}{DUPLICATE}"),
        };
        if let Err(error) = write_atomic(&self.0.join(FENCED), text.as_bytes()) {
            tracing::error!(%error, text, "cannot write the fence marker");
        }
    }

    pub(crate) fn fenced(&self) -> Result<Option<Fence>, Error> {
        let path = self.0.join(FENCED);
        match fs::read(&path) {
            Ok(bytes) => Ok(Some(NodeDir::parse_fence(&String::from_utf8_lossy(&bytes)))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::Damaged {
                finding: format!("cannot read {}: {error}", path.display()),
                remedy: "check the file's owner and its disk".to_owned(),
            }),
        }
    }

    fn parse_fence(text: &str) -> Fence {
        if let Some(epoch) = text.strip_suffix(SUPERSEDED) {
            return Fence::Superseded(epoch.parse().unwrap_or_default());
        }
        if let Some(address) = text.strip_suffix(DUPLICATE) {
            return Fence::Duplicate(address.to_owned());
        }
        match text.strip_suffix(OLD_COPY) {
            Some(index) => Fence::OldCopy(index.to_owned()),
            None => Fence::Diverged(text.to_owned()),
        }
    }

    pub(crate) fn lift_fence(&self) -> io::Result<()> {
        allow_missing(fs::remove_file(self.0.join(FENCED)))
    }

    /// Deletes this node's identity and raft data. The log must go too, because it contains the
    /// cluster CA's key, which a removed node must not keep.
    pub fn delete_membership(data_dir: &Path) -> io::Result<()> {
        let NodeDir(node) = NodeDir::of(data_dir);
        // The marker goes first, so that the node is not a member even after a crash here. It is
        // renamed because `uninstall --purge` needs the cluster id to find leftover volumes.
        allow_missing(fs::rename(node.join("id"), node.join(LEFT)))?;
        let records = [PEERS, FENCED, ADDRESS, KEPT, SETTINGS, NEXT, DAEMON_END];
        for name in ["node.crt", "node.key", "ca.crt"].into_iter().chain(records) {
            allow_missing(fs::remove_file(node.join(name)))?;
        }
        for entry in fs::read_dir(data_dir)?.flatten() {
            // Matches the log directory and the old copies that a rejoin kept.
            if entry.file_name().to_string_lossy().starts_with("raft") {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }
}

pub(crate) fn allow_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_keeps_its_reason_until_it_is_lifted() {
        let dir = tempfile::tempdir().unwrap();
        let node_dir = NodeDir(dir.path().to_owned());
        assert_eq!(node_dir.fenced().unwrap(), None);
        for why in [
            Fence::Diverged("7".into()),
            Fence::OldCopy("8".into()),
            Fence::Superseded(2),
            Fence::Duplicate("[fd00::1]:7001".into()),
        ] {
            node_dir.fence(&why);
            assert_eq!(node_dir.fenced().unwrap(), Some(why));
        }
        node_dir.lift_fence().unwrap();
        assert_eq!(node_dir.fenced().unwrap(), None);
    }

    #[test]
    fn an_unreadable_fence_is_not_lifted() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(FENCED)).unwrap();
        NodeDir(dir.path().to_owned()).fenced().unwrap_err();
    }

    #[test]
    fn a_removed_node_drops_the_settings_of_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let node_dir = NodeDir::of(dir.path());
        fs::create_dir(&node_dir.0).unwrap();
        node_dir.store_settings(&[("rebalance".to_owned(), "off".to_owned())].into());
        assert_eq!(node_dir.settings().len(), 1);
        NodeDir::delete_membership(dir.path()).unwrap();
        assert!(node_dir.settings().is_empty());
    }
}
