//! The description of a volume that any JACO cluster has made on a host. Nodes send it to each
//! other, so its fields are a format.

use serde::{Deserialize, Serialize};

/// A volume as its host describes it, whether or not the state has a record of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeftVolume {
    /// The name in the engine.
    pub name: String,
    /// The compose key of a named volume.
    pub key: Option<String>,
    /// The service of an anonymous volume.
    pub service: Option<String>,
    /// The volume that a restore has made this one a copy of.
    pub copy_of: Option<String>,
    /// Its marker says that it does not have the current data.
    pub is_outdated: bool,
    /// The data epoch in its marker, or 0.
    pub epoch: u64,
}
