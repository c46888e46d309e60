//! Local backups: those that each node takes of its own data, with no setting (ADR 0134).
//!
//! The node's own record of a repository is the truth, and the state has a copy of it. So a node
//! expires its backups without a leader, and the state lists them while the node is down.

use crate::entity::{Backup, GroupKey};
use crate::{ByteSize, DeploymentName, Fault, Millis, NodeId, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Stands for the local backups where a command takes a target. No target can have this name.
pub const LOCAL_TARGET: &str = "@local";

/// The longest pause of a local backup.
pub const LOCAL_MAX_PAUSE: Millis = Millis(500);

/// The age at which a local backup is removed. A week of nights fits in it.
pub const LOCAL_KEPT: Millis = Millis::secs(7 * 86_400 + 12 * 3_600);

/// Tells apart the deployments that have had one name. It lasts as long as their data, and so outlasts
/// a deletion that keeps the volumes. Those from before feature level 10 have 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Incarnation(pub u64);

impl Incarnation {
    pub fn is_default(&self) -> bool {
        *self == Incarnation::default()
    }
}

/// Names the repository in which a node keeps the local backups of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RepositoryKey {
    pub deployment: DeploymentName,
    pub incarnation: Incarnation,
    pub node: NodeId,
}

/// A node's record of one repository. Its times are those of the node's reports, and do not follow a
/// clock that is set back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRepository {
    pub key: RepositoryKey,
    /// Oldest first. It is empty if every attempt has failed or has left all data out.
    pub backups: Vec<LocalBackup>,
    /// The bytes that it takes on the disk.
    pub size: u64,
    /// The start of the last attempt.
    pub attempted_at: WallMs,
    /// The data that this attempt has left out for a reason which only the node knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<Omission>,
    /// Its node must remove it. Only the state sets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_erased: bool,
}

/// A node's data of one deployment at one instant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalBackup {
    /// It has the form of a project's backup, with a member for each service. Unchanged files get no
    /// new snapshot, so several local backups may have one id, each with its own time.
    pub backup: Backup,
    /// The [`crate::new_code::NewCode::request`] for which it was taken, unless it is a nightly one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<u64>,
}

/// A user's request for a local backup now. The first attempt that begins at or after `at` answers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalBackupRequest {
    /// It is no operation, but a client follows it like one, by this number.
    pub id: u64,
    /// The group that the user has named. Its node backs up all its data of the deployment.
    pub group: GroupKey,
    pub node: NodeId,
    pub at: WallMs,
}

/// Data that a local backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omission {
    /// The services that share the data.
    pub services: Vec<ServiceName>,
    pub reason: OmissionReason,
}

/// The cause of an [`Omission`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OmissionReason {
    TurnedOff,
    Global,
    /// Its volumes may be lost by the manifest's own words: `recreate`, or the anonymous volumes of
    /// several replicas that are no database.
    Disposable,
    PerReplica,
    External,
    OutsideProject,
    /// This path is the project's directory, or seems to have its source code. A restore must never
    /// replace that. The other data of its services is not concerned.
    SourceCode(String),
    Hooks,
    /// Its `capture` has this name, and allows no plain pause.
    Capture(String),
    /// This volume or host directory is on network storage, or has another driver than `local`.
    RemoteStorage(String),
    /// A container has written to this uploaded path of the project.
    WrittenUpload(String),
    /// This host path is mounted as a writable file, and may be a database.
    SingleFile(String),
    /// Like `SingleFile`, but it has the name of a configuration or a script.
    ConfigFile(String),
    /// The reasons from here on are those that only the node knows.
    OverBudget {
        size: u64,
        budget: u64,
    },
    DiskFull,
    PauseTooLong,
    /// The repository lacks this many of its bytes, and a deploy cannot wait for those.
    TooMuchNew {
        size: u64,
    },
    Failed(Fault),
}

impl OmissionReason {
    /// Returns true if `rollback --restore-data` may leave such data as it is. It is none of the site's
    /// lasting data, or the user has said that it needs no backup.
    pub fn is_harmless(&self) -> bool {
        use OmissionReason::{ConfigFile, Disposable, Global, SourceCode, TurnedOff};
        matches!(self, TurnedOff | Global | Disposable | SourceCode(_) | ConfigFile(_))
    }

    /// Returns true if it says nothing about the other data of its services.
    pub fn is_of_one_mount(&self) -> bool {
        use OmissionReason::{ConfigFile, RemoteStorage, SingleFile, SourceCode, WrittenUpload};
        matches!(
            self,
            SourceCode(_) | RemoteStorage(_) | WrittenUpload(_) | SingleFile(_) | ConfigFile(_)
        )
    }
}

/// Formats as a clause that follows "because".
impl fmt::Display for OmissionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OmissionReason::TurnedOff => f.write_str("it has `backup: false`"),
            OmissionReason::Global => f.write_str("it runs on every node"),
            OmissionReason::Disposable => f.write_str("its volumes are not meant to last"),
            OmissionReason::PerReplica => f.write_str("each replica has data of its own"),
            OmissionReason::External => f.write_str("it has an external volume"),
            OmissionReason::OutsideProject => {
                f.write_str("it writes to a host directory outside the project")
            }
            OmissionReason::SourceCode(path) => write!(
                f,
                "{path} counts as source code, which no restore may replace (only that directory is \
                 left out)"
            ),
            OmissionReason::Hooks => f.write_str("its backups need hooks"),
            OmissionReason::Capture(name) => write!(f, "it has `capture: {name}`"),
            OmissionReason::RemoteStorage(name) => {
                write!(f, "{name} is not on its host's disks (only that mount is left out)")
            }
            OmissionReason::WrittenUpload(path) => write!(
                f,
                "{path} is an upload that a container has changed (only that mount is left out)"
            ),
            OmissionReason::SingleFile(path) => {
                write!(f, "{path} is mounted as a single file (only that mount is left out)")
            }
            OmissionReason::ConfigFile(path) => {
                write!(f, "{path} counts as configuration (only that file is left out)")
            }
            OmissionReason::OverBudget { size, budget } => write!(
                f,
                "its {} do not fit into the {} that its host has for local backups",
                ByteSize(*size),
                ByteSize(*budget)
            ),
            OmissionReason::DiskFull => f.write_str("it would fill its host's disk past 70 %"),
            OmissionReason::PauseTooLong => {
                write!(f, "it would have to be paused for more than {LOCAL_MAX_PAUSE}")
            }
            OmissionReason::TooMuchNew { size } => write!(
                f,
                "{} of it have no backup yet, which is too much to store during a deploy",
                ByteSize(*size)
            ),
            OmissionReason::Failed(fault) => write!(f, "its backup has failed: {}", fault.message),
        }
    }
}
