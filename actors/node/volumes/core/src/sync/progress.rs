//! [`Progress`]: whether a standby keeps up with the WAL of its server.

use super::STEP_MAX;
use jaco_kit_core::{Mono, doubled};
use jaco_wire::agent::{ServerCheck, ServerRun, WalConfirmation};
use std::collections::VecDeque;
use std::time::Duration;

/// The time for which the server keeps its WAL for a standby that is away.
pub const SLOT_KEPT_FOR: Duration = Duration::from_mins(1);
const SLOT_BYTES_MAX: u64 = 1 << 30;

/// The longest time for which written WAL may stay unconfirmed.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The same wait for the confirmation that is due each second.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// A standby that has missed a confirmation does not keep up.
const SILENCE_TO_ENTER_MAX: Duration = Duration::from_secs(2);

/// The time for which a standby keeps up before the group enters sync.
const KEEP_UP: Duration = Duration::from_secs(10);
const KEEP_UP_MAX: Duration = Duration::from_mins(5);
/// Each departure for slowness doubles `KEEP_UP` for this long.
const DEPARTURE_COUNTS_FOR: Duration = Duration::from_hours(1);

/// Returns true if the WAL after `acknowledged` takes too much of the server's disk.
pub fn must_give_up_slot(check: &ServerCheck, acknowledged: u64) -> bool {
    check.written.saturating_sub(acknowledged) > SLOT_BYTES_MAX.min(check.free_bytes / 2)
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    run: Option<ServerRun>,
    checked_at: Mono,
    /// The ends of the WAL that are not confirmed, oldest first, each with its wait.
    waiting: VecDeque<(u64, Duration)>,
    confirmed: Option<WalConfirmation>,
    /// The time with a WAL receiver since the last confirmation.
    silence: Duration,
    kept_up: Duration,
    point: Point,
    departures: Vec<Mono>,
}

/// Tells whether the group may enter sync on the recovery point that the standby confirms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Point {
    /// It stays until another base backup replaces it.
    #[default]
    Lasting,
    /// A recovery point without WAL may replace it at any time.
    GivenUp,
    /// The same, until the standby has the base backup that begins here.
    Awaited(u64),
}

impl Progress {
    pub(super) fn pass(&mut self, passed: Duration, has_wal_receiver: bool) {
        if has_wal_receiver {
            self.silence += passed;
        }
        let keeps_up =
            self.has_point() && !self.is_overdue() && self.silence <= SILENCE_TO_ENTER_MAX;
        self.kept_up = if keeps_up { self.kept_up + passed } else { Duration::ZERO };
    }

    /// Returns true if the run has changed. WAL waits only from check to check, because a server
    /// that is paused sends none.
    pub(super) fn checked(&mut self, now: Mono, check: &ServerCheck) -> bool {
        let is_new_run = self.run.replace(check.run).is_some_and(|run| run != check.run);
        if is_new_run {
            self.forget_standby();
        }
        let passed = now.since(self.checked_at).min(STEP_MAX);
        self.checked_at = now;
        for (_, wait) in &mut self.waiting {
            *wait += passed;
        }
        // Of the overdue ends, the last one decides.
        while self.waiting.get(1).is_some_and(|(_, wait)| *wait >= WAIT_MAX) {
            self.waiting.pop_front();
        }
        if self.confirmed.is_none_or(|wal| wal.end < check.written) {
            self.waiting.push_back((check.written, Duration::ZERO));
        }
        is_new_run
    }

    pub(super) fn confirmed(&mut self, wal: &WalConfirmation) {
        self.confirmed = Some(*wal);
        self.silence = Duration::ZERO;
        self.waiting.retain(|(end, _)| *end > wal.end);
        if matches!(self.point, Point::Awaited(start) if wal.point >= Some(start)) {
            self.point = Point::Lasting;
        }
    }

    pub(super) fn forget_standby(&mut self) {
        self.confirmed = None;
        self.waiting.clear();
        self.begin_again();
    }

    /// Makes the standby keep up for the whole time once more.
    pub(super) fn begin_again(&mut self) {
        self.kept_up = Duration::ZERO;
    }

    pub(super) fn give_up_point(&mut self) {
        self.point = Point::GivenUp;
        self.begin_again();
    }

    pub(super) fn point_sealed(&mut self, start: u64) {
        if self.point != Point::Lasting {
            self.point = Point::Awaited(start);
        }
    }

    pub(super) fn count_departure(&mut self, now: Mono) {
        self.departures.retain(|at| now.since(*at) < DEPARTURE_COUNTS_FOR);
        self.departures.push(now);
    }

    pub(super) fn run(&self) -> Option<ServerRun> {
        self.run
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.silence >= SILENCE_MAX
            || self.waiting.front().is_some_and(|(_, wait)| *wait >= WAIT_MAX)
    }

    pub(super) fn is_point_overdue(&self) -> bool {
        self.confirmed.is_some_and(|wal| wal.is_point_overdue)
    }

    pub(super) fn has_kept_up(&self, now: Mono) -> bool {
        let recent = self.departures.iter().filter(|at| now.since(**at) < DEPARTURE_COUNTS_FOR);
        let n_departures = u32::try_from(recent.count()).unwrap_or(u32::MAX);
        self.kept_up >= doubled(KEEP_UP, n_departures, KEEP_UP_MAX)
    }

    /// Returns true if a promotion would have each commit before `position`.
    pub(super) fn has_wal_until(&self, position: u64) -> bool {
        self.has_point() && self.confirmed.is_some_and(|wal| wal.end >= position)
    }

    fn has_point(&self) -> bool {
        self.point == Point::Lasting && self.confirmed.is_some_and(|wal| wal.point.is_some())
    }
}
