//! Backups, restores, promotions, moves and upgrades of data groups that are in progress, or have just ended.

use super::{Backup, CopyKey, GroupKey, MoveWork, Part, TiedRevision, UpgradeWork};
use crate::{Fault, Millis, NodeId, ServiceName, WallMs};
use serde::{Deserialize, Serialize};

/// One backup, restore, promotion, move or upgrade. A group has at most one that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataOperation {
    /// Never used again in the cluster.
    pub id: u64,
    pub group: GroupKey,
    /// The name of the target. Empty for all but a backup and a restore.
    pub target: String,
    pub work: DataWork,
    /// The node that performs it, which for a move is the one that receives the data.
    pub node: NodeId,
    pub phase: DataPhase,
    pub created_at: WallMs,
    /// The time of the last change of `phase`.
    pub changed_at: WallMs,
    /// The reason why it has failed.
    pub fault: Option<Fault>,
    /// The failure of a request to the target that its node is repeating.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_wait: Option<Fault>,
}

impl DataOperation {
    /// Returns the service to which a restore, promotion or upgrade in a project's group is confined.
    pub fn restored_member(&self) -> Option<&ServiceName> {
        match &self.work {
            DataWork::Restore(restore) => restore.member.as_ref(),
            DataWork::Promote(promotion) => promotion.member.as_ref(),
            DataWork::Upgrade(work) if self.group.is_project() => Some(&work.upgrade.service),
            DataWork::Backup(_) | DataWork::Move(_) | DataWork::Upgrade(_) => None,
        }
    }

    /// Returns the name under which a command repeats it: that of its member, or else of its group.
    pub fn subject(&self) -> GroupKey {
        self.group.with_service(self.restored_member().unwrap_or(&self.group.service))
    }

    /// Returns true if the services would find incomplete files unless this operation succeeds.
    pub fn has_incomplete_files(&self) -> bool {
        matches!(&self.work, DataWork::Restore(restore) if restore.has_incomplete_files)
    }

    /// Returns true for a restore without whose success the group's services do not start.
    pub fn blocks_start(&self) -> bool {
        matches!(&self.work, DataWork::Restore(restore) if restore.blocks_start)
    }

    /// Returns true if another attempt at this restore needs `--overwrite`.
    pub fn needs_overwrite(&self) -> bool {
        !self.overwritten().is_empty() || self.has_incomplete_files()
    }

    /// Returns true for all but a backup: they stop the group's services for a switch.
    pub fn replaces_data(&self) -> bool {
        !matches!(self.work, DataWork::Backup(_))
    }

    /// Returns the details of a move, or `None` for other work.
    pub fn as_move(&self) -> Option<&MoveWork> {
        match &self.work {
            DataWork::Move(work) => Some(work),
            _ => None,
        }
    }

    /// Returns the details of an upgrade, or `None` for other work.
    pub fn as_upgrade(&self) -> Option<&UpgradeWork> {
        match &self.work {
            DataWork::Upgrade(work) => Some(work),
            _ => None,
        }
    }

    /// Returns the node whose primaries a move or an upgrade reads after the services have stopped.
    pub fn source(&self) -> Option<&NodeId> {
        match &self.work {
            DataWork::Move(work) => Some(&work.source),
            DataWork::Upgrade(_) => Some(&self.node),
            DataWork::Backup(_) | DataWork::Restore(_) | DataWork::Promote(_) => None,
        }
    }

    /// Returns the revision that its switch makes current.
    pub fn tied_revision(&self) -> Option<&TiedRevision> {
        match &self.work {
            DataWork::Upgrade(work) => Some(&work.revision),
            DataWork::Promote(work) => work.revision.as_ref(),
            DataWork::Restore(work) => work.revision.as_ref(),
            DataWork::Backup(_) | DataWork::Move(_) => None,
        }
    }

    /// Returns true for one of the restores and promotions of an undo.
    pub fn is_undo(&self) -> bool {
        self.tied_revision().is_some_and(|tied| !tied.locked_services.is_empty())
    }

    /// Returns true if it belongs to an undo that stops all of this service.
    pub fn locks_service(&self, service: &ServiceName) -> bool {
        self.tied_revision().is_some_and(|tied| tied.locked_services.contains(service))
    }

    /// Returns the details of a promotion, or `None` for other work.
    pub fn as_promotion(&self) -> Option<&PromoteWork> {
        match &self.work {
            DataWork::Promote(work) => Some(work),
            _ => None,
        }
    }

    pub fn as_standby_promotion(&self) -> Option<&PromoteWork> {
        self.as_promotion().filter(|work| work.kind == PromotionKind::Standby)
    }

