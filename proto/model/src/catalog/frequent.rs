//! Thins the backups of `backup.every`, which `keep` ignores.
//!
//! A backup ages only from the moment at which a later one replaces it. No snapshot is written while
//! nothing changes, so after a quiet week the last one is the data of a minute ago. If its own time
//! counted, the first backup after a mistake would forget the only one from before it.

use super::Catalog;
use crate::entity::Backup;
use crate::{Millis, WallMs};
use std::collections::BTreeSet;

/// The time for which each frequent backup stays.
pub const ALL_FREQUENT_KEPT: Millis = Millis::secs(2 * 3_600);

/// The time for which the last one of each hour stays.
pub const HOURLY_FREQUENT_KEPT: Millis = Millis::secs(7 * 86_400);

const HOUR_MS: u64 = 3_600_000;

impl Catalog {
    pub fn is_frequent(&self, backup: &Backup) -> bool {
        self.notes_of(backup).is_frequent
    }

    /// Returns the frequent backups to forget.
    pub fn expired_frequent(&self, now: WallMs) -> Vec<&Backup> {
        // One from a clock that was ahead replaces nothing, and stays until its time has come.
        let mut past = Vec::from_iter(self.usable().filter(|backup| backup.time <= now));
        past.retain(|backup| self.is_frequent(backup) || !backup.contents.parts.is_empty());
        // A damaged backup ages like any other, but takes the place of no sound one.
        let mut sound = past.clone();
        sound.retain(|backup| !self.notes_of(backup).is_damaged);
        let mut kept = &kept(&past, now) | &kept(&sound, now);
        // A replay needs a backup before its time and one after it.
        for (_, backups) in self.covering_histories() {
            let ends = backups.first().into_iter().chain(backups.last());
            let recent = ends.filter(|backup| backup.time.after(HOURLY_FREQUENT_KEPT) > now);
            kept.extend(recent.map(|backup| backup.id.as_str()));
        }
        past.retain(|backup| self.is_frequent(backup) && !kept.contains(backup.id.as_str()));
        past
    }

    /// Like [`Catalog::expired_frequent`], once `every` has been removed. No successor of the last one
    /// comes then, and `keep` may give up each scheduled backup that has replaced it.
    pub fn expired_without_every(&self, now: WallMs) -> Vec<&Backup> {
        let is_old = |backup: &&Backup| backup.time.after(HOURLY_FREQUENT_KEPT) <= now;
        let mut expired = self.expired_frequent(now);
        expired.retain(|backup| !is_old(backup));
        expired
            .extend(self.backups.iter().filter(is_old).filter(|backup| self.is_frequent(backup)));
        expired
    }

    /// Returns the time of the oldest sound backup with files that outlasts a thinning at `now`.
    pub fn oldest_lasting(&self, now: WallMs) -> Option<WallMs> {
        let expired = self.expired_frequent(now);
        let is_restorable = |backup: &&Backup| {
            !backup.contents.parts.is_empty()
                && !self.notes_of(backup).is_damaged
                && !expired.contains(backup)
        };
        self.usable().find(is_restorable).map(|backup| backup.time)
    }
}

/// Returns the ids that the two rules keep of `backups`, which are ordered by their times.
fn kept<'a>(backups: &[&'a Backup], now: WallMs) -> BTreeSet<&'a str> {
    let hours = backups.chunk_by(|one, next| one.time.0 / HOUR_MS == next.time.0 / HOUR_MS);
    let hourly = Vec::from_iter(hours.filter_map(|hour| hour.last().copied()));
    let recent = replaced_within(backups, ALL_FREQUENT_KEPT, now);
    let of_week = replaced_within(&hourly, HOURLY_FREQUENT_KEPT, now);
    recent.iter().chain(of_week).map(|backup| backup.id.as_str()).collect()
}

/// Returns the backups of the last `window`, and the one that was the newest at its start.
fn replaced_within<'a, 'b>(
    backups: &'b [&'a Backup],
    window: Millis,
    now: WallMs,
) -> &'b [&'a Backup] {
    let n_before = backups.partition_point(|backup| backup.time.after(window) <= now);
    &backups[n_before.saturating_sub(1)..]
}
