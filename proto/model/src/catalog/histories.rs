//! [`WalHistory`]: frequent backups of PostgreSQL between which its WAL has no gap (ADR 0108).

use super::Catalog;
use crate::WallMs;
use crate::entity::{Backup, Part, Replay};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A full backup, and those that continue it. A restart, a move or a restore begins another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalHistory {
    /// The part with the data directory.
    pub part: Part,
    pub timeline: u32,
    /// The ids of its backups.
    pub backups: BTreeSet<String>,
}

impl Catalog {
    /// `number` is the sequence number of the history's full backup.
    pub fn add_to_history(&mut self, number: u64, part: &Part, timeline: u32, backup: &Backup) {
        let new = || WalHistory { part: part.clone(), timeline, backups: BTreeSet::new() };
        self.histories.entry(number).or_insert_with(new).backups.insert(backup.id.clone());
    }

    /// Returns each history that covers some time, with its sound backups in the order of their times.
    /// The latest history comes last.
    pub fn covering_histories(&self) -> impl Iterator<Item = (&WalHistory, Vec<&Backup>)> {
        self.histories.values().filter_map(|history| {
            let is_member = |backup: &&Backup| {
                history.backups.contains(&backup.id)
                    && backup.contents.parts.contains(&history.part)
                    && !self.notes_of(backup).is_damaged
            };
            let backups = Vec::from_iter(self.backups.iter().filter(is_member));
            if backups.len() > 1 { Some((history, backups)) } else { None }
        })
    }

    /// Returns the backup from which a replay reaches `until`, if a wanted history covers that time.
    pub fn replay_to(
        &self,
        until: WallMs,
        is_wanted: impl Fn(&WalHistory) -> bool,
    ) -> Option<(&Backup, Replay)> {
        let wanted = self.covering_histories().filter(|(history, _)| is_wanted(history));
        let replays = wanted.filter_map(|(_, backups)| {
            let last = backups.last().filter(|last| until < self.latest_time(last))?;
            let base = backups.iter().rfind(|backup| self.latest_time(backup) <= until)?;
            Some((*base, self.replay_of(last, until)?))
        });
        replays.last()
    }

    /// Returns a replay that takes the WAL of `backup` no further than `until`, if it has such WAL.
    pub fn replay_of(&self, backup: &Backup, until: WallMs) -> Option<Replay> {
        let histories = || self.histories.values();
        histories().find(|history| history.backups.contains(&backup.id))?;
        let last_timeline = histories().map(|history| history.timeline).max()?;
        Some(Replay { wal_of: backup.id.clone(), until, last_timeline })
    }
}
