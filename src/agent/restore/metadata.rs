//! Gives an entry the metadata of its node in a backup.

use super::{PRIVATE, failed};
use crate::metadata::{Wanted, locate, owners};
use crate::snapshot::permissions;
use jaco_model::Fault;
use jaco_wire::agent::IdShifts;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::Node;
use rustix::fs::{self, Mode, Timespec, Timestamps};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::path::Path;

/// Makes a root private, and removes the ACLs that it has inherited and would pass on.
pub(super) fn reset(root: &File) -> io::Result<()> {
    for name in owners::ACLS {
        match fs::fremovexattr(root, name) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(fs::fchmod(root, PRIVATE)?)
}

/// Moves the ids of a node into the range of this engine.
pub(super) fn shift(node: &mut Node, shifts: IdShifts) {
    node.meta.uid = node.meta.uid.map(|uid| owners::shifted_user(uid, shifts));
    node.meta.gid = node.meta.gid.map(|gid| owners::shifted_group(gid, shifts));
    for attribute in &mut node.meta.extended_attributes {
        if let Some(value) = &mut attribute.value {
            owners::shift_attribute(&attribute.name, value, shifts);
        }
    }
}

/// Applies the metadata to an entry, whose path in the backup is `shown`.
pub(super) fn apply(entry: &File, node: &Node, shown: &Path) -> Result<(), Fault> {
    let mut xattrs = Vec::new();
    for attribute in &node.meta.extended_attributes {
        xattrs.push((attribute.name.as_str(), attribute.value.as_deref().unwrap_or_default()));
    }
    let mode = if node.is_symlink() { None } else { Some(Mode::from_raw_mode(permissions(node))) };
    let wanted =
        Wanted { uid: node.meta.uid, gid: node.meta.gid, xattrs, mode, times: times(node) };
    wanted.apply(entry, |verb, error| failed(verb, shown)(error))
}

/// Like [`apply`], for a link or a special file, which must not be opened.
pub(super) fn apply_by_name(parent: &File, node: &Node, shown: &Path) -> Result<(), Fault> {
    let entry = locate(parent, &node.name()).map_err(failed("open", shown))?;
    apply(&entry, node, shown)
}

fn times(node: &Node) -> Timestamps {
    Timestamps {
        last_access: timespec(node.meta.atime.or(node.meta.mtime)),
        last_modification: timespec(node.meta.mtime),
    }
}

/// A time that the backup lacks stays as it is.
fn timespec(time: Option<Timestamp>) -> Timespec {
    const SECOND: i128 = 1_000_000_000;
    let Some(time) = time else { return Timespec { tv_sec: 0, tv_nsec: fs::UTIME_OMIT } };
    let nanos = time.as_nanosecond();
    Timespec { tv_sec: nanos.div_euclid(SECOND) as i64, tv_nsec: nanos.rem_euclid(SECOND) as i64 }
}
