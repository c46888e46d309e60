//! The keys `standby` and `backup` of the top-level `x-jaco`. None of them is part of a spec hash.

use super::{BackupSpec, StandbySpec};
use crate::ServiceName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Makes the local data of a deployment one data group, the project's group.
///
/// A member has no `standby` of its own. It has a `backup` only if it declares commands or
/// `exclude`, and the other fields of that are the project's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectData {
    pub standby: Option<StandbySpec>,
    /// Has no commands.
    pub backup: Option<BackupSpec>,
    /// The services that stay out: those with `data: separate`, those whose data can have no
    /// standby, and all that share data with one of them.
    pub separate: BTreeSet<ServiceName>,
    /// Those of `separate` that stay out because of a `data: separate`. The data of the others is
    /// named as unprotected. Empty below feature level 9.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kept_out: BTreeSet<ServiceName>,
}
