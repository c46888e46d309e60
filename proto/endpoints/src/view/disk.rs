//! The response to `jaco why disk`.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The contents of a node's disks, as measured for this request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskView {
    /// The hostname.
    pub node: String,
    /// The file systems that hold an item, the fullest first.
    pub file_systems: Vec<FileSystemView>,
    /// A sentence for each thing that could not be measured at all.
    pub not_measured: Vec<String>,
    /// True if the caller sees only the items of some deployments. The others count as unexplained.
    pub partial: bool,
}

/// One file system of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileSystemView {
    pub mount_point: String,
    pub used_bytes: u64,
    /// Without the space that is reserved for root, as in `df`.
    pub available_bytes: u64,
    /// The used space that no item accounts for, such as that of the operating system.
    pub unexplained_bytes: u64,
    /// Set if it is full, or short of inodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The largest first.
    pub items: Vec<DiskItem>,
}

/// Something that takes space on a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskItem {
    pub kind: DiskItemKind,
    pub name: String,
    /// The deployment that it belongs to, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    pub bytes: u64,
    /// Set if `bytes` is only a lower bound: the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incomplete: Option<String>,
    /// Its purpose, and the way to make it smaller if no single command does that.
    pub detail: String,
    /// Omitted if no command frees it without harm to a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free: Option<FreeCommand>,
}

/// A command that frees the space of an item.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FreeCommand {
    /// A line for a POSIX shell.
    pub command: String,
    /// True if it must run in a shell on the node.
    pub on_node: bool,
    /// The data that it deletes for good, or else the price of getting the item back.
    pub cost: String,
    /// True if it may delete the only copy of some data.
    pub loses_data: bool,
}

open_enum! {
    /// The kind of a [`DiskItem`].
    pub enum DiskItemKind {
        Volume = "volume",
        /// A directory of the host that a service writes to.
        Directory = "directory",
        /// A retired, diverged or unfinished copy of a volume or directory.
        Copy = "copy",
        Standby = "standby",
        /// The spools and caches of backups, moves and standbys.
        WorkFiles = "work_files",
        /// The files that a container has written outside its volumes.
        Container = "container",
        /// The log of a present container.
        Log = "log",
        /// The layers that only one image has.
        Image = "image",
        KeptLogs = "kept_logs",
        Backups = "backups",
        /// A part of the daemon's data directory.
        Store = "store",
        /// The rest of Docker's or containerd's directory.
        Docker = "docker",
    }
}
