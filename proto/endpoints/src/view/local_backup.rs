//! The local backups of a deployment, the backup before the new code of a revision, and the return to it.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The local backups of a deployment. They are on the hosts of its data, and are lost with those.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalBackupsView {
    /// The time of the last one; with several hosts, the earliest of their last ones. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// False if the manifest leaves all data out.
    pub enabled: bool,
    /// The hosts that take them.
    pub hosts: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<OmissionView>,
}

/// Data that local backups lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OmissionView {
    /// The services that share the data.
    pub services: Vec<String>,
    /// A clause that follows "because".
    pub reason: String,
    /// True if the reason is not in the manifest, but was found by the host, such as a lack of space.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub found_by_host: bool,
}

/// The local backup before the new code of a revision, summed over its hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeployBackupView {
    pub state: DeployBackupState,
    /// The earliest time of a stored or expired one. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// For a missing one, a clause that follows "because".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The data that the new code can reach, and that the backup lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<OmissionView>,
}

/// The effect of a rollback with `restore_data` on the data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedUndo {
    pub data: Vec<ReturningData>,
    /// The data that the undone code could reach, and that stays as it is.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub staying: Vec<OmissionView>,
    /// The services that stop for the switch.
    pub stopped: Vec<String>,
    /// The secrets that were rotated after the time of the data, and that keep their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rotated_secrets: Vec<String>,
}

/// A volume or host directory that gets earlier data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReturningData {
    /// `volume KEY`, the path of a host directory, or `PATH of SERVICE` for an anonymous volume.
    pub name: String,
    /// The host that has it afterwards.
    pub host: String,
    /// The instant of that data. RFC 3339.
    pub time: String,
}

open_enum! {
    /// The state of the backup before new code.
    pub enum DeployBackupState {
        Pending = "pending",
        Stored = "stored",
        /// The apply had `no_backup`.
        Skipped = "skipped",
        Missing = "missing",
        Expired = "expired",
    }
}
