//! [`Extraction`]: the files of a backup that `cp --at` or `run --at` needs on a node.

use crate::entity::{GroupKey, Replay};
use crate::spec::IdShift;
use serde::{Deserialize, Serialize};

/// Files to restore beside the data in use, for the time of one session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extraction {
    pub target: String,
    /// The group whose repository has the backup.
    pub group: GroupKey,
    /// The snapshot's id.
    pub backup: String,
    pub replay: Option<Replay>,
    /// As in [`crate::entity::Contents::id_shift`].
    pub id_shift: IdShift,
    /// Each is restored under its position in this list as a name.
    pub mounts: Vec<SavedMount>,
}

/// A mount of a service, and its files in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedMount {
    /// The path in the service's containers.
    pub target: String,
    /// The path of its directory or single file in the backup, such as `volumes/data/images`.
    pub saved: String,
    /// A relative path below that. Only the way to it and all below it are needed. Empty for all.
    pub only: String,
}
