//! Sets the owner, the extended attributes, the mode and the times of an entry, in this order,
//! because a change of owner clears capabilities and the setuid bit.

use super::owners::ACLS;
use super::{PRIVATE, failed};
use crate::snapshot::permissions;
use jaco_model::Fault;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::Node;
use rustix::fs::{self, AtFlags, Mode, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{fchown, lchown};
use std::path::Path;

/// Makes a root private, and removes the ACLs that it has inherited and would pass on.
pub(super) fn reset(root: &File) -> io::Result<()> {
    for name in ACLS {
        match fs::fremovexattr(root, name) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(fs::fchmod(root, PRIVATE)?)
}

/// Applies the metadata to a file or directory, whose path in the backup is `shown`.
pub(super) fn apply(file: &File, node: &Node, shown: &Path) -> Result<(), Fault> {
    fchown(file, node.meta.uid, node.meta.gid).map_err(failed("set the owner of", shown))?;
    set_attributes(node, shown, |name, value| {
        fs::fsetxattr(file, name, value, XattrFlags::empty())
    })?;
    fs::fchmod(file, mode(node)).map_err(failed("set the mode of", shown))?;
    fs::futimens(file, &times(node)).map_err(failed("set the times of", shown))
}

/// Like [`apply`], for a link or a special file, which must not be opened.
pub(super) fn apply_by_name(parent: &File, node: &Node, shown: &Path) -> Result<(), Fault> {
    // Before Linux 6.13, no call for attributes takes a directory and a name.
    let path = Path::new("/proc/self/fd").join(parent.as_raw_fd().to_string()).join(node.name());
    lchown(&path, node.meta.uid, node.meta.gid).map_err(failed("set the owner of", shown))?;
    set_attributes(node, shown, |name, value| {
        fs::lsetxattr(&path, name, value, XattrFlags::empty())
    })?;
    if !node.is_symlink() {
        fs::chmod(&path, mode(node)).map_err(failed("set the mode of", shown))?;
    }
    fs::utimensat(parent, &*node.name(), &times(node), AtFlags::SYMLINK_NOFOLLOW)
        .map_err(failed("set the times of", shown))
}

fn set_attributes(
    node: &Node,
    shown: &Path,
    set: impl Fn(&str, &[u8]) -> rustix::io::Result<()>,
) -> Result<(), Fault> {
    for attribute in &node.meta.extended_attributes {
        if let Err(error) = set(&attribute.name, attribute.value.as_deref().unwrap_or_default()) {
            let verb = format!("set the attribute {:?} of", attribute.name);
            return Err(failed(&verb, shown)(error));
        }
    }
    Ok(())
}

fn mode(node: &Node) -> Mode {
    Mode::from_raw_mode(permissions(node))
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
