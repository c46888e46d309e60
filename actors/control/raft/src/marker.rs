//! The identity marker (`node/id`), which binds a data directory to a cluster and a raft id.
//!
//! A raft id is never used with another data directory. A node without its marker must not vote,
//! because it may have lost the record of an earlier vote.

use std::path::{Path, PathBuf};

use hex::FromHex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::disk::Disk;
use crate::error::Error;
use crate::files::write_atomic;

/// The format of a marker with a lineage id. The first lineage keeps format 1, which 0.5 reads.
const FORMAT: u32 = 2;

/// The identity of this node. Only a rejoin or a rescue rewrites it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    pub cluster_id: [u8; 16],
    /// The epoch of the cluster at the time of writing.
    pub epoch: u64,
    /// The random id of the lineage; 0 in the first epoch.
    pub lineage: u64,
    /// The node id as in the replicated state.
    pub node_id: String,
    /// Never zero and never reused.
    pub raft_id: u64,
    /// Unix time in milliseconds; informational.
    pub created_at_ms: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    cluster_id: String,
    epoch: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lineage: Option<u64>,
    node_id: String,
    raft_id: u64,
    created_at: u64,
    sha256: String,
}

/// The field that all marker formats share.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Marker {
    pub(crate) fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("node").join("id")
    }

    /// Reads the marker, or `None` if there is none.
    ///
    /// # Errors
    /// If the file is unreadable, corrupt or of a newer format.
    pub fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Option<Marker>, Error> {
        let path = Marker::path(data_dir);
        let Some(bytes) = disk.read(&path).map_err(Error::io("read", &path))? else {
            return Ok(None);
        };
        let corrupt = |what: &str, expected: &str| Error::StorageCorrupt {
            path: path.clone(),
            what: what.into(),
            expected: expected.into(),
        };
        // Check the version first, so that a newer format is not reported as corrupt.
        if let Ok(Versioned { format }) = serde_json::from_slice(&bytes)
            && format > FORMAT
        {
            let found = format.into();
            let supported = FORMAT.into();
            return Err(Error::NeedsNewer { path, found, supported });
        }
        let stored: Stored = serde_json::from_slice(&bytes)
            .map_err(|error| corrupt(&error.to_string(), "the fields of a marker"))?;
        let cluster_id = <[u8; 16]>::from_hex(&stored.cluster_id)
            .map_err(|_| corrupt(&stored.cluster_id, "16 bytes in hexadecimal"))?;
        let marker = Marker {
            cluster_id,
            epoch: stored.epoch,
            lineage: stored.lineage.unwrap_or_default(),
            node_id: stored.node_id,
            raft_id: stored.raft_id,
            created_at_ms: stored.created_at,
        };
        if stored.format != marker.format() {
            let expected = format!("format {}", marker.format());
            return Err(corrupt(&format!("format {}", stored.format), &expected));
        }
        if marker.digest() != stored.sha256 {
            return Err(corrupt("the checksum does not match", &marker.digest()));
        }
        if marker.raft_id == 0 {
            return Err(corrupt("raft id 0", "a non-zero id"));
        }
        Ok(Some(marker))
    }

    /// Writes the marker atomically.
    pub(crate) fn store(&self, disk: &dyn Disk, data_dir: &Path) -> Result<(), Error> {
        let stored = Stored {
            format: self.format(),
            cluster_id: hex::encode(self.cluster_id),
            epoch: self.epoch,
            lineage: (self.lineage != 0).then_some(self.lineage),
            node_id: self.node_id.clone(),
            raft_id: self.raft_id,
            created_at: self.created_at_ms,
            sha256: self.digest(),
        };
        let path = Marker::path(data_dir);
        let text = serde_json::to_vec_pretty(&stored).expect("plain fields always serialise");
        write_atomic(disk, &path, &text)
    }

    /// Returns the checksum. Each field is length-prefixed to make the boundaries unambiguous.
    fn digest(&self) -> String {
        let mut hasher = Sha256::new();
        for field in [
            &self.format().to_le_bytes()[..],
            &self.cluster_id,
            &self.epoch.to_le_bytes(),
            self.node_id.as_bytes(),
            &self.raft_id.to_le_bytes(),
            &self.created_at_ms.to_le_bytes(),
        ] {
            hasher.update((field.len() as u64).to_le_bytes());
            hasher.update(field);
        }
        if self.lineage != 0 {
            hasher.update(self.lineage.to_le_bytes());
        }
        hex::encode(hasher.finalize())
    }

    fn format(&self) -> u32 {
        if self.lineage == 0 { 1 } else { FORMAT }
    }
}
