//! Chooses the backups to forget, by the rules of `restic forget` and the protections beyond them.
//!
//! rustic's rules count days in the zone of each snapshot, and split the week around New Year.

use super::{Catalog, Notes};
use crate::entity::{Backup, Contents};
use crate::spec::Retention;
use crate::{ErrorCode, Fault, Millis, ServiceName, WallMs};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use std::collections::{BTreeMap, BTreeSet};

/// The time for which a requested backup stays, and counts for no rule.
pub const REQUESTED_KEPT: Millis = Millis::secs(7 * 86_400);

/// The rules of `keep`, and the zone of their days.
#[derive(Clone, Debug)]
pub struct Policy {
    keep: Retention,
    zone: TimeZone,
    unsaved_members: Vec<ServiceName>,
}

/// A backup, and the reasons for which it stays. Without one it is forgotten.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict<'a> {
    pub backup: &'a Backup,
    /// Rules of `keep` and `last-dump`; or one of `requested`, `foreign`, `frequent` and `future`.
    pub reasons: BTreeSet<&'static str>,
}

/// Names the hour, day, week, month or year of a time.
type Period = fn(DateTime) -> [i16; 3];

impl Policy {
    /// # Errors
    /// If the zone is unknown.
    pub fn new(keep: Retention, zone: &str) -> Result<Policy, Fault> {
        let zone = TimeZoneDatabase::bundled().get(zone).map_err(|_| {
            Fault::new(ErrorCode::ValidationFailed, format!("the time zone {zone:?} is unknown"))
        })?;
        Ok(Policy { keep, zone, unsaved_members: Vec::new() })
    }

    /// Also keeps the newest sound dump of each member of a project that has no data in the new
    /// backup. With `files: false`, a stopped member would otherwise lose all its backups.
    #[must_use]
    pub fn keeping_dumps_of(self, unsaved_members: Vec<ServiceName>) -> Policy {
        Policy { unsaved_members, ..self }
    }

    /// Returns a verdict for each backup, after one that was made at `now`.
    pub fn judge<'a>(&self, catalog: &'a Catalog, now: WallMs) -> Vec<Verdict<'a>> {
        let mut reasons = BTreeMap::<&str, BTreeSet<&'static str>>::new();
        let mut counted = Vec::new();
        for backup in &catalog.backups {
            match protection(backup, catalog.notes_of(backup), now) {
                Some(reason) => drop(reasons.insert(&backup.id, [reason].into())),
                None => counted.push(backup),
            }
        }
        // A damaged backup ages like any other, but takes the place of no sound one.
        let mut sound = counted.clone();
        sound.retain(|backup| !catalog.notes_of(backup).is_damaged);
        for (backup, rule) in self.kept(&counted).into_iter().chain(self.kept(&sound)) {
            reasons.entry(&backup.id).or_default().insert(rule);
        }
        for member in &self.unsaved_members {
            if let Some(backup) = last_dump(catalog, member, now) {
                reasons.entry(&backup.id).or_default().insert("last-dump");
            }
        }
        let verdict = |backup: &'a Backup| Verdict {
            backup,
            reasons: reasons.remove(backup.id.as_str()).unwrap_or_default(),
        };
        catalog.backups.iter().map(verdict).collect()
    }

    /// Returns the verdicts that a scheduled backup at `next` will pass on the present ones.
    pub fn forecast<'a>(&self, catalog: &'a Catalog, next: WallMs) -> Vec<Verdict<'a>> {
        let coming = Backup {
            id: String::new(),
            time: next,
            size: 0,
            added: 0,
            paused: None,
            is_verified: true,
            contents: Contents::default(),
        };
        let mut then = catalog.clone();
        then.insert(coming, Notes::default());
        let verdicts = self.judge(&then, next).into_iter();
        let present = verdicts.filter(|verdict| !verdict.backup.id.is_empty());
        let pairs = catalog.backups.iter().zip(present);
        pairs.map(|(backup, verdict)| Verdict { backup, reasons: verdict.reasons }).collect()
    }

    /// Returns each rule with each of `backups` that it keeps. The newest always stays.
    fn kept<'a>(&self, backups: &[&'a Backup]) -> Vec<(&'a Backup, &'static str)> {
        let keep = &self.keep;
        let rules: [(&str, u32, Period); 5] = [
            ("hourly", keep.hourly, |at| [at.year(), at.date().day_of_year(), at.hour().into()]),
            ("daily", keep.daily, |at| [at.year(), at.date().day_of_year(), 0]),
            ("weekly", keep.weekly, |at| {
                let date = at.date().iso_week_date();
                [date.year(), date.week().into(), 0]
            }),
            ("monthly", keep.monthly, |at| [at.year(), at.month().into(), 0]),
            ("yearly", keep.yearly, |at| [at.year(), 0, 0]),
        ];
        let newest_first = || backups.iter().rev().copied();
        let last = newest_first().take(keep.last.max(1) as usize);
        let mut kept = Vec::from_iter(last.map(|backup| (backup, "last")));
        for (rule, count, period) in rules {
            let mut newest = Vec::from_iter(newest_first());
            newest.dedup_by_key(|backup| period(self.local(backup.time)));
            kept.extend(newest.into_iter().take(count as usize).map(|backup| (backup, rule)));
        }
        kept
    }

    fn local(&self, time: WallMs) -> DateTime {
        let time = Timestamp::from_millisecond(time.0.cast_signed());
        self.zone.to_datetime(time.unwrap_or(Timestamp::MAX))
    }
}

/// Returns the reason for which a backup stays whatever the rules say, and counts for none.
fn protection(backup: &Backup, notes: Notes, now: WallMs) -> Option<&'static str> {
    let is_requested = notes.history.is_some_and(|history| history.is_requested);
    if notes.is_foreign {
        Some("foreign")
    } else if notes.is_frequent {
        // They are thinned by rules of their own.
        Some("frequent")
    } else if backup.time > now {
        // A clock was wrong, then or now.
        Some("future")
    } else if is_requested && now.0 - backup.time.0 < REQUESTED_KEPT.0 {
        Some("requested")
    } else {
        None
    }
}

fn last_dump<'a>(catalog: &'a Catalog, member: &ServiceName, now: WallMs) -> Option<&'a Backup> {
    catalog.backups.iter().rfind(|backup| {
        backup.time <= now
            && backup.contents.dump_of(member).is_some()
            && !catalog.notes_of(backup).is_damaged
    })
}
