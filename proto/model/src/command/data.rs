//! Changes to backup targets, data operations and copies: by users, the scheduler and nodes.

use super::{FoundCopy, StandbyReport, StandbyStep, SyncReport};
use crate::entity::{
    Backup, BackupTarget, CopyKey, DataPhase, ForgottenBackup, FrequentBackups, GroupKey,
    MoveEstimate, MoveOptions, Part, Replay, RestoreOptions, Role,
};
use crate::level::{self, Feature};
use crate::local_backup::{LOCAL_TARGET, LocalRepository, RepositoryKey};
use crate::new_code::DeployBackup;
use crate::retired_deployment::{RetiredKey, RetiredReport};
use crate::{DeploymentName, Fault, Millis, NodeId, ServiceName, WallMs};
use serde::{Deserialize, Serialize};

const LOCAL_BACKUP: Feature = Feature { level: level::LOCAL_BACKUPS, name: "a local backup" };
const RETIRED: Feature =
    Feature { level: level::RETIRED_DEPLOYMENTS, name: "a retired deployment" };

/// A user's change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "the command boxes it")]
pub enum DataChange {
    /// Adds a target, or replaces the one with the same name.
    StoreTarget(BackupTarget),
    /// Removes a target that no current revision and no operation uses. Its backups stay.
    RemoveTarget {
        name: String,
    },
    /// Starts a backup now.
    BackUp {
        group: GroupKey,
    },
    /// Asks the group's node for a local backup now.
    BackUpLocally {
        group: GroupKey,
    },
    Restore(NewRestore),
    /// Fails the group's operation unless it has switched, and releases a group that waits for its
    /// first restore.
    Cancel {
        group: GroupKey,
    },
    /// Accepts that the backups have shrunk.
    Acknowledge {
        group: GroupKey,
    },
    /// Removes a retired or diverged copy.
    RemoveCopy(CopyKey),
    /// Erases one volume of a retired deployment, by its plain name.
    RemoveRetiredVolume {
        key: RetiredKey,
        name: String,
        node: NodeId,
    },
    /// Drops the secrets and configs of all retired deployments, whose key is lost.
    RemoveRetiredObjects,
    Promote(NewPromotion),
    Move(NewMove),
    /// Promotes the standby of a group whose primary is lost.
    PromoteStandby {
        group: GroupKey,
        skips_jobs: bool,
    },
}

impl DataChange {
    pub(super) fn feature(&self) -> Option<Feature> {
        match self {
            DataChange::Restore(NewRestore { backup, replay: Some(replay), .. })
                if replay.wal_of == backup.id =>
            {
                let name = "a restore that leaves out a backup's later commits";
                Some(Feature { level: level::REPLAY_OF_OWN_WAL, name })
            }
            DataChange::BackUpLocally { .. } => Some(LOCAL_BACKUP),
            DataChange::Restore(restore) if restore.target == LOCAL_TARGET => Some(LOCAL_BACKUP),
            DataChange::RemoveRetiredVolume { .. } | DataChange::RemoveRetiredObjects => {
                Some(RETIRED)
            }
            _ => None,
        }
    }
}

/// A promotion to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPromotion {
    /// The name of a member stands for the project's group, and selects among copies of one number.
    pub group: GroupKey,
    /// The number of one of the standby, retired or diverged copies.
    pub number: u32,
    /// Their node. It is required if several have such copies.
    pub node: Option<NodeId>,
    pub skips_jobs: bool,
}

/// A move to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMove {
    pub group: GroupKey,
    /// The node to move to.
    pub node: NodeId,
    pub options: MoveOptions,
}

/// A restore to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRestore {
    pub group: GroupKey,
    /// The name of the target.
    pub target: String,
    /// The group that was backed up.
    pub from: GroupKey,
    pub backup: Backup,
    /// The node of the new copies.
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "RestoreOptions::is_default")]
    pub options: RestoreOptions,
    /// In a project's group: only the data of this service and of those that share it is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<ServiceName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// A decision of the scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataStep {
    /// Starts the backup for a time of the schedule, or with `None` repeats a failed one.
    BackUp { group: GroupKey, time: Option<WallMs> },
    /// Ends an operation whose node is lost or whose time is over.
    Fail { operation: u64, fault: Fault },
    /// Makes the copies of a restore or promotion the primaries, once the group's services have stopped.
    Switch { operation: u64 },
    /// Has a retired copy removed that is no longer needed.
    Expire(CopyKey),
    /// Has the anonymous volumes of a retired service removed.
    ExpireService { deployment: DeploymentName, service: ServiceName },
    /// Has a retired deployment erased, or drops the record of an erased one.
    ExpireDeployment(RetiredKey),
    /// Lets the services of a move stop: its copies are close, and no other work is in the way.
    Stop { operation: u64 },
    /// Lets a move or an upgrade read the data, once the group's services have stopped.
    Finish { operation: u64 },
    /// Places, replaces or promotes a standby.
    Standby { group: GroupKey, step: StandbyStep },
    /// Lets new code start without the backups of this request that are still pending.
    EndBackupWait { deployment: DeploymentName, request: u64 },
}

