//! [`Catalog`]: the backups of one repository, and all that the repository itself says about them.
//!
//! The agent decides by it what to forget, and the API what to restore and to announce. None of it
//! is in the replicated state, so it outlasts a deployment and a cluster.

mod extraction;
mod frequent;
#[cfg(test)]
mod frequent_tests;
mod histories;
mod members;
mod retention;
#[cfg(test)]
mod tests;

pub use extraction::{Extraction, SavedMount};
pub use frequent::{ALL_FREQUENT_KEPT, HOURLY_FREQUENT_KEPT};
pub use histories::WalHistory;
pub use members::{ExportForm, Member, Members, Selection};
pub use retention::{Policy, REQUESTED_KEPT, Verdict};

use crate::entity::{Backup, GroupKey};
use crate::{Fault, Millis, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The catalog of each group that was asked for, or the reason why it was not read.
pub type Catalogs = BTreeMap<GroupKey, Result<Catalog, Fault>>;

/// The difference between two clocks up to which neither counts as wrong.
const CLOCK_TOLERANCE: Millis = Millis::secs(300);

/// The backups of a data group in a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// Ordered by their times.
    pub backups: Vec<Backup>,
    /// By the id of the backup.
    pub notes: BTreeMap<String, Notes>,
    /// The ids of the snapshots whose own file is damaged.
    pub unreadable: Vec<String>,
    /// The number of other files in use that are known to be lost or damaged.
    pub damaged_files: usize,
    /// By the sequence number of the full backup.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub histories: BTreeMap<u64, WalHistory>,
}

/// The facts about a backup that only its repository has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    /// `None` for a backup of version 0.6.0, and for a foreign one.
    pub history: Option<History>,
    /// Another program has made or rewritten the snapshot. Its contents are inferred from its tree,
    /// and it is never forgotten.
    pub is_foreign: bool,
    /// It needs a file of the repository that is lost or damaged.
    pub is_damaged: bool,
    /// `backup.every` has made it.
    pub is_frequent: bool,
    /// The clock of the host that has made it, minus cluster time. It is 0 if they agreed within a
    /// second, and if the snapshot does not say.
    #[serde(default)]
    pub clock_offset_ms: i64,
}

/// The place of a backup among those before it, as stored in its snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Greater than that of each earlier backup, whatever the clocks have said.
    pub sequence: u64,
    /// A user has asked for it.
    pub is_requested: bool,
    /// The size before this backup or an earlier one shrank, unless a user had accepted that.
    pub shrank_from: Option<u64>,
}

impl Catalog {
    /// Returns a catalog without notes. `backups` must be ordered by their times.
    pub fn of(backups: Vec<Backup>) -> Catalog {
        Catalog { backups, ..Catalog::default() }
    }

    /// Adds a backup at the place of its time.
    pub fn insert(&mut self, backup: Backup, notes: Notes) {
        let place = self.backups.partition_point(|other| other.time <= backup.time);
        self.notes.insert(backup.id.clone(), notes);
        self.backups.insert(place, backup);
    }

    pub fn notes_of(&self, backup: &Backup) -> Notes {
        self.notes.get(&backup.id).copied().unwrap_or_default()
    }

    /// Returns the time of a backup by the clock of its host, which is the one that its services read.
    /// [`Backup::time`] is in cluster time.
    pub fn host_time(&self, backup: &Backup) -> WallMs {
        WallMs(backup.time.0.saturating_add_signed(self.notes_of(backup).clock_offset_ms))
    }

    /// Returns the time after which a backup has no write, whichever of the two clocks a user has read.
    pub fn latest_time(&self, backup: &Backup) -> WallMs {
        backup.time.max(self.host_time(backup))
    }

    /// Returns the backups without the snapshots that other programs have made of other files.
    pub fn usable(&self) -> impl DoubleEndedIterator<Item = &Backup> + Clone {
        self.backups.iter().filter(|backup| {
            let is_empty = backup.contents.parts.is_empty() && backup.contents.dumps().is_empty();
            !(is_empty && self.notes_of(backup).is_foreign)
        })
    }

    pub fn damaged(&self) -> impl Iterator<Item = &Backup> {
        self.backups.iter().filter(|backup| self.notes_of(backup).is_damaged)
    }

