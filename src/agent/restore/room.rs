//! Refuses a restore that would fill a disk beyond 90 %.

use super::{Destination, failed};
use crate::snapshot::{Identity, Snapshot, Step};
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The unit in which common file systems allocate.
const BLOCK: u64 = 4096;

/// Checks before the first write that each file system has room for all its parts.
pub(super) fn check_all(snapshot: &Snapshot, destinations: &[Destination]) -> Result<(), Fault> {
    let mut by_device = BTreeMap::new();
    for destination in destinations {
        let Destination { name, root, .. } = destination;
        let device = root.metadata().map_err(failed("examine", Path::new(name)))?.dev();
        let bytes = by_device.entry(device).or_insert(0);
        *bytes += size_of(snapshot, destination)?;
        check(root, *bytes, Path::new(name))?;
    }
    Ok(())
}

/// Returns the bytes on a disk, without holes and further links.
pub(super) fn size_of(snapshot: &Snapshot, destination: &Destination) -> Result<u64, Fault> {
    let mut bytes = 0;
    let mut seen = BTreeSet::new();
    for step in destination.walk(snapshot)? {
        match step? {
            Step::Enter(..) => bytes += BLOCK,
            Step::Leaf(_, node) if node.is_file() => {
                let is_first_name =
                    Identity::of(&node).is_none_or(|identity| seen.insert(identity));
                if is_first_name {
                    let data = snapshot.pieces(&node)?.into_iter().filter(|piece| !piece.is_hole);
                    bytes += data.map(|piece| piece.length).sum::<u64>().next_multiple_of(BLOCK);
                }
            }
            Step::Leaf(..) | Step::Leave(..) => {}
        }
    }
    Ok(bytes)
}

/// Checks that the file system of `file` has room for `bytes` more.
pub(super) fn check(file: &File, bytes: u64, shown: &Path) -> Result<(), Fault> {
    let room = crate::room::bytes_left(file).map_err(failed("examine the disk of", shown))?;
    if bytes <= room {
        return Ok(());
    }
    Err(no_room(shown, bytes, room))
}

fn no_room(shown: &Path, bytes: u64, room: u64) -> Fault {
    let message = format!(
        "the restore of {shown:?} needs {} MiB, and its disk is 90 % full after {} MiB",
        bytes.div_ceil(1 << 20),
        room >> 20,
    );
    let hint = "make room, choose another node with `--node`, or replace the present data for good \
                with `--overwrite`";
    Fault::new(ErrorCode::NoSpace, message).with("hint", hint)
}