/// A node's report about its own operations and copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataReport {
    /// The operation has reached `capturing`, `uploading`, `verifying` or `filling`.
    Phase {
        operation: u64,
        phase: DataPhase,
    },
    /// The repository of a backup exists, and must never be created again.
    Opened {
        operation: u64,
    },
    /// The operation waits for its target because of `cause`, or with `None` no longer does.
    TargetWait {
        operation: u64,
        cause: Option<Fault>,
    },
    /// A backup is whole. `maintenance` is the outcome of forgetting and pruning after it.
    BackedUp {
        operation: u64,
        backup: Backup,
        maintenance: Maintenance,
    },
    /// The copies of a restore or promotion are whole and synced. `anonymous` has the engine's names
    /// of the anonymous volumes on this node that they replace.
    Filled {
        operation: u64,
        anonymous: Vec<(Part, String)>,
    },
    Failed {
        operation: u64,
        fault: Fault,
    },
    /// The marker of a copy has this role. With [`Role::Removing`], the copy is gone.
    Marked {
        copy: CopyKey,
        role: Role,
    },
    /// The parts that a restore writes in place are whole and synced.
    Overwritten {
        operation: u64,
    },
    /// The copy of an upgrade has all rows of the stopped server, and is synced. Its entry is the switch.
    Upgraded {
        operation: u64,
    },
    /// An expired copy was written after its retirement, and the node has kept it.
    Kept {
        copy: CopyKey,
    },
    /// A restore, an export or a check has found damage in the repository at this path.
    Damaged {
        target: String,
        repository: String,
        fault: Fault,
    },
    /// A step of a move, from the node that receives the data.
    Move {
        operation: u64,
        step: MoveReport,
    },
    /// A transition of the standby whose place has this id, from its node.
    Standby {
        id: u64,
        step: StandbyReport,
    },
    /// In place of `Filled`: the standby that a promotion takes gets no more refreshes, has applied or
    /// dropped its journal, and is synced.
    Settled {
        operation: u64,
        data_as_of: WallMs,
        /// The time that the WAL of a database in the copies has reached, if that is later.
        #[serde(rename = "log_as_of", default, skip_serializing_if = "Option::is_none")]
        wal_as_of: Option<WallMs>,
        /// As in [`crate::entity::PromoteWork::fingerprint`]. Only a promotion in sync has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fingerprint: Option<u64>,
        /// As in [`crate::entity::PromoteWork::silence`]. Only a promotion in sync has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        silence: Option<Millis>,
        anonymous: Vec<(Part, String)>,
    },
    /// From the primary's node of a group with a standby: no process of the group runs and the engine
    /// or the data is gone, or that is no longer so.
    Halted {
        group: GroupKey,
        is_halted: bool,
    },
    /// The node's host has booted without an orderly shutdown, so its primaries may be damaged.
    UncleanBoot {
        boot_id: String,
    },
    /// From the primary's node of a group with `sync`.
    Sync {
        group: GroupKey,
        step: SyncReport,
    },
    /// The copies that one promotion in sync has retired on the node have this fingerprint now.
    Checked {
        copies: Vec<CopyKey>,
        fingerprint: Option<u64>,
    },
    /// The node has whole copies that the state lacks, or has in a role that their markers contradict.
    Found {
        copies: Vec<FoundCopy>,
    },
    /// Replaces the fields of the same names in [`crate::entity::InstanceStatus`].
    Examined {
        instance: crate::InstanceId,
        volatility: Vec<crate::entity::Volatility>,
        replaced_mounts: Vec<String>,
    },
    /// From the group's node, after each attempt of a frequent backup to this target.
    FrequentBackup {
        group: GroupKey,
        target: String,
        progress: FrequentBackups,
    },
    /// Replaces the state's copy of the node's record, except for its `is_erased`.
    LocalRepository(Box<LocalRepository>),
    /// The node has removed a repository. `is_for_space` is true if its disk was too full to keep it.
    LocalRepositoryGone {
        key: RepositoryKey,
        is_for_space: bool,
    },
    /// The end of the node's backup before new code. It counts only while that is pending.
    DeployBackup {
        deployment: DeploymentName,
        request: u64,
        outcome: DeployBackup,
    },
    Retired {
        key: RetiredKey,
        /// That of the record. A deployment that is recovered and deleted again has the same key.
        retired_at: WallMs,
        report: RetiredReport,
    },
}

/// The steps of a move, in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveReport {
    /// The source has these parts, among them the volumes that only an image declares. Each gets a
    /// `filling` copy.
    Listed { parts: Vec<Part> },
    /// The images are on the node, and live passes have brought the copies close. `anonymous` is as
    /// in [`DataReport::Filled`].
    Close { estimate: MoveEstimate, anonymous: Vec<(Part, String)> },
    /// The copies are synced, and equal to the data of the stopped services. Its entry is the switch.
    Finished,
}

impl DataReport {
    pub(super) fn feature(&self) -> Option<Feature> {
        match self {
            DataReport::UncleanBoot { .. }
            | DataReport::Standby {
                step: StandbyReport::Cloned { .. } | StandbyReport::NotCloned { .. },
                ..
            } => Some(Feature { level: level::UNCLEAN_BOOTS, name: "the clone of a standby" }),
            DataReport::Standby { step: StandbyReport::OldFiles { .. }, .. } => {
                Some(Feature { level: level::QUIESCED_STOPS, name: "the report of old files" })
            }
            DataReport::LocalRepository(_)
            | DataReport::LocalRepositoryGone { .. }
            | DataReport::DeployBackup { .. } => Some(LOCAL_BACKUP),
            DataReport::Retired { .. } => Some(RETIRED),
            _ => None,
        }
    }
}

/// The outcome of the work on a repository that follows a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The size before the new backup or an earlier one shrank to less than half, unless a user has
    /// accepted that.
    pub shrank_from: Option<u64>,
    /// The weekly prune and check were done.
    pub is_checked: bool,
    pub fault: Option<Fault>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<ForgottenBackup>,
}