    /// Describes the known damage in a sentence, or returns `None` if there is none.
    pub fn damage(&self) -> Option<String> {
        let mut findings = Vec::new();
        if self.damaged_files > 0 {
            let count = self.damaged_files;
            findings
                .push(format!("the target has lost or damaged {count} of the repository's files"));
        }
        let damaged = enumerate(self.damaged().map(|backup| (backup.id.as_str(), backup.time)));
        if !damaged.is_empty() {
            findings.push(format!("these backups lack data: {damaged}"));
        }
        if let Some(first) = self.unreadable.first() {
            let count = self.unreadable.len();
            findings.push(format!(
                "{count} of the snapshots cannot be read, such as snapshots/{first}"
            ));
        }
        (!findings.is_empty()).then(|| findings.join("; "))
    }

    /// Returns the wanted backup that was made last. One without a sequence number is judged by its
    /// time, and if that is yet to come, it is chosen only for lack of another.
    pub fn latest(&self, now: WallMs, is_wanted: impl Fn(&Backup) -> bool) -> Option<&Backup> {
        let wanted = Vec::from_iter(self.usable().filter(|backup| is_wanted(backup)));
        let (numbered, unnumbered): (Vec<&Backup>, Vec<&Backup>) =
            wanted.iter().partition(|backup| self.sequence_of(backup).is_some());
        let by_sequence = numbered.into_iter().max_by_key(|backup| self.sequence_of(backup));
        let horizon = WallMs(now.0.saturating_add(CLOCK_TOLERANCE.0));
        let by_time = unnumbered.into_iter().rfind(|backup| backup.time <= horizon);
        let later = by_time.into_iter().chain(by_sequence).max_by_key(|backup| backup.time);
        later.or(wanted.last().copied())
    }

    /// Like [`Catalog::latest`], among the scheduled and requested backups. Only their sizes are
    /// compared, because data that is deleted bit by bit never halves within a minute.
    pub fn latest_scheduled(&self, now: WallMs) -> Option<&Backup> {
        self.latest(now, |backup| !self.is_frequent(backup))
    }

    /// Returns the size from which the backups up to `backup` have shrunk, unless that is accepted.
    /// `accepted` is the id of a backup up to which no size is in doubt.
    pub fn shrank_from(&self, backup: &Backup, accepted: Option<&str>) -> Option<u64> {
        let mut earlier = self.usable().rev().skip_while(|other| other.id != backup.id).skip(1);
        let mut current = backup;
        // The size of a frequent backup is not judged, so it has the verdict of the scheduled one before.
        if self.is_frequent(backup) {
            current = earlier.find(|other| !self.is_frequent(other))?;
        }
        let mut found = None;
        while accepted != Some(current.id.as_str()) {
            if let Some(history) = self.notes_of(current).history {
                return found.max(history.shrank_from);
            }
            // Nothing is forgotten after a shrunken backup, so its predecessor is still there.
            let Some(before) = earlier.find(|other| !self.is_frequent(other)) else { break };
            found = found.max(shrinkage(before.size, current.size));
            current = before;
        }
        found
    }

    /// Returns the history of a new backup of `size` bytes.
    pub fn next_history(&self, size: u64, now: WallMs, accepted: Option<&str>) -> History {
        let shrank_from = self.latest_scheduled(now).and_then(|before| {
            shrinkage(before.size, size).max(self.shrank_from(before, accepted))
        });
        History { sequence: self.next_sequence(), is_requested: false, shrank_from }
    }

    pub fn next_sequence(&self) -> u64 {
        let last = self.backups.iter().filter_map(|backup| self.sequence_of(backup)).max();
        last.unwrap_or(0).saturating_add(1)
    }

    fn sequence_of(&self, backup: &Backup) -> Option<u64> {
        self.notes_of(backup).history.map(|history| history.sequence)
    }
}

/// Returns `before` if `after` is less than half of it.
pub fn shrinkage(before: u64, after: u64) -> Option<u64> {
    (after.saturating_mul(2) < before).then_some(before)
}

/// Names backups in a sentence, such as `4f9c01ab of 2026-01-31T12:00:00Z and 3 more`.
pub fn enumerate<'a>(backups: impl IntoIterator<Item = (&'a str, WallMs)>) -> String {
    const NAMED_MAX: usize = 8;
    let mut backups = backups.into_iter();
    let named = backups.by_ref().take(NAMED_MAX).map(|(id, time)| format!("{id:.8} of {time}"));
    let named = Vec::from_iter(named).join(", ");
    match backups.count() {
        0 => named,
        rest => format!("{named} and {rest} more"),
    }
}
