//! [`AgeRecord`]: the age of a standby on its node's disk, and the reports that keep the forecast of
//! `auto` true (ADR 0096).
//!
//! | the node finds | report |
//! |---|---|
//! | no refresh since the boot, and a record that was written under the lease | `Booted` |
//! | a refresh, while the state has a boot | `Resumed` |
//! | an age that `auto` does not allow, also before a loss; or the end of that | `Judged` |
//! | files that were fresh at the loss of a group in sync | `FreshFiles` |
//! | files that were not | `OldFiles` |
//!
//! Tested by `tests/volumes/age_record.rs`.

use crate::freshness::{AgeNote, Freshness};
use crate::standby::primary_lost_since;
use crate::tracker::Tracker;
use jaco_kit_core::Mono;
use jaco_model::command::StandbyReport;
use jaco_model::entity::{Lineage, Standby, StandbySync};
use jaco_model::{WallMs, level};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The next daemon takes a standby for older than it is by at most this time.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// The time from the end of a host until the state has its loss. It takes no writes in that time.
const DETECTION: Duration = Duration::from_secs(4);

/// The stored age of one standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgeRecord {
    pub standby: u64,
    /// The monotonic clock begins anew with each boot.
    pub boot_id: String,
    pub age: AgeNote,
    #[serde(default)]
    written_at_ms: u64,
    /// The last entry at which the age was measured, if the primary held its lease then.
    #[serde(default)]
    leased_at: Option<(Lineage, u64)>,
}

/// The view from which a node decides what to store and report about the age of a standby.
#[derive(Clone, Copy, Debug)]
pub struct AgeDuties<'a> {
    pub standby: &'a Standby,
    pub lost_since: Option<WallMs>,
    /// The `max_age` of a standby with `auto` or `sync`.
    pub auto_max_age: Option<Duration>,
    pub lineage: Lineage,
    pub feature_level: u32,
    /// The index of the state, if the primary holds its lease.
    pub leased_at_index: Option<u64>,
    pub boot_id: &'a str,
    pub now: Mono,
}

impl<'a> AgeDuties<'a> {
    pub fn of(state: &State, standby: &'a Standby, boot_id: &'a str, now: Mono) -> AgeDuties<'a> {
        let group = state.group(&standby.group);
        let auto_max_age = match group.as_ref().and_then(|group| group.standby.as_ref()) {
            Some(spec) if spec.fails_over() => Some(spec.max_age.std()),
            Some(_) | None => None,
        };
        let index = state.applied_index;
        let is_leased = group.is_some_and(|group| state.has_held_lease_since(&group, index));
        AgeDuties {
            standby,
            lost_since: primary_lost_since(state, standby),
            auto_max_age,
            lineage: state.lineage(),
            feature_level: state.feature_level(),
            leased_at_index: if is_leased { Some(index) } else { None },
            boot_id,
            now,
        }
    }

    /// Returns the record to write in place of `stored`, and the report to send. Call it each second,
    /// also while the standby is not refreshed: a record must show how long its node has run.
    pub fn next(
        &self,
        tracker: &mut Tracker,
        stored: Option<&AgeRecord>,
    ) -> (Option<AgeRecord>, Option<StandbyReport>) {
        tracker.freshness.observe_primary(self.lost_since, self.now);
        let mut freshness = tracker.freshness;
        let as_of = tracker.as_of.or(stored.map(|stored| stored.age.as_of));
        if let (Some(stored), Some(as_of)) = (stored, as_of)
            && freshness.age(self.now).is_none()
        {
            if stored.boot_id == self.boot_id {
                freshness.recall(&stored.age, as_of);
            }
            if let Some(leased_at_index) = self.index_before_boot(stored) {
                let boot_id = self.boot_id.to_owned();
                if self.standby.boot.as_ref().is_none_or(|boot| boot.boot_id != boot_id) {
                    // The report takes as long as there is no leader, and no leased primary runs then.
                    tracker.freshness.expect_from(self.now);
                    return (None, Some(StandbyReport::Booted { boot_id, leased_at_index }));
                }
                if stored.boot_id != boot_id {
                    return (Some(self.after_boot(stored)), None);
                }
            }
        }
        let age = as_of.and_then(|as_of| freshness.note(as_of));
        (age.and_then(|age| self.due_record(age, stored)), self.due_report(&freshness))
    }

    /// Returns `None` unless the record has an age from before this boot that `auto` may use.
    fn index_before_boot(&self, stored: &AgeRecord) -> Option<u64> {
        let (lineage, index) = stored.leased_at?;
        let precedes_boot = stored.boot_id != self.boot_id || stored.age.precedes_boot();
        if precedes_boot && lineage == self.lineage && self.auto_max_age.is_some() {
            return Some(index);
        }
        None
    }

    fn after_boot(&self, stored: &AgeRecord) -> AgeRecord {
        let age = stored.age.after_boot(Mono(stored.written_at_ms), self.lost_since, self.now);
        AgeRecord { boot_id: self.boot_id.to_owned(), age, written_at_ms: self.now.0, ..*stored }
    }

    fn due_record(&self, age: AgeNote, stored: Option<&AgeRecord>) -> Option<AgeRecord> {
        let leased_at = if age.precedes_boot() {
            stored?.leased_at
        } else {
            self.leased_at_index.map(|index| (self.lineage, index))
        };
        let is_recent = stored.is_some_and(|stored| {
            stored.boot_id == self.boot_id
                && stored.leased_at.is_some() == leased_at.is_some()
                && self.now.since(Mono(stored.written_at_ms)) < WRITE_INTERVAL
        });
        if is_recent {
            return None;
        }
        Some(AgeRecord {
            standby: self.standby.place.as_ref()?.id,
            boot_id: self.boot_id.to_owned(),
            age,
            written_at_ms: self.now.0,
            leased_at,
        })
    }

    fn due_report(&self, freshness: &Freshness) -> Option<StandbyReport> {
        if self.standby.boot.is_some() && freshness.age(self.now).is_some() {
            return Some(StandbyReport::Resumed);
        }
        let age_fault = self
            .auto_max_age
            .and_then(|max_age| freshness.check_age_at_loss(max_age, self.now).err());
        if age_fault == self.standby.age_fault {
            return self.report_on_files(freshness);
        }
        Some(StandbyReport::Judged { age_fault })
    }

    fn report_on_files(&self, freshness: &Freshness) -> Option<StandbyReport> {
        let lost_since = self.lost_since?;
        let record = self.standby.sync.held()?;
        if record.has_fresh_files {
            return None;
        }
        let is_old = freshness.is_stale(StandbySync::MAX_FILES_AGE.std() + DETECTION, self.now)?;
        if !is_old {
            return Some(StandbyReport::FreshFiles { lost_since });
        }
        let is_due = !record.has_old_files && self.feature_level >= level::QUIESCED_STOPS;
        is_due.then_some(StandbyReport::OldFiles { lost_since })
    }
}
