//! Finds the data that `--at` means, and judges whether a list of backups has it (ADR 0121).
//!
//! A backup is dated in cluster time, but a user may have read the time from a service, and PostgreSQL
//! dates its commits by its host's clock. So files come from a backup that precedes the time by both
//! clocks, and the second of a replay is one of the host's clock. Only a time that is known to be cluster
//! time, such as an age, is converted to that clock.

use super::listing::Listing;
use jaco_endpoints::invalid_field;
use jaco_endpoints::view::Warning;
use jaco_model::catalog::WalHistory;
use jaco_model::entity::{Backup, GroupKey, Replay};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_state::State;

/// The difference up to which a client's clock may be ahead, or a backup counts as being of a time.
const TOLERANCE: Millis = Millis::secs(120);

/// The time that a client allows a due backup, before it asks again.
const BACKUP_LENGTH: Millis = Millis::secs(5);

/// The time whose data a request asks for.
#[derive(Clone, Copy, Debug)]
pub struct At {
    pub time: WallMs,
    /// If false, the time may be one of the clock of the data's host.
    pub is_cluster_time: bool,
}

impl At {
    pub fn of_request(at: Option<u64>, is_cluster_time: bool) -> Option<At> {
        at.map(|at| At { time: WallMs(at), is_cluster_time })
    }
}

/// The data of a list that a request gets.
#[derive(Debug)]
pub struct Selected<'a> {
    listing: &'a Listing,
    pub backup: &'a Backup,
    /// Set if a time was given, and the backup has WAL that might go beyond it or can lead to it.
    pub replay: Option<Replay>,
    at: Option<At>,
    is_chosen_by_id: bool,
    /// The backup has the server of a wanted history, so the user expects that very second.
    wants_second: bool,
}

impl Listing {
    /// Like [`Listing::select`]. If a wanted history covers `at`, it returns that history's backup, and
    /// the replay from there.
    pub fn select_with_replay(
        &self,
        id: Option<&str>,
        at: Option<At>,
        is_wanted: impl Fn(&WalHistory) -> bool,
    ) -> Result<Selected<'_>, Fault> {
        let mut backup = self.select(id, at)?;
        let is_chosen_by_id = id.is_some_and(|id| backup.id.starts_with(id));
        let mut replay = None;
        // Times are shown in seconds, and the data must be that of the time shown.
        if let Some(on_host) = at.map(|at| self.on_clock_of_host(at)) {
            let until = WallMs(on_host.0 - on_host.0 % 1_000);
            match self.catalog.replay_to(until, &is_wanted) {
                // A client that has shown a plan names its backup beside the time.
                Some((base, onward)) if !is_chosen_by_id || base == backup => {
                    backup = base;
                    replay = Some(onward);
                }
                // Only the WAL shows for certain that the backup has no later commit. Those in the
                // backup's own second stay, because its listed time must select all of it.
                _ if backup.time.0 / 1_000 <= until.0 / 1_000 => {
                    let is_own_second = until <= backup.time;
                    let until = if is_own_second { until.after(Millis::secs(1)) } else { until };
                    replay = self.catalog.replay_of(backup, until);
                }
                _ => {}
            }
        }
        let mut wanted = self.catalog.histories.values().filter(|history| is_wanted(history));
        let wants_second = wanted.any(|history| backup.contents.parts.contains(&history.part));
        Ok(Selected { listing: self, backup, replay, at, is_chosen_by_id, wants_second })
    }

    /// If the clock was changed around that time, this returns the earlier of its two readings, so
    /// that no later commit is taken.
    fn on_clock_of_host(&self, at: At) -> WallMs {
        if !at.is_cluster_time {
            return at.time;
        }
        let (least_ms, _) = self.clock_offsets_ms(at.time);
        WallMs(at.time.0.saturating_add_signed(least_ms))
    }

    /// Returns the lesser and the greater clock offset of the backups before and after a cluster time.
    fn clock_offsets_ms(&self, time: WallMs) -> (i64, i64) {
        let before = self.catalog.usable().rfind(|backup| backup.time <= time);
        let after = self.catalog.usable().find(|backup| backup.time > time);
        let offset_ms = |backup: Option<&Backup>| {
            backup.map_or(0, |backup| self.catalog.notes_of(backup).clock_offset_ms)
        };
        let (first, second) = (offset_ms(before.or(after)), offset_ms(after.or(before)));
        (first.min(second), first.max(second))
    }
}

