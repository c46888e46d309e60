//! Data groups, the copies of their volumes, and the targets of their backups.

use super::{FrequentBackups, GroupKey, LastingFault, Slot};
use crate::catalog::Members;
use crate::data::DataSource;
use crate::spec::IdShift;
use crate::{ContentId, Fault, Millis, NodeId, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One volume or host directory of a data group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Part {
    pub kind: PartKind,
    /// A service that mounts it.
    pub service: ServiceName,
    /// Its path in the containers of that service.
    pub target: String,
    /// The index of the replica that has an anonymous volume of a project's group. Otherwise 0.
    #[serde(default, skip_serializing_if = "is_first_replica")]
    pub replica: u32,
}

fn is_first_replica(index: &u32) -> bool {
    *index == 0
}

/// The source of a [`Part`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartKind {
    /// A named volume, by its compose key.
    Volume(String),
    Anonymous,
    /// A bind of a host directory, or of a single file.
    #[serde(rename = "folder")]
    Directory,
}

impl Part {
    /// Returns its directory in a backup: `volumes/data`, or `mounts/db/var%2Flib%2Fmysql`. A
    /// further replica has `mounts/db@1/…`.
    pub fn directory(&self) -> String {
        match &self.kind {
            PartKind::Volume(key) => format!("volumes/{key}"),
            PartKind::Anonymous | PartKind::Directory => {
                let name = self.target.trim_matches('/').replace('%', "%25").replace('/', "%2F");
                match self.replica {
                    0 => format!("mounts/{}/{name}", self.service),
                    index => format!("mounts/{}@{index}/{name}", self.service),
                }
            }
        }
    }
}

/// The record of a data group that has backups, or was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    pub key: GroupKey,
    /// The data epoch. Each switch to another copy raises it.
    pub epoch: u64,
    /// The time from which backups are expected.
    pub since: WallMs,
    /// The times of the schedule up to this one have started a backup.
    pub done_until: WallMs,
    /// The last scheduled or requested one.
    pub last_backup: Option<Backup>,
    /// The failures since the last success.
    pub failures: Option<Failures>,
    /// The size of the backup before one of less than half of it. No backup is forgotten until a
    /// user acknowledges this.
    pub shrank_from: Option<u64>,
    /// The time at which the repository was last pruned and checked.
    pub maintained_at: Option<WallMs>,
    /// The error of the last attempt to forget, prune or check, or damage that was found since.
    pub maintenance_fault: Option<Fault>,
    /// The backups that were forgotten after the last one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<ForgottenBackup>,
    /// Set from the first attempt of `backup.every` until that key is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frequent: Option<FrequentBackups>,
}

impl GroupRecord {
    /// Returns the last backup of any kind.
    pub fn newest_backup(&self) -> Option<&Backup> {
        let coverage = self.frequent.as_ref().and_then(|frequent| frequent.coverage.as_ref());
        let frequent = coverage.map(|coverage| &coverage.newest);
        frequent.into_iter().chain(&self.last_backup).max_by_key(|backup| backup.time)
    }

    /// Returns the failure of the frequent backups, unless it was the target's and that has taken
    /// another backup since.
    pub fn frequent_failure(&self) -> Option<&LastingFault> {
        let frequent = self.frequent.as_ref()?;
        let failure = frequent.failure.as_ref()?;
        let has_later_backup =
            self.last_backup.as_ref().is_some_and(|last| last.time > frequent.attempted_at);
        if has_later_backup && failure.fault.is_about_backup_target() {
            None
        } else {
            Some(failure)
        }
    }

    /// Like [`GroupRecord::frequent_failure`], if that has lasted long enough for an alert.
    pub fn alarming_frequent_failure(&self) -> Option<&LastingFault> {
        self.frequent_failure().and(self.frequent.as_ref()?.alarming_failure())
    }
}

/// A backup that retention has removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgottenBackup {
    pub id: String,
    pub time: WallMs,
}

/// Consecutive failed backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    pub count: u32,
    /// The time of the last one.
    pub at: WallMs,
    /// The error of the last one.
    pub fault: Fault,
    /// The time of a sign that the target works again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedied_at: Option<WallMs>,
}