    /// Returns true for a promotion or move whose copies are those of the group's standby.
    pub fn takes_standby(&self) -> bool {
        match &self.work {
            DataWork::Promote(work) => work.kind == PromotionKind::Standby,
            DataWork::Move(work) => work.takes_standby,
            DataWork::Backup(_) | DataWork::Restore(_) | DataWork::Upgrade(_) => false,
        }
    }

    /// Returns true if it needs this node, which may be the source of a move.
    pub fn involves(&self, node: &NodeId) -> bool {
        self.node == *node || self.as_move().is_some_and(|work| work.source == *node)
    }

    /// Returns the copies that the switch makes the primaries.
    pub fn incoming(&self) -> Vec<&CopyKey> {
        match &self.work {
            DataWork::Restore(restore) => restore.copies.iter().map(|(_, key)| key).collect(),
            DataWork::Promote(promotion) => promotion.copies.iter().collect(),
            DataWork::Move(work) => work.copies.iter().collect(),
            DataWork::Upgrade(work) => vec![&work.copy],
            DataWork::Backup(_) => Vec::new(),
        }
    }

    /// Returns the parts that a restore writes in place.
    pub fn overwritten(&self) -> &[OverwrittenPart] {
        match &self.work {
            DataWork::Restore(restore) => &restore.overwritten,
            _ => &[],
        }
    }

    /// Returns the names of the volumes and host directories whose data it replaces.
    pub fn replaced_names(&self) -> Vec<&str> {
        let copies = self.incoming().into_iter().map(|key| key.name.as_str());
        copies.chain(self.overwritten().iter().map(|part| part.name.as_str())).collect()
    }

    /// Returns true while its node deletes the group's files and writes those of the backup.
    pub fn is_overwriting(&self) -> bool {
        self.phase == DataPhase::Switched && !self.overwritten().is_empty()
    }
}

/// The purpose of a [`DataOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataWork {
    /// Has the result once it has succeeded.
    Backup(Option<Backup>),
    Restore(RestoreWork),
    Promote(PromoteWork),
    Move(MoveWork),
    Upgrade(UpgradeWork),
}

/// The source and the destinations of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreWork {
    /// The path of the repository in the target.
    pub repository: String,
    pub backup: Backup,
    /// Each part of the backup, and the copy that it fills.
    pub copies: Vec<(Part, CopyKey)>,
    /// The group has no data yet, or it is being overwritten. So its services do not start before
    /// the end, nor after a failure.
    #[serde(rename = "is_first")]
    pub blocks_start: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_jobs: bool,
    /// The parts that get no new copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overwritten: Vec<OverwrittenPart>,
    /// This or an earlier restore has begun to overwrite the files, and none has succeeded since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_incomplete_files: bool,
    /// In a project's group: only the data of this service and of those that share it is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<ServiceName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
    /// Set by `rollback --restore-data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<TiedRevision>,
}

impl RestoreWork {
    pub fn data_as_of(&self) -> WallMs {
        self.backup.time_after(self.replay.as_ref())
    }
}

/// Ends the WAL of the PostgreSQL in a backup at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The id of a later backup of the same history. If it is that of the restored backup itself, the
    /// replay adds nothing, and only leaves out the commits that the server has dated after `until`.
    pub wal_of: String,
    /// The database gets the commits up to this time.
    pub until: WallMs,
    /// The highest timeline in the repository. An earlier restore may have begun it, and archived its WAL.
    pub last_timeline: u32,
}

impl Backup {
    /// Returns the time of the data that a restore of this backup leaves.
    pub fn time_after(&self, replay: Option<&Replay>) -> WallMs {
        self.replayed_until(replay).unwrap_or(self.time)
    }

    /// Returns the time up to which a replay adds commits to this backup.
    pub fn replayed_until(&self, replay: Option<&Replay>) -> Option<WallMs> {
        replay.filter(|replay| replay.wal_of != self.id).map(|replay| replay.until)
    }
}

/// A user's choices for a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOptions {
    /// Waive the jobs that would run again.
    pub skips_jobs: bool,
    /// Write into the volumes and directories that the node has, instead of into new copies.
    pub overwrites: bool,
}

impl RestoreOptions {
    pub fn is_default(&self) -> bool {
        *self == RestoreOptions::default()
    }
}

/// A volume or host directory that a restore empties and fills after its switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverwrittenPart {
    /// The part of the backup.
    pub saved: Part,
    /// The part of the group.
    pub part: Part,
    /// As in [`CopyKey::name`].
    pub name: String,
}

