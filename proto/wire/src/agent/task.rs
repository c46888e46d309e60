//! The tasks of an agent. Paths are those inside its container.

use super::{
    CloneTask, FeedTask, MaintainTask, ReceiveTask, SendTask, StandbyCopies, WalReceiverTask,
};
use jaco_model::catalog::{ExportForm, SavedMount};
use jaco_model::entity::{Contents, Marker, Part, Replay};
use jaco_model::spec::{Capture, IdShift, Retention, SecretText};
use jaco_model::{Millis, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The work of an agent. Only one that lists backups or estimates their size gets further tasks.
#[derive(Debug, Serialize, Deserialize)]
pub enum Task {
    BackUp(BackUpTask),
    /// It sends [`super::Request::Covered`] once the repository has the files. The task has no dumps,
    /// and its fields from `keep` on are ignored, except `search_limit`.
    BackUpFrequently(BackUpTask, FrequentOptions),
    /// Returns [`super::Outcome::Estimated`] for the places of a backup. It opens no repository.
    Estimate(BackUpTask),
    /// Removes all snapshots but those with these ids, and at once all packs that they do not need.
    /// Nothing else may use the repository meanwhile.
    Retain {
        repository: Repository,
        backups: BTreeSet<String>,
        /// Also rewrite packs that are partly unused, which takes room for a while.
        may_repack: bool,
    },
    /// Removes the spools that a killed agent of `group` has left in these work directories.
    RemoveSpools {
        group: String,
        work: Vec<PathBuf>,
    },
    /// Lists the backups of a repository.
    List(Repository),
    /// Like [`Task::List`], after reading all data.
    Check(Repository),
    Restore(RestoreTask),
    Overwrite(OverwriteTask),
    Extract(ExtractTask),
    Send(SendTask),
    Receive(ReceiveTask),
    #[serde(rename = "Lead")]
    Feed(FeedTask),
    #[serde(rename = "Follow")]
    Maintain(MaintainTask),
    #[serde(rename = "Tap")]
    WalReceiver(WalReceiverTask),
    /// Stores streams of the WAL in this [`StandbyCopies::work`], one after the other. It returns
    /// [`super::Outcome::Standby`] if the source has less WAL than the standby.
    #[serde(rename = "KeepLog")]
    StoreWal(PathBuf),
    /// Prepares a standby for its promotion: waits until its agent has ended, applies or drops its
    /// journal, and syncs. Returns [`super::Outcome::Standby`]. Repeating the task is harmless.
    Settle(StandbyCopies),
    Clone(CloneTask),
    /// Returns [`super::Outcome::Measured`] for each directory.
    Measure(Vec<PathBuf>),
    /// Like [`Task::Measure`], but reads only the room and the device, and no directory.
    MeasureRoom(Vec<PathBuf>),
    /// Returns [`super::Outcome::Written`] if a file below the directory has changed after that time.
    FindWrites {
        directory: PathBuf,
        since: WallMs,
    },
    /// Returns [`super::Outcome::Fingerprint`] for the directories of these parts.
    Fingerprint(Vec<(Part, PathBuf)>),
    /// Outputs a backup as a tar, or only its dump.
    Export {
        repository: Repository,
        backup: String,
        form: ExportForm,
    },
    /// Performs the actions in order. Repeating the task is harmless.
    Change(Vec<CopyAction>),
    /// Serves the files of a directory on this many connections, until the daemon closes the first.
    Serve {
        directory: PathBuf,
        connections: usize,
    },
}

/// The repository that the daemon serves to the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Repository {
    pub password: SecretText,
    /// True if it was seen before, so that its absence is `target_missing`.
    pub must_exist: bool,
    /// True if this cluster owns the target, so that a reader may note damage in it.
    pub is_owned: bool,
}

/// A part, and the directory that has its files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Place {
    pub part: Part,
    pub directory: PathBuf,
    /// The directory below it that is mounted at the part's `target`. Empty for the whole.
    pub subpath: PathBuf,
    /// A writable directory for the agent's own files, which lasts between backups and may not exist
    /// yet. Reflinks work only if it is on the same mount.
    pub work: PathBuf,
}

/// Makes a point and stores it.
#[derive(Debug, Serialize, Deserialize)]
pub struct BackUpTask {
    pub repository: Repository,
    /// The host name of the snapshot: the group.
    pub group: String,
    /// Empty if the backup has only the dump.
    pub places: Vec<Place>,
    pub capture: Capture,
    /// As in [`jaco_model::spec::BackupSpec::exclude`].
    pub exclude: Vec<String>,
    /// Further patterns for the parts of a service.
    pub member_excludes: BTreeMap<ServiceName, Vec<String>>,
    /// Stored in the snapshot. The agent reads each dump that it names.
    pub contents: Contents,
    /// Cluster time at the start.
    pub now: WallMs,
    /// The time zone in which days and weeks are counted.
    pub timezone: String,
    /// `None` forgets nothing. Nothing is forgotten either while a shrinking is not accepted.
    pub keep: Option<Retention>,
    /// A user has asked for the backup.
    pub is_requested: bool,
    /// The id of a backup up to which no size is in doubt.
    pub accepted: Option<String>,
    /// The longest search for further damage, once some is found.
    pub search_limit: Millis,
    /// Read back a tenth of the old data, after pruning if backups may be forgotten.
    pub is_check_due: bool,
    /// The group has `backup.every`.
    pub has_frequent: bool,
    /// Set for a local backup.
    pub local_limits: Option<LocalLimits>,
}

