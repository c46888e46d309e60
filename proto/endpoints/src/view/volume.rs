//! Requests and responses for volumes and their copies.

use jaco_model::entity::{Role, Unsaved};
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One line of `get volumes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeView {
    /// Name in the engine, unless `location` has another.
    pub name: String,
    /// The deployment that created the volume.
    pub deployment: String,
    /// The node that holds it.
    pub host: String,
    pub driver: String,
    /// Replicas that mount it.
    pub in_use_by: Vec<String>,
    /// The volume was created outside JACO, which therefore never deletes its data.
    #[serde(default)]
    pub adopted: bool,
    /// The node was removed from the cluster.
    #[serde(default)]
    pub lost: bool,
    /// The node has yet to delete it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removing: bool,
    /// The number of this copy of the volume; 0 for the original.
    #[serde(default)]
    pub copy: u32,
    #[serde(default)]
    pub role: CopyRole,
    /// The name in the engine, or the path, if it differs from `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The time of the backup that filled the copy, or at which it was retired. For a standby, the
    /// time up to which it has all writes; omitted unless its node responds. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_as_of: Option<String>,
    /// The copy is a retired standby. Its data may be newer than `data_as_of`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub former_standby: bool,
    /// For a retired standby: the latest time from which it may have writes. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_until: Option<String>,
    /// The copy is a retired primary whose standby has taken over with each acknowledged commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced_in_sync: bool,
    /// For a standby: the time since `data_as_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The time of the newest backup that this cluster has made of a primary. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// Set for a retired copy that never expires, because no backup has some of its files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<UnsavedFiles>,
    /// For a primary that is being moved: the new node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<String>,
    /// For a copy that a move fills: the old node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_from: Option<String>,
    /// Set if the line stands for all anonymous volumes that this replica has left on the node.
    /// `name` is then a pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_by: Option<String>,
    /// For the anonymous volumes of a removed service, and the volumes of a deleted deployment: the time
    /// of their deletion. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// For a volume of a deleted deployment: the `restore_from` of the apply that recovers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<String>,
}

open_enum! {
    /// The role of a copy of a volume. Containers mount the `primary`.
    pub enum CopyRole {
        Primary = "primary",
        Filling = "filling",
        Standby = "standby",
        Retired = "retired",
        /// May have writes that the primary lacks. Only a user removes it.
        Diverged = "diverged",
        Removing = "removing",
    }
}

impl From<Role> for CopyRole {
    fn from(role: Role) -> CopyRole {
        match role {
            Role::Primary => CopyRole::Primary,
            Role::Filling => CopyRole::Filling,
            Role::Standby => CopyRole::Standby,
            Role::Retired => CopyRole::Retired,
            Role::Diverged => CopyRole::Diverged,
            Role::Removing => CopyRole::Removing,
        }
    }
}

open_enum! {
    /// The files of a retired copy that no backup has: those that are `excluded`, were `written`
    /// after its retirement, or are those of a `damaged` standby.
    pub enum UnsavedFiles {
        Excluded = "excluded",
        Written = "written",
        Damaged = "damaged",
    }
}

impl From<Unsaved> for UnsavedFiles {
    fn from(unsaved: Unsaved) -> UnsavedFiles {
        match unsaved {
            Unsaved::Excluded => UnsavedFiles::Excluded,
            Unsaved::Written => UnsavedFiles::Written,
            Unsaved::Damaged => UnsavedFiles::Damaged,
        }
    }
}

/// Body of `POST /v1/volumes/{name}/adopt`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptVolumeRequest {
    /// The node that has the data now.
    pub node: String,
    /// The removed node that had it, if several had a volume of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

/// Response to `volume rm`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedVolumeView {
    /// Name in the engine.
    pub name: String,
    /// The node that held it.
    pub host: String,
    /// Only the record was removed, because the volume was adopted or its node was removed.
    #[serde(default)]
    pub data_kept: bool,
    /// The number of the copy, if only that one is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
    /// Local backups still have its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_local_backups: bool,
}
