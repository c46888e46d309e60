//! The records of an undo: a rollback that also takes the data back (ADR 0135).

use crate::entity::{CopyKey, GroupKey, Part};
use crate::{NodeId, Revision, ServiceName};
use serde::{Deserialize, Serialize};

/// The data that an undo brings back, as its user has seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoChoice {
    /// The newest revision that has run new code or replaced data. A later one may have reached
    /// further data, and so fails the undo.
    pub newest_change: Revision,
    pub sources: Vec<(GroupKey, UndoSource)>,
}

/// The origin of the data that one group gets back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoSource {
    /// The id of a local backup.
    Backup(String),
    /// The copies that an earlier undo has retired.
    Copies(Vec<CopyKey>),
}

/// A volume or host directory whose data an undo has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedPart {
    pub part: Part,
    /// As in [`CopyKey::name`].
    pub name: String,
    /// `None` if the undone revision had no such data.
    pub retired: Option<RetiredCopy>,
}

/// One retirement of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredCopy {
    pub key: CopyKey,
    /// A promotion raises it, so a copy that is retired again does not pass for this one.
    pub epoch: u64,
}

/// A container whose slot was removed while its node could not report. It may still run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AbandonedContainer {
    pub node: NodeId,
    pub service: ServiceName,
    pub revision: Revision,
}
