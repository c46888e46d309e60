//! The sizes of the parts and dumps in a project's backup. Its total would hide an emptied database
//! beside large uploads.

use crate::repository::Description;
use jaco_model::catalog::shrinkage;
use jaco_model::entity::Backup;
use rustic_core::repofile::SnapshotFile;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Smaller parts, such as those with lock files or sessions, halve in ordinary use.
const COMPARED_BYTES_MIN: u64 = 256 << 10;

/// The bytes of each part and dump, by its directory in the backup.
pub(super) type Sizes = BTreeMap<String, u64>;

/// Adds the bytes of the files that lie directly in a directory of the backup.
pub(super) fn add(sizes: &mut Sizes, directory: &Path, bytes: u64) {
    let depth = if directory.starts_with("mounts") { 3 } else { 2 };
    if directory.iter().count() >= depth {
        let root = PathBuf::from_iter(directory.iter().take(depth));
        *sizes.entry(root.to_string_lossy().into_owned()).or_default() += bytes;
    }
}

/// Returns true if a part or dump has less than half the size that it has in the backup `before`.
/// One that is absent now has left the project, or is the dump of a stopped service.
pub(super) fn has_shrunk(sizes: &Sizes, before: &Backup, snapshots: &[SnapshotFile]) -> bool {
    let snapshot = snapshots.iter().find(|snapshot| snapshot.id.to_hex().as_str() == before.id);
    let Some(description) = snapshot.and_then(Description::of) else { return false };
    description.sizes.iter().any(|(directory, old)| {
        *old >= COMPARED_BYTES_MIN
            && sizes.get(directory).is_some_and(|new| shrinkage(*old, *new).is_some())
    })
}
