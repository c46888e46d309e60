//! Changes to standbys: by the scheduler and by nodes.

use crate::entity::{CopyKey, GroupKey, Marker, OutOfSync, Part};
use crate::{Fault, InstanceId, NodeId, WallMs};
use serde::{Deserialize, Serialize};

/// A decision of the scheduler about the standby of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyStep {
    /// Has a new standby filled on this node, in place of the present one if there is any.
    Place { node: NodeId },
    /// Records the reason why no node can take the standby.
    Explain { fault: Fault },
    /// Starts the promotion of `auto`.
    Promote,
    /// Records that `auto` waits, because the services do not fit on the standby's node.
    Withhold { fault: Fault },
    /// Starts a move to the standby's node, because the primary's node is flapping.
    #[serde(rename = "evade")]
    SwitchOver,
}

/// A transition of a standby, from its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyReport {
    /// The source has these parts, among them the volumes that only an image declares. Each gets a
    /// `filling` copy. A standby that has other parts is filled anew.
    Listed { parts: Vec<Part> },
    /// The copies are one synced point for the first time.
    Whole { data_as_of: WallMs },
    /// It has become older than `max_age`.
    Stale { data_as_of: WallMs },
    /// It is younger than `max_age` again.
    Current,
    /// The source has other roots or a lower count, so the copies must not be overwritten.
    Diverged {
        data_as_of: WallMs,
        /// The time that the WAL of a database in the copies has reached, if that is later.
        #[serde(rename = "log_as_of", default, skip_serializing_if = "Option::is_none")]
        wal_as_of: Option<WallMs>,
    },
    /// A copy no longer exists, or the copies are no whole point any more.
    Gone,
    /// The data that a move has left cannot be refreshed, because it has a mount point. It is retired.
    Unfit,
    /// A lasting `cause` hinders the refreshes, such as a full disk, or with `None` no longer does.
    Hindered { cause: Option<Fault> },
    /// Its host has booted since the last refresh. See [`crate::entity::StandbyBoot`].
    Booted { boot_id: String, leased_at_index: u64 },
    /// It has had its first refresh after a boot.
    Resumed,
    /// Its age rules `auto` out, or with `None` no longer does.
    Judged { age_fault: Option<Fault> },
    /// Its WAL ends before a position that it has confirmed, so the group is not in sync.
    #[serde(rename = "log_damaged")]
    WalDamaged,
    /// Its files were fresh at this loss. See [`crate::entity::SyncRecord::has_fresh_files`].
    FreshFiles { lost_since: WallMs },
    /// They were not, so no takeover is imminent.
    OldFiles { lost_since: WallMs },
    /// The clones of a [`crate::entity::UncleanBoot`] are whole and synced.
    Cloned { data_as_of: WallMs },
    /// They cannot be made, and the group has been ready for long enough to go on without them.
    NotCloned { cause: Fault },
}

/// A step into or out of sync, from the primary's node. One that does not apply changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncReport {
    /// Asks for a record for the standby whose place has this id.
    Wanted { standby: u64, server: InstanceId },
    /// Commits wait, and the standby has confirmed the WAL past the proof of that.
    Held { number: u64 },
    /// Ends the record, unless the node is down.
    Withdrawn { number: u64, reason: OutOfSync },
    /// The group does not enter sync for this reason.
    Hindered { reason: OutOfSync },
    /// See [`crate::entity::SyncRecord::has_last_point`].
    LastPoint { number: u64 },
}

/// A whole copy on a node, as its marker and its note describe it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundCopy {
    pub key: CopyKey,
    pub group: GroupKey,
    pub part: Part,
    pub marker: Marker,
    /// The time of its data, as far as the node knows.
    pub data_as_of: WallMs,
}