impl Selected<'_> {
    /// Returns the time up to which the replay adds commits to the backup.
    pub fn commits_until(&self) -> Option<WallMs> {
        self.backup.replayed_until(self.replay.as_ref())
    }

    /// Returns the ways in which the data may differ from that of the requested time.
    ///
    /// A user of frequent backups expects the data of that very minute, so this fails for the future, and
    /// warns of a gap. If the very second is expected, even a short gap has a warning, and a time that the
    /// next backup will cover is refused until then.
    pub fn check_time(&self) -> Result<Vec<Warning>, Fault> {
        let (Some(at), false) = (self.at, self.is_chosen_by_id) else { return Ok(Vec::new()) };
        let mut warnings = Vec::from_iter(self.wrong_clock(at.time, self.backup));
        warnings.extend(self.changed_clock(at));
        if self.listing.frequent().next().is_some() {
            warnings.extend(self.check_gap(at.time)?);
        }
        Ok(warnings)
    }

    /// Like [`Listing::outdated`], unless the user has named the backup.
    pub fn outdated(&self, state: &State, group: &GroupKey) -> Option<Warning> {
        if self.is_chosen_by_id { None } else { self.listing.outdated(state, group, self.backup) }
    }

    fn check_gap(&self, at: WallMs) -> Result<Option<Warning>, Fault> {
        let Listing { group, catalog, now, saved_until, next_due_at, .. } = self.listing;
        let last = self.last_needed();
        let offset_ms = self.clock_offset_ms(last);
        let on_clock = |time: WallMs| WallMs(time.0.saturating_add_signed(offset_ms));
        // A time that a late clock has yet to show is from another one, and would include later commits.
        let lead_max = if offset_ms < 0 { Millis::secs(1) } else { TOLERANCE };
        if at > on_clock(*now).after(lead_max) {
            return Err(self.in_the_future(at, last));
        }
        let tolerance = if self.wants_second { Millis(0) } else { TOLERANCE };
        let is_reached_by =
            |time: WallMs| at.0 / 1_000 <= on_clock(time).after(tolerance).0 / 1_000;
        let next = catalog.usable().find(|backup| backup.time > last.time);
        let is_current = next.is_none() && saved_until.is_some_and(is_reached_by);
        if is_current || is_reached_by(last.time) {
            return Ok(None);
        }
        if self.wants_second
            && next.is_none()
            && let Some(due_at) = next_due_at
        {
            return Err(self.not_yet_saved(last, at, *due_at));
        }
        if self.commits_until().is_some() {
            return Err(self.ends_too_early(last, at));
        }
        let nearest = match next {
            Some(next) => {
                format!("the nearest are this one of {}, and one of {}", last.time, next.time)
            }
            None => format!("the newest is this one of {}", last.time),
        };
        let message = format!("{group} has no backup of {at}; {nearest}");
        Ok(Some(Fault::new(ErrorCode::NotFound, message)))
    }

    /// Returns the backup with the WAL of the replay, or else the selected one.
    fn last_needed(&self) -> &Backup {
        let Some(replay) = &self.replay else { return self.backup };
        let mut backups = self.listing.catalog.backups.iter();
        backups.find(|backup| backup.id == replay.wal_of).unwrap_or(self.backup)
    }

    /// Returns the offset from cluster time of the clock by which the requested time is read.
    fn clock_offset_ms(&self, backup: &Backup) -> i64 {
        if self.at.is_some_and(|at| at.is_cluster_time) {
            return 0;
        }
        let offset_ms = self.listing.catalog.notes_of(backup).clock_offset_ms;
        if self.wants_second { offset_ms } else { offset_ms.max(0) }
    }

    /// Only the user knows from which clock the time is.
    fn wrong_clock(&self, at: WallMs, backup: &Backup) -> Option<Warning> {
        let offset_ms = self.clock_offset_ms(backup);
        if offset_ms == 0 {
            return None;
        }
        let offset = Millis::secs((offset_ms.unsigned_abs() + 500) / 1_000);
        let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
        let message = format!(
            "the clock of the host of {} was {offset} {direction} cluster time, and {at} is read by \
             that clock; if you mean cluster time, give --at {}",
            self.listing.group,
            WallMs(at.0.saturating_add_signed(offset_ms))
        );
        Some(Fault::new(ErrorCode::ClockSkew, message))
    }

    /// The backups do not tell whether the clock was changed before or after the requested time.
    fn changed_clock(&self, at: At) -> Option<Warning> {
        if !at.is_cluster_time || self.replay.is_none() {
            return None;
        }
        let (least_ms, greatest_ms) = self.listing.clock_offsets_ms(at.time);
        let change = Millis::secs(greatest_ms.abs_diff(least_ms) / 1_000);
        if change <= Millis::secs(1) {
            return None;
        }
        let message = format!(
            "the clock of the host of {} was changed by {change} between the backups before and \
             after {}, so the last commits before that time may be missing",
            self.listing.group, at.time
        );
        Some(Fault::new(ErrorCode::ClockSkew, message))
    }

    fn in_the_future(&self, at: WallMs, newest: &Backup) -> Fault {
        let (cause, hint) = match self.wrong_clock(at, newest) {
            Some(warning) => (warning.message, "set that clock, for example with NTP"),
            None => (
                format!("the newest backup of {} is of {}", self.listing.group, newest.time),
                "check the time zone, or give an age such as --at 10m",
            ),
        };
        invalid_field("at", "range", format!("{at} is in the future; {cause}")).with("hint", hint)
    }

    /// A restore would end the history, and with it the chance to reach that second.
    fn not_yet_saved(&self, newest: &Backup, at: WallMs, due_at: WallMs) -> Fault {
        let Listing { group, now, .. } = self.listing;
        let message = format!("only the next backup of {group} has the commits up to {at}");
        let hint = format!("--at {:.8} takes the newest one, of {}", newest.id, newest.time);
        let wait_ms = due_at.0.saturating_sub(now.0) + BACKUP_LENGTH.0;
        Fault::new(ErrorCode::Conflict, message)
            .with("hint", hint)
            .with_retry_after_seconds(wait_ms.div_ceil(1_000))
            .until_next_backup()
    }

    /// A replay promises all commits up to its time.
    fn ends_too_early(&self, last: &Backup, at: WallMs) -> Fault {
        let Listing { group, catalog, .. } = self.listing;
        let message = if self.clock_offset_ms(last) == 0 {
            format!("the WAL of {group} ends before {at}, at {}", last.time)
        } else {
            format!(
                "the WAL of {group} ends before {at}, at {} by PostgreSQL's clock, which was behind",
                catalog.host_time(last)
            )
        };
        let hint = format!("--at {:.8} takes all commits up to then", last.id);
        invalid_field("at", "range", message).with("hint", hint)
    }
}
