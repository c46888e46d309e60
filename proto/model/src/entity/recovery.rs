//! Rescues and restores, each of which begins a lineage, and the schedule of a node's backups.

use crate::{NodeId, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One history of a cluster. Members of different lineages never exchange raft messages or calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lineage {
    pub epoch: u64,
    /// Random, because two survivors may each begin the same epoch. 0 in the first lineage.
    pub id: u64,
}

impl Lineage {
    /// The lineage that `cluster init` begins.
    pub const FIRST: Lineage = Lineage { epoch: 1, id: 0 };
}

/// The beginning of a lineage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub lineage: Lineage,
    pub kind: RecoveryKind,
    /// The log that the lineage continues.
    pub from: LogOutline,
    /// The raft ids that the other members had. A member with that id has not followed yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub absent: BTreeMap<NodeId, u64>,
}

/// The source of a recovered state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryKind {
    /// The log of a survivor. The members stay, and follow when they return.
    Rescue,
    /// A backup. No earlier node is a member.
    Restore,
}

/// The positions of a log that suffice to find where another log departs from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOutline {
    /// The index up to which the log is known to be committed.
    pub commit: u64,
    /// The number of the last audit event at `commit`.
    pub audited: u64,
    /// The last index of each term, by term. Earlier terms than that of `commit` may be absent.
    pub terms: Vec<(u64, u64)>,
}

impl LogOutline {
    /// Returns term and index of the last entry. The greater pair is the better log (Raft §5.4.1).
    pub fn last(&self) -> (u64, u64) {
        self.terms.last().copied().unwrap_or_default()
    }

    /// Returns an index up to which both logs are certain to be equal. Entries of one term come from
    /// one leader, so two logs that have such entries agree up to the earlier one (Raft §5.3).
    pub fn common_index(&self, other: &LogOutline) -> u64 {
        let shared = self.terms.iter().filter_map(|(term, index)| {
            let (_, theirs) = other.terms.iter().find(|(other_term, _)| other_term == term)?;
            Some(*index.min(theirs))
        });
        shared.fold(self.commit.min(other.commit), u64::max)
    }
}

/// The scheduled backups of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// The value of `backup.schedule`.
    pub cron: String,
    pub succeeded_at: Option<WallMs>,
    /// The reason why the last backup failed, or why none can be taken.
    pub failure: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_logs_agree_up_to_their_commit_or_their_last_shared_term() {
        let log =
            |commit, terms: &[(u64, u64)]| LogOutline { commit, audited: 0, terms: terms.into() };
        for (one, other, expected) in [
            (log(5, &[(2, 9)]), log(20, &[(2, 20)]), 9),
            (log(5, &[(2, 7), (4, 9)]), log(8, &[(2, 8), (3, 12)]), 7),
            (log(5, &[(2, 9)]), log(40, &[(6, 40)]), 5),
        ] {
            assert_eq!([one.common_index(&other), other.common_index(&one)], [expected; 2]);
        }
    }
}
