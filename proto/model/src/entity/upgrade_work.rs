//! The upgrade of PostgreSQL's data, and the revision that its switch makes current (ADR 0109).

use super::CopyKey;
use crate::access::Rights;
use crate::command::{ApplyDeployment, Rollback};
use crate::{Identity, Revision, ServiceName};
use jaco_postgres::Major;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The change of major version that an apply needs for one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataUpgrade {
    pub service: ServiceName,
    pub from: Major,
    pub to: Major,
    /// In the containers of the current revision.
    pub old: DataDirectory,
    /// In those of the new one, which mount the same volume or host directory.
    pub new: DataDirectory,
}

/// The place of `PGDATA` in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDirectory {
    /// The target of the mount that has it.
    pub mount: String,
    /// Its path below that. Empty for the mount itself.
    pub below: String,
}

impl DataDirectory {
    pub fn path(&self) -> String {
        self.path_in(&self.mount)
    }

    /// Returns its path in a container that has the mount at `root`.
    pub fn path_in(&self, root: &str) -> String {
        if self.below.is_empty() { root.to_owned() } else { format!("{root}/{}", self.below) }
    }
}

/// The part of a [`DataOperation`](super::DataOperation) that only an upgrade has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeWork {
    pub upgrade: DataUpgrade,
    /// The copy that gets the new data.
    pub copy: CopyKey,
    pub revision: TiedRevision,
}

/// A revision that works only with the data of an operation, and so begins with its switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TiedRevision {
    /// The number that it gets. The operation fails if another revision takes that.
    pub number: Revision,
    /// Dropped at the switch or the failure, because an ended operation outlives its deployment.
    pub pending: Option<Box<PendingRevision>>,
    /// The services that stop for an undo, whether or not they mount data. Empty for an upgrade and
    /// for the way back from one.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub locked_services: BTreeSet<ServiceName>,
}

/// A command that was accepted, with its sender, and that takes effect later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRevision {
    pub command: RevisionCommand,
    pub identity: Identity,
    pub os_user: Option<String>,
    pub rights: Rights,
    /// The services that were stopped at its acceptance. An apply starts these, and none that a later
    /// command has stopped.
    pub stopped: BTreeSet<ServiceName>,
}

/// A command that makes a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevisionCommand {
    Apply(Box<ApplyDeployment>),
    Rollback(Rollback),
}

impl TiedRevision {
    /// Returns the apply that waits for the switch.
    pub fn pending_apply(&self) -> Option<&ApplyDeployment> {
        match &self.pending.as_ref()?.command {
            RevisionCommand::Apply(apply) => Some(apply),
            RevisionCommand::Rollback(_) => None,
        }
    }

    /// Returns the rollback that waits for the switch.
    pub fn pending_rollback(&self) -> Option<&Rollback> {
        match &self.pending.as_ref()?.command {
            RevisionCommand::Apply(_) => None,
            RevisionCommand::Rollback(rollback) => Some(rollback),
        }
    }
}

/// The retired copy that a rollback makes the data of a service again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredData {
    pub service: ServiceName,
    pub copy: CopyKey,
}