/// A whole backup of a data group: one snapshot of its repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The snapshot's id, 64 hex digits.
    pub id: String,
    /// The time of its point.
    pub time: WallMs,
    /// Bytes of all its files.
    pub size: u64,
    /// Bytes that it added to the repository.
    pub added: u64,
    /// The time for which the writers were paused or stopped.
    pub paused: Option<Millis>,
    /// False for a snapshot that JACO has not made, and so not read back.
    pub is_verified: bool,
    pub contents: Contents,
}

/// The description of a backup that is stored in its snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contents {
    /// As in [`crate::spec::Capture::as_str`], or `dump` without files.
    pub capture: String,
    pub revision: u64,
    /// The image of the group's service, as the manifest names it.
    pub image: String,
    /// The digest to which that image was pinned.
    pub image_digest: String,
    pub parts: Vec<Part>,
    /// The name of the file in the directory `dumps`.
    pub dump: Option<String>,
    /// The files have the owners that they had on the host, where this was the containers' root.
    pub id_shift: IdShift,
    /// The services of a project's group, which has no `image` and no `dump` of its own.
    #[serde(skip_serializing_if = "Members::is_empty")]
    pub members: Members,
}

/// One copy of a volume or host directory. Data that was never restored has no such record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCopy {
    pub key: CopyKey,
    pub group: GroupKey,
    pub part: Part,
    pub role: Role,
    /// The data epoch in which it became the primary.
    pub epoch: u64,
    /// The time of the point that filled it, or at which it was retired.
    pub data_as_of: WallMs,
    /// The time of the last change of `role`.
    pub changed_at: WallMs,
    /// Its node has written the role into the marker beside the data.
    pub is_marked: bool,
    /// The reason why a retired copy never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<Unsaved>,
    /// It is `removing` because of its age, so its node keeps it if it was written since its
    /// retirement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_expired: bool,
    /// Set only while the role is `diverged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub divergence: Option<Divergence>,
    /// Set from a promotion in sync that has retired it, until it is removed or has another use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<Takeover>,
    /// It is the retired clone of a standby, with the data from before a [`super::UncleanBoot`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub precedes_unclean_boot: bool,
    /// An undo has given it the role `retired`, so it expires without a backup. The revision of that undo
    /// may go before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_retired_by_undo: bool,
}

/// The evidence that a lost primary has nothing which its standby lacked (ADR 0103).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// As in [`super::PromoteWork::fingerprint`].
    pub fingerprint: u64,
    /// The time at which the copy's own node reported the same one.
    pub checked_at: Option<WallMs>,
}

/// The times that tell which writes are only in a diverged copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Divergence {
    /// It was the primary, and a standby with these times has taken its place.
    Replaced {
        data_as_of: WallMs,
        #[serde(rename = "log_as_of")]
        wal_as_of: Option<WallMs>,
    },
    /// It was a standby, whose WAL reaches beyond the time of its other files.
    #[serde(rename = "logged")]
    WalAhead {
        #[serde(rename = "log_as_of")]
        wal_as_of: WallMs,
    },
}

/// Files of a retired copy that no backup has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unsaved {
    /// Files that `backup.exclude` omits.
    Excluded,
    /// Files that were written after the copy was retired.
    Written,
    /// The files of a standby that its node has found incomplete or torn. They may be all that is
    /// left of the data, but no service may start on them.
    Damaged,
}

impl Unsaved {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            Unsaved::Excluded => "excluded",
            Unsaved::Written => "written",
            Unsaved::Damaged => "damaged",
        }
    }
}

/// Names a copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CopyKey {
    /// As in [`super::Volume::name`], or an absolute path.
    pub name: String,
    pub node: NodeId,
    /// 0 for the original. Unique among the copies of a name on all nodes.
    pub number: u32,
}

impl CopyKey {
    /// Returns the data of which this is a copy.
    pub fn source(&self) -> DataSource {
        DataSource::parse(&self.name)
    }

