//! Classifies host paths: by their names as parts of the system, broad directories and the rest, and
//! by the type that they have on a node.

use serde::{Deserialize, Serialize};
use std::path::Path;

/// The thing that a node has at a path, after following symbolic links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathType {
    Missing,
    Directory,
    File,
    /// A socket, a pipe or a device.
    Special,
}

/// A directory on a file system where the times of a file may not show that it has changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UntrustedDirectory {
    pub path: String,
    /// As `mount` prints it, such as `nfs4`.
    pub file_system_type: String,
}

/// Parts of the host that containers often mount without `:ro`, although they store nothing there.
const SYSTEM_PATHS: [&str; 18] = [
    "/dev",
    "/etc/group",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/ssl/certs",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/tmp/.X11-unix",
    "/usr/bin",
    "/usr/lib",
    "/usr/share/zoneinfo",
    "/var/run",
];

/// Directories inside [`SYSTEM_PATHS`] that do hold data.
const DATA_PATHS: [&str; 2] = ["/dev/shm", "/run/media"];

/// Directories that hold the data of many unrelated programs. The state machine reads this list, so a
/// change needs a feature level.
const BROAD_PATHS: [&str; 12] = [
    "/", "/etc", "/home", "/media", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var", "/var/lib",
    "/var/log",
];

/// Returns false for a socket or a part of the system.
pub fn holds_data(path: &str) -> bool {
    if matches!(path, "/" | "/tmp") || path.ends_with(".sock") {
        return false;
    }
    let is_in = |outer: &&str| Path::new(path).starts_with(outer);
    !SYSTEM_PATHS.iter().any(is_in) || DATA_PATHS.iter().any(is_in)
}

/// Returns true for a directory with the data of many unrelated programs, such as `/srv`. A mount
/// of it does not share the data of each program below it.
pub fn is_broad(path: &str) -> bool {
    BROAD_PATHS.contains(&path)
}

/// Returns true for a path that can hold data, and is not broad.
pub fn is_specific_data(path: &str) -> bool {
    holds_data(path) && !is_broad(path)
}