/// The standby, retired or diverged copies that a promotion makes the primaries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromoteWork {
    /// The number by which the user has selected the copies.
    pub number: u32,
    pub copies: Vec<CopyKey>,
    /// The time of the data in the copies. For a standby, the time is exact from the phase
    /// `stopping` on.
    pub data_as_of: WallMs,
    /// The time that the WAL of a database in the copies has reached, if that is later.
    #[serde(rename = "log_as_of", default, skip_serializing_if = "Option::is_none")]
    pub wal_as_of: Option<WallMs>,
    pub skips_jobs: bool,
    #[serde(default, skip_serializing_if = "PromotionCause::is_user")]
    pub cause: PromotionCause,
    #[serde(
        rename = "takes_standby",
        default,
        skip_serializing_if = "PromotionKind::is_set_aside"
    )]
    pub kind: PromotionKind,
    /// Set if the promotion answers a loss. It fails if that primary returns before the switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<LostPrimary>,
    /// The number of the record with which the lost group was in sync. The promotion then fails
    /// rather than lose a commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_record: Option<u64>,
    /// The digest of the standby's files whose changes no WAL has, from the phase `stopping` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<u64>,
    /// The least time before the phase `stopping` in which the standby has received no beat, and so
    /// has renewed no lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silence: Option<Millis>,
    /// As in [`RestoreWork::member`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<ServiceName>,
    /// Set by `rollback --restore-data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<TiedRevision>,
}

/// The volume copies that a promotion takes. It is stored as a flag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "bool", into = "bool")]
pub enum PromotionKind {
    /// Retired or diverged ones.
    #[default]
    SetAside,
    /// The group's standby, whose node must first end its refreshes.
    Standby,
}

impl PromotionKind {
    fn is_set_aside(&self) -> bool {
        *self == PromotionKind::SetAside
    }
}

impl From<bool> for PromotionKind {
    fn from(takes_standby: bool) -> PromotionKind {
        if takes_standby { PromotionKind::Standby } else { PromotionKind::SetAside }
    }
}

impl From<PromotionKind> for bool {
    fn from(kind: PromotionKind) -> bool {
        kind == PromotionKind::Standby
    }
}

/// The origin of a promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PromotionCause {
    #[default]
    User,
    /// `failover: auto` or `sync`.
    Auto,
}

impl PromotionCause {
    pub fn is_user(&self) -> bool {
        *self == PromotionCause::User
    }
}

/// A primary that cannot serve: its node is down or removed, or has lost its engine or the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostPrimary {
    pub node: NodeId,
    /// The time at which the cluster recorded the loss.
    pub since: WallMs,
}

/// The progress of a [`DataOperation`].
///
/// | work | phases |
/// |---|---|
/// | backup | `waiting`, `capturing`, `uploading`, `verifying`, `succeeded` |
/// | restore | `waiting`, `filling`, `stopping`, `switched`, `succeeded` |
/// | promotion | `waiting`, `stopping`, `switched`, `succeeded` |
/// | move, upgrade | `waiting`, `filling`, `stopping`, `finishing`, `switched`, `succeeded` |
///
/// The operations of an undo have `filled` before `stopping`.
/// Each phase can lead to `failed`, but `switched` only while parts are overwritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataPhase {
    /// The operation waits for its node, which runs two operations at a time, or for a rollout of
    /// the group.
    Waiting,
    Capturing,
    Uploading,
    Verifying,
    /// New copies are written while the services run.
    Filling,
    /// The copies are whole, and those of another group of the same undo are not.
    Filled,
    /// The scheduler stops the services. Except in a move or an upgrade, the copies are whole and synced.
    Stopping,
    /// The services have stopped, and a move sends their last changes, or an upgrade loads their data.
    Finishing,
    /// The new copies are the primaries. The services start once their markers say so.
    Switched,
    Succeeded,
    Failed,
}

impl DataPhase {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            DataPhase::Waiting => "waiting",
            DataPhase::Capturing => "capturing",
            DataPhase::Uploading => "uploading",
            DataPhase::Verifying => "verifying",
            DataPhase::Filling => "filling",
            DataPhase::Filled => "filled",
            DataPhase::Stopping => "stopping",
            DataPhase::Finishing => "finishing",
            DataPhase::Switched => "switched",
            DataPhase::Succeeded => "succeeded",
            DataPhase::Failed => "failed",
        }
    }

    pub const fn has_ended(self) -> bool {
        matches!(self, DataPhase::Succeeded | DataPhase::Failed)
    }
}