    /// Returns the name or path with the number, such as `db.c2`.
    pub fn numbered(&self) -> String {
        numbered_copy(&self.name, self.number)
    }
}

/// Like [`CopyKey::numbered`], for a copy that has no record or is at another path.
pub fn numbered_copy(name: &str, number: u32) -> String {
    format!("{name}.c{number}")
}

/// Reverses [`numbered_copy`]. Returns any other name as it is.
pub fn without_copy_number(location: &str) -> &str {
    match location.rsplit_once(".c") {
        Some((name, number)) if number.parse::<u32>().is_ok() => name,
        Some(_) | None => location,
    }
}

impl VolumeCopy {
    /// Returns the slot whose data it holds.
    pub fn slot(&self) -> Slot {
        self.group.slot_of(self.part.replica)
    }

    /// Returns its name in the engine, or its path. Docker cannot rename a volume, whereas a
    /// directory has the plain name while it is the primary.
    pub fn location(&self) -> String {
        let CopyKey { name, number, .. } = &self.key;
        let is_plain = if self.is_directory() { self.role == Role::Primary } else { *number == 0 };
        if is_plain { name.clone() } else { self.key.numbered() }
    }

    /// Returns true for a retired standby, whose `data_as_of` is only a lower bound. A retired
    /// primary has the time of its retirement.
    pub fn is_former_standby(&self) -> bool {
        self.role == Role::Retired && self.data_as_of < self.changed_at
    }

    /// Returns the latest time from which a retired standby may have writes. Its `data_as_of` is only a
    /// lower bound, because the state does not record refreshes. Other copies have an exact time.
    pub fn data_until(&self) -> Option<WallMs> {
        let is_exact = self.precedes_unclean_boot || self.takeover.is_some();
        (self.is_former_standby() && !is_exact).then_some(self.changed_at)
    }

    /// Words the time of its data. A lower bound alone would pass for that of a copy from before a damage.
    pub fn data_time(&self) -> String {
        match self.data_until() {
            Some(until) => format!("some time between {} and {until}", self.data_as_of),
            None => self.data_as_of.to_string(),
        }
    }

    /// Returns true for a host directory, also if a named volume binds it.
    pub fn is_directory(&self) -> bool {
        self.key.source().is_directory()
    }
}

/// The use of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Containers mount it.
    Primary,
    /// A restore, a move, or the first refresh or the cloning of a standby writes it.
    Filling,
    /// It is one whole point of the primary, and refreshes keep it close.
    Standby,
    /// It may have writes that the primary lacks. Only a user removes or promotes it.
    Diverged,
    /// A restore, promotion or move has replaced it, or it has the data from before an unclean boot.
    Retired,
    /// Its node must remove it.
    Removing,
}

impl Role {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Filling => "filling",
            Role::Standby => "standby",
            Role::Diverged => "diverged",
            Role::Retired => "retired",
            Role::Removing => "removing",
        }
    }

    /// Returns true for a whole copy that nothing mounts or refreshes.
    pub const fn is_set_aside(self) -> bool {
        matches!(self, Role::Retired | Role::Diverged)
    }
}

/// The file beside a copy that states its role, whatever the replicated state says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    pub role: Role,
    pub epoch: u64,
}

impl Marker {
    /// The file's name, in the directory above a volume's `_data`.
    pub const FILE: &str = "jaco-copy.json";
}

/// A place outside the volumes that holds backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTarget {
    pub name: String,
    /// `s3://…`, `sftp://…` or `dir://NODE/path`, without credentials.
    pub url: String,
    /// The password and the credentials in the content store.
    pub secret: ContentId,
    /// The pinned key of an SFTP server, as a line of `known_hosts` has it after the host.
    pub host_key: Option<String>,
    /// False for credentials that cannot delete: no backup is forgotten.
    pub prune: bool,
    /// The lineage epoch in which this cluster became its owner. `None` if it only reads.
    pub owned_in: Option<u64>,
    /// The paths of the repositories that were seen in it. None of them is ever created again.
    pub repositories: BTreeSet<String>,
    pub created_at: WallMs,
}
