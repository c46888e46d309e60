//! [`BaseBackupCadence`]: the times at which streamed WAL gets a base backup (ADR 0101).
//!
//! | the standby | a base backup is due |
//! |---|---|
//! | has none of this run of the server, and none was attempted | at once |
//! | has none, or its agent demands one | 10 s after the last attempt, and at least its length |
//! | has 128 MiB of WAL, or any for an hour | a minute after it, and at least nine times its length |
//!
//! Failures in a row double the 10 s, up to 5 minutes.

use jaco_kit_core::{Mono, doubled};
use std::time::Duration;

/// A promotion replays this much in about five seconds.
const WAL_BYTES: u64 = 128 << 20;
const INTERVAL: Duration = Duration::from_hours(1);

const APART_MIN: Duration = Duration::from_mins(1);

/// Base backups that only shorten the replay take at most a tenth of the time.
const SHARE: u32 = 10;

const RETRY: Duration = Duration::from_secs(10);
const RETRY_MAX: Duration = Duration::from_mins(5);

/// The memory of a source about the base backups of one group.
#[derive(Clone, Debug, Default)]
pub struct BaseBackupCadence {
    last: Option<Attempt>,
    /// The time of the last point or else of the first question, and the end of the WAL then.
    idle_from: Option<(Mono, u64)>,
    is_given_up: bool,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    run: u64,
    ended: Mono,
    length: Duration,
    /// The failures in a row, with this one.
    n_failures: u32,
}

/// WAL that is streamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalExtent {
    pub run: u64,
    /// The start of the standby's point, if the WAL continues it.
    pub point: Option<u64>,
    pub end: u64,
}

impl BaseBackupCadence {
    /// Records that a plain point may replace the standby's, which then counts for nothing.
    pub fn give_up_point(&mut self) {
        self.is_given_up = true;
    }

    pub fn has_point(&self, wal: WalExtent) -> bool {
        wal.point.is_some() && !self.is_given_up
    }

    /// `is_demanded` is true if the copies need a point for another reason than their WAL.
    pub fn is_due(&mut self, wal: WalExtent, is_demanded: bool, now: Mono) -> bool {
        let (since, end) = *self.idle_from.get_or_insert((now, wal.end));
        let is_urgent = is_demanded || !self.has_point(wal);
        let is_long = wal.point.is_some_and(|start| wal.end.saturating_sub(start) >= WAL_BYTES);
        let is_old = wal.end != end && now.since(since) >= INTERVAL;
        if !is_urgent && !is_long && !is_old {
            return false;
        }
        let Some(last) = self.last.filter(|last| last.run == wal.run) else { return true };
        let retry = doubled(RETRY, last.n_failures.saturating_sub(1), RETRY_MAX);
        let apart = if is_urgent {
            last.length
        } else {
            last.length.saturating_mul(SHARE - 1).max(APART_MIN)
        };
        now.since(last.ended) >= apart.max(retry)
    }

    /// Records an attempt that began at `began`, and whether the standby has its point.
    pub fn attempted(&mut self, wal: WalExtent, has_arrived: bool, began: Mono, now: Mono) {
        let earlier = self.last.filter(|last| last.run == wal.run);
        let n_earlier = earlier.map_or(0, |last| last.n_failures);
        let n_failures = if has_arrived { 0 } else { n_earlier.saturating_add(1) };
        self.last =
            Some(Attempt { run: wal.run, ended: now, length: now.since(began), n_failures });
        if has_arrived {
            self.is_given_up = false;
            self.idle_from = Some((now, wal.end));
        }
    }
}