/// The bounds of the work files of a local backup, which count for its budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalLimits {
    /// For the spools of all parts together.
    pub spool_bytes: u64,
    /// For the copy of PostgreSQL's WAL.
    pub wal_bytes: u64,
    /// Neither may fill its disk further than this.
    pub full_percent: u64,
}

impl BackUpTask {
    /// Returns the patterns of the files to omit from a part.
    pub fn exclude_of(&self, part: &Part) -> Vec<String> {
        let own = self.member_excludes.get(&part.service).into_iter().flatten();
        self.exclude.iter().chain(own).cloned().collect()
    }
}

/// The further settings of a backup for `backup.every`.
#[derive(Debug, Serialize, Deserialize)]
pub struct FrequentOptions {
    /// A directory that lasts between the backups, unless somebody removes it. A local backup
    /// keeps nothing in it, and creates it if needed.
    pub cache: PathBuf,
    pub maintenance: MaintenanceLevel,
    /// A history of PostgreSQL ends once its WAL exceeds both this and the database.
    pub wal_bytes_allowed: u64,
}

/// The work on the repository that accompanies a frequent backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceLevel {
    None,
    /// Look for lost packs before the backup, and forget the expired frequent backups after it.
    Thin,
    /// Also prune.
    Prune,
}

/// Fills new copies from a backup, and syncs their file systems.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreTask {
    pub repository: Repository,
    /// The snapshot's id.
    pub backup: String,
    pub replay: Option<Replay>,
    /// The markers of the new volumes, which are written before any file.
    pub marks: Vec<CopyAction>,
    pub places: Vec<RestoredPlace>,
    pub id_shifts: IdShifts,
}

/// Restores some files of a backup into a scratch directory.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExtractTask {
    pub repository: Repository,
    /// The snapshot's id.
    pub backup: String,
    pub replay: Option<Replay>,
    pub directory: PathBuf,
    /// As in [`jaco_model::catalog::Extraction::mounts`].
    pub mounts: Vec<SavedMount>,
    pub id_shifts: IdShifts,
}

/// A part of a backup, and the directory of its new copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoredPlace {
    pub saved: Part,
    /// It is absent or empty.
    pub directory: PathBuf,
    /// The service's `PGDATA` relative to `directory`, if the part may be a tar that belongs there.
    pub pgdata: Option<PathBuf>,
}

/// The host's ids of the containers' root, which differ between ranges of `userns-remap`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct IdShifts {
    /// At the backup, or on the node that sends.
    pub from: IdShift,
    /// On this node.
    pub to: IdShift,
}

/// Empties directories that are in use, fills them from a backup, and syncs their file systems.
#[derive(Debug, Serialize, Deserialize)]
pub struct OverwriteTask {
    pub repository: Repository,
    /// The snapshot's id.
    pub backup: String,
    pub replay: Option<Replay>,
    pub places: Vec<OverwrittenPlace>,
    pub id_shifts: IdShifts,
    /// Only read all of the backup and check the room, and change no file.
    pub is_trial: bool,
}

/// A directory that a part of a backup overwrites.
#[derive(Debug, Serialize, Deserialize)]
pub struct OverwrittenPlace {
    pub saved: Part,
    /// It is created if it is absent.
    pub directory: PathBuf,
    /// The path in the group's containers of its directory `subpath`.
    pub target: String,
    pub subpath: PathBuf,
    /// The files that stay, as in [`jaco_model::spec::BackupSpec::exclude`].
    pub exclude: Vec<String>,
    /// The relative paths of other owners' data, which stays.
    pub foreign: Vec<PathBuf>,
    /// As in [`RestoredPlace::pgdata`].
    pub pgdata: Option<PathBuf>,
    /// The marker of a volume. It says `filling` until the files are whole, and then this.
    pub marker: Option<MarkerFile>,
}

/// A marker, and the file that stores it.
#[derive(Debug, Serialize, Deserialize)]
pub struct MarkerFile {
    pub file: PathBuf,
    pub marker: Marker,
}

/// A durable change to a copy or its marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CopyAction {
    Mark {
        file: PathBuf,
        marker: Marker,
    },
    /// Does nothing if `to` exists or `from` does not.
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    /// Puts `from` in the place of the empty directory `to`. Does nothing if only `to` has files, and
    /// fails if both have.
    Transfer {
        from: PathBuf,
        to: PathBuf,
    },
    /// Creates an empty directory for the root of the containers.
    Create {
        directory: PathBuf,
        owner: IdShift,
    },
    /// Removes a directory with all in it, if it exists. It never enters another mount.
    Remove(PathBuf),
}
