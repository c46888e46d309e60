//! The record of a revision that brings new code, and of the backups before that first runs (ADR 0135).

use crate::local_backup::Omission;
use crate::{ErrorCode, Fault, Millis, NodeId, Revision, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The longest time for which new code that has its image waits for the backups.
pub const BACKUP_WAIT_MAX: Millis = Millis::secs(30);

/// The part of a revision's record that says how to take its data back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCode {
    /// Names the request for the backups. Unlike the number of a revision, it is never used again.
    pub request: u64,
    /// The revision whose code the data fits. The backups describe the data by its spec.
    pub previous: Revision,
    /// The services that have a new image, and the jobs that run.
    pub services: BTreeSet<ServiceName>,
    /// The services of `previous` whose data these can reach.
    pub reached: BTreeSet<ServiceName>,
    /// Has each node with such data that a local backup can have.
    pub backups: BTreeMap<NodeId, DeployBackup>,
    /// The reached data that the manifest keeps out of local backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<Omission>,
    /// A node has created a container for one of `services`.
    pub has_run: bool,
    /// The time from which a replica or run has waited for nothing but the backups. It is stored so
    /// that a new leader does not begin the wait again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited_since: Option<WallMs>,
}

impl NewCode {
    /// Returns true while no container of [`NewCode::services`] may be created.
    pub fn awaits_backups(&self) -> bool {
        self.backups.values().any(|backup| *backup == DeployBackup::Pending)
    }

    /// Returns true if no node was asked for a backup, because of `--no-backup` or for lack of data.
    pub fn is_skipped(&self) -> bool {
        self.backups.values().all(|backup| *backup == DeployBackup::Missing(NoBackup::Skipped))
    }

    /// Builds the reason why a replica or run waits.
    pub fn waiting_reason() -> Fault {
        let message = "waits until the data is backed up, before new code runs on it";
        Fault::new(ErrorCode::VolumeWaiting, message).awaiting_deploy_backup()
    }
}

/// One node's backup before new code. It leaves `Pending` once, and new code runs only afterwards. So a
/// stored one never has a write of that code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeployBackup {
    Pending,
    /// The node's repository has it under the request, until it expires.
    Stored {
        id: String,
        time: WallMs,
        /// The data that the node has left out.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        omissions: Vec<Omission>,
    },
    Missing(NoBackup),
}

/// The reason why new code has no backup before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoBackup {
    Skipped,
    TooSlow,
    NodeLost,
    /// A later revision has come first.
    Superseded,
    /// A deletion, a rescue of the cluster or a switch to other data has come first.
    Interrupted,
    /// A container that an earlier revision had released has started meanwhile.
    CodeHasRun,
    /// The node was storing more of the data than a deploy can wait for, and has gone on with that.
    LengthyBackup,
    /// The node has left all data out.
    Omitted(Vec<Omission>),
    Failed(Fault),
}

/// Formats as a clause that follows "because".
impl fmt::Display for NoBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoBackup::Skipped => f.write_str("the apply had `--no-backup`"),
            NoBackup::TooSlow => write!(f, "it was not stored within {BACKUP_WAIT_MAX}"),
            NoBackup::NodeLost => f.write_str("its host was down"),
            NoBackup::Superseded => f.write_str("a later revision came first"),
            NoBackup::Interrupted => f.write_str("other work on the data came first"),
            NoBackup::CodeHasRun => f.write_str("the new code had started already"),
            NoBackup::LengthyBackup => {
                f.write_str("a long backup of the same data was still under way")
            }
            NoBackup::Omitted(omissions) => match omissions.first() {
                Some(omission) => omission.reason.fmt(f),
                None => f.write_str("its host had no data yet"),
            },
            NoBackup::Failed(fault) => write!(f, "it has failed: {}", fault.message),
        }
    }
}
