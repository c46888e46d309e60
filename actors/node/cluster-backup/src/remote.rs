//! The cluster's backups in a target: their layout, their list and their retention.
//!
//! ```text
//! _cluster/20260131T023001Z_node-1_5f3a09c2.part-000000   the file, in parts
//! _cluster/20260131T023001Z_node-1_5f3a09c2.json          the manifest, written last
//! ```
//!
//! Parts without a manifest are no backup. Each attempt has its own name, so no file is replaced.

mod choice;
mod download;
#[cfg(test)]
mod tests;
mod upload;

pub use download::Download;
pub(crate) use upload::Destination;

use crate::schedule::file_time;
use jaco_model::{Fault, WallMs};
use jaco_targets::Store;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// No deployment has this name.
const DIRECTORY: &str = "_cluster";

// The extensions of the files.
const MANIFEST: &str = "json";
const PART_PREFIX: &str = "part-";

/// An upload that began this long ago and is not whole was abandoned.
const ABANDONED_AFTER_MS: u64 = 2 * 24 * 60 * 60 * 1_000;

/// The description of a whole backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Manifest {
    #[serde(flatten)]
    label: Label,
    /// The SHA-256 of each part, in hex.
    parts: Vec<String>,
}

/// The facts by which a backup is chosen and kept. They are not encrypted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    /// The id of the lineage, because two restores of one backup have the same epoch. Version 0.6.0
    /// has not written it.
    #[serde(default)]
    pub(crate) lineage: Option<u64>,
    pub(crate) snapshot_index: u64,
    /// The node that took it.
    pub(crate) host: String,
    /// Its time in the schedule. `None` if it was requested.
    pub(crate) due: Option<WallMs>,
    /// True if that schedule is the cluster's, and not the node's.
    #[serde(default)]
    pub(crate) is_cluster_wide: bool,
    /// False if it lacks content that no reachable node had.
    pub(crate) is_complete: bool,
}

impl Label {
    fn shares_schedule_with(&self, other: &Label) -> bool {
        self.cluster_id == other.cluster_id
            && self.is_cluster_wide == other.is_cluster_wide
            && (self.is_cluster_wide || self.host == other.host)
    }
}

/// Returns the extensions of the files of each name. The names sort by time.
async fn list(store: &dyn Store) -> Result<BTreeMap<String, BTreeSet<String>>, Fault> {
    let mut names = BTreeMap::<_, BTreeSet<_>>::new();
    for entry in store.list(DIRECTORY).await? {
        if let Some((name, file)) = entry.path.rsplit_once('.')
            && (file == MANIFEST || file.starts_with(PART_PREFIX))
        {
            names.entry(name.to_owned()).or_default().insert(file.to_owned());
        }
    }
    Ok(names)
}

/// Returns `None` if the manifest is absent or damaged.
async fn read_manifest(store: &dyn Store, name: &str) -> Result<Option<Manifest>, Fault> {
    let json = store.read(&path(name, MANIFEST)).await?;
    Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
}

/// Keeps the scheduled backup `newest`, and as many of its schedule's latest complete ones as make
/// `keep`. Of the attempts for one time, one stays. An incomplete backup displaces only its like.
async fn forget(
    store: &dyn Store,
    (newest, label): (&str, &Label),
    keep: usize,
    now: WallMs,
) -> Result<(), Fault> {
    let abandoned = file_time(WallMs(now.0.saturating_sub(ABANDONED_AFTER_MS)));
    let mut kept = BTreeSet::from([label.due]);
    for (name, files) in list(store).await?.into_iter().rev() {
        let is_obsolete = if !files.contains(MANIFEST) {
            name < abandoned
        } else if let Some(Manifest { label: other, .. }) = read_manifest(store, &name).await? {
            let is_own = label.shares_schedule_with(&other);
            // An old and a new leader that overlap must not remove each other's backup.
            let is_of_successor = label.is_cluster_wide && name.as_str() > newest;
            if !is_own || is_of_successor || other.due.is_none() || name == newest {
                false
            } else if !other.is_complete {
                true
            } else if label.is_complete {
                let is_kept = kept.len() < keep && kept.insert(other.due);
                !is_kept
            } else {
                false
            }
        } else {
            false
        };
        if is_obsolete {
            remove(store, &name, files).await?;
            tracing::info!(target: crate::LOG_TARGET, name, "a backup of the cluster was forgotten");
        }
    }
    Ok(())
}

/// Removes the manifest first, so that an interruption leaves no backup that lacks a part.
async fn remove(store: &dyn Store, name: &str, files: BTreeSet<String>) -> Result<(), Fault> {
    store.remove(&path(name, MANIFEST)).await?;
    for file in &files {
        if file != MANIFEST {
            store.remove(&path(name, file)).await?;
        }
    }
    Ok(())
}

fn path(name: &str, file: &str) -> String {
    format!("{DIRECTORY}/{name}.{file}")
}

fn part_name(number: usize) -> String {
    format!("{PART_PREFIX}{number:06}")
}

fn digest(part: &[u8]) -> String {
    hex::encode(Sha256::digest(part))
}
