//! Deployments that were deleted with their volumes, and can still be recovered (ADR 0136).
//!
//! Their nodes rename the files of each volume into a volume of another name, and rename them back
//! for a recovery. No other record names those volumes, so a later deployment inherits nothing.

use crate::entity::{ImagePin, Object, RetiredService, Volume};
use crate::local_backup::{Incarnation, LOCAL_TARGET};
use crate::{DeploymentName, Fault, Millis, NodeId, ServiceName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The longest time for which a deployment stays retired.
pub const RETIRED_KEPT_MAX: Millis = Millis::secs(7 * 86_400);

/// The shortest such time, so that the deletion of a fresh deployment can be taken back too.
pub const RETIRED_KEPT_MIN: Millis = Millis::secs(3_600);

/// Starts the engine's name of each volume that is set aside. No default name starts like this, so no
/// `deploy:<name>` token can mount one.
pub const SET_ASIDE_PREFIX: &str = "retired-";

/// Names one deletion of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RetiredKey {
    pub deployment: DeploymentName,
    pub incarnation: Incarnation,
}

impl RetiredKey {
    /// Returns the short id by which users tell the deletions of one name apart.
    pub fn id(&self) -> String {
        let text = format!("{}.{}", self.deployment, self.incarnation.0);
        blake3::hash(text.as_bytes()).to_hex()[..8].to_owned()
    }

    /// Returns the value of `--restore-from` that selects it.
    pub fn source(&self) -> String {
        format!("{LOCAL_TARGET}:{}", self.id())
    }

    /// Returns the engine's name of the volume into which the files of `volume` are set aside.
    pub fn location_of(&self, volume: &str) -> String {
        format!("{SET_ASIDE_PREFIX}{}.{volume}", self.id())
    }
}

/// Returns true for `@local` and `@local:<id>`.
pub fn is_local_source(source: &str) -> bool {
    source.split(':').next() == Some(LOCAL_TARGET)
}

/// All that is left of a deployment after its deletion with volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredDeployment {
    pub key: RetiredKey,
    pub phase: RetiredPhase,
    pub retired_at: WallMs,
    /// The end of its phase.
    pub expires_at: WallMs,
    /// The anonymous ones are listed once their node has set them aside.
    pub volumes: Vec<RetiredVolume>,
    /// The names of the volumes that it has lost.
    pub missing: BTreeSet<String>,
    /// Its secrets and configs.
    pub objects: Vec<Object>,
    /// The nodes of the anonymous volumes, as after a deletion without volumes.
    pub services: BTreeMap<ServiceName, RetiredService>,
    /// The images that have written the data of its known databases.
    pub database_images: BTreeMap<ServiceName, ImagePin>,
    /// It has written to a host path or an external volume.
    pub has_outside_data: bool,
    /// The work that nodes have yet to report.
    pub pending: BTreeMap<NodeId, PendingTask>,
}

impl RetiredDeployment {
    /// Returns a record that holds nothing.
    pub fn new(key: RetiredKey, retired_at: WallMs, expires_at: WallMs) -> RetiredDeployment {
        RetiredDeployment {
            key,
            phase: RetiredPhase::Kept,
            retired_at,
            expires_at,
            volumes: Vec::new(),
            missing: BTreeSet::new(),
            objects: Vec::new(),
            services: BTreeMap::new(),
            database_images: BTreeMap::new(),
            has_outside_data: false,
            pending: BTreeMap::new(),
        }
    }

    pub fn is_kept(&self) -> bool {
        self.phase == RetiredPhase::Kept
    }

    pub fn task_of(&self, node: &NodeId) -> Option<RetiredTask> {
        self.pending.get(node).map(|pending| pending.task)
    }

    /// Returns the nodes that have its volumes, or work on them.
    pub fn nodes(&self) -> BTreeSet<&NodeId> {
        self.volumes.iter().map(|volume| &volume.node).chain(self.pending.keys()).collect()
    }

    /// Returns the time at which it is erased, or at which the record of an erased one is dropped.
    pub fn due_at(&self) -> Option<WallMs> {
        match self.phase {
            RetiredPhase::Kept => Some(self.expires_at),
            RetiredPhase::Erased if self.pending.is_empty() => Some(self.expires_at),
            RetiredPhase::Erased | RetiredPhase::Recovered => None,
        }
    }
}

/// The phase of a [`RetiredDeployment`].
///
/// | from | by | to |
/// |---|---|---|
/// | `Kept` | an apply that recovers it | `Recovered` |
/// | `Kept` | its expiry, or a purge | `Erased` |
/// | `Recovered` | the last report | no record |
/// | `Recovered` | the next deletion with volumes, or a purge | `Kept`, or `Erased` |
/// | `Erased` | its expiry, after the last report | no record |
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetiredPhase {
    Kept,
    /// The deployment exists again, and its nodes rename the files back.
    Recovered,
    /// The record stays, so that a local repository which is reported later is erased too.
    Erased,
}

/// A volume of a [`RetiredDeployment`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredVolume {
    /// Its plain name, under which it returns.
    pub name: String,
    pub node: NodeId,
    /// The engine's name of its primary at the deletion.
    pub source: String,
    /// The record that a recovery stores again. An anonymous volume has none.
    pub record: Option<Volume>,
    /// Its node has yet to remove it.
    pub is_erasing: bool,
}

/// The work of one node on all its volumes of a [`RetiredDeployment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetiredTask {
    SetAside,
    Return,
    Erase,
    /// Like `Erase`, for files that may have their plain names. The anonymous volumes go under both names.
    EraseUnmoved,
}

impl RetiredTask {
    /// Returns true if the plain names are not free for containers until it is done.
    pub fn uses_plain_names(self) -> bool {
        self != RetiredTask::Erase
    }
}

/// A [`RetiredTask`] that its node has not reported as done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingTask {
    pub task: RetiredTask,
    /// Set once several attempts have failed. The node keeps trying.
    pub fault: Option<Fault>,
}

impl From<RetiredTask> for PendingTask {
    fn from(task: RetiredTask) -> PendingTask {
        PendingTask { task, fault: None }
    }
}

/// A node's report about its volumes of a [`RetiredDeployment`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetiredReport {
    /// `volumes` has the plain names of those that are set aside now.
    Done {
        task: RetiredTask,
        volumes: BTreeSet<String>,
    },
    Hindered {
        task: RetiredTask,
        fault: Fault,
    },
    /// The node no longer has these. `is_for_space` is true if its disk was too full to keep them.
    Gone {
        volumes: BTreeSet<String>,
        is_for_space: bool,
    },
}

/// The retired deployment that an apply recovers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredChoice {
    pub incarnation: Incarnation,
    /// The volumes that it has lost may start empty.
    pub accepts_loss: bool,
}

/// A volume that is set aside, as its own label describes it. So its node can erase it without a
/// leader, and after the state has lost its record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideVolume {
    pub key: RetiredKey,
    /// As in [`RetiredVolume::name`].
    pub name: String,
    /// It counts only without a record.
    pub expires_at: WallMs,
}

impl SetAsideVolume {
    pub fn location(&self) -> String {
        self.key.location_of(&self.name)
    }
}
