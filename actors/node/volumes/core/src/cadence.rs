//! [`Cadence`]: the times at which the source of a standby scans its files, and may capture them.
//!
//! The agent asks for a delay after each scan, and captures only files that keep changing.
//! The cadence allows a capture in these cases:
//!
//! | the standby | a capture is allowed |
//! |---|---|
//! | lacks a change | `every` after it was last current, and after the last capture |
//! | has no point yet | after a live pass, and 10 s after the last capture |
//! | needs a point after a job | 10 s after the last capture |
//! | needs a point for its WAL | ten times the last capture's length after it, from 2 to 10 s |
//!
//! The default of `every` keeps pauses within the standby's [`Share`] of the group's budget, and is at
//! least 10 s. For other captures, and after one whose point has not arrived, it keeps to
//! [`Share::COSTLY`], and is at least a minute. It is also at least twice the **preparation**: the time
//! from the start of that capture's scan until the capture.
//!
//! Such a wasted capture is followed by `every`, except that the WAL gets one early retry. The cadence
//! outlasts the streams to a standby, so one that keeps failing causes no further pauses.

use crate::pauses::Share;
use jaco_kit_core::Mono;
use jaco_model::spec::StandbySpec;
use jaco_wire::agent::{Finding, ScanReport};
use std::time::Duration;

/// A preparation lists all files, so a large tree would otherwise keep a core busy.
const PREPARATION_SHARE: u32 = 2;

/// WAL protects nothing until it has its point, so that capture may take a larger part.
const FORCED_SHARE: u32 = 10;
const FORCED_APART_MIN: Duration = Duration::from_secs(2);

/// A scan of files that keep changing takes up to about this long. One that began later would delay the
/// capture, whose own scan makes the same attempts first.
const BUSY_SCAN: Duration = Duration::from_secs(3);

/// The memory of a source about the scans of one group.
#[derive(Clone, Debug, Default)]
pub struct Cadence {
    next_scan: Mono,
    /// The start of the first scan that saw a change which the standby lacks.
    behind_since: Option<Mono>,
    /// The start of the last scan after which the standby lacked nothing.
    current_at: Option<Mono>,
    /// The end of the last capture, whether or not its point has arrived.
    captured_at: Option<Mono>,
    captured_for: Duration,
    prepared_for: Duration,
    /// The standby has not had the point of that capture.
    is_capture_wasted: bool,
    /// The scans since the last captured point that have ended with a wasted capture.
    n_wasted: u32,
    /// The present scan has a capture.
    is_capturing: bool,
    /// The time of the last demand that no point has met.
    demanded_at: Option<Mono>,
    is_forced: bool,
}

/// The facts about a group that change without a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Circumstances {
    /// `standby.every`, if it is given.
    pub every: Option<Duration>,
    /// The standby has a point.
    pub is_whole: bool,
    /// The group can be captured, and a pause would keep no health check from running.
    pub may_capture: bool,
    /// The standby's part of the budget, if a capture is a pause, which costs the services nothing but
    /// its length.
    pub pause_share: Option<Share>,
}

/// The reason for the time between two captures of files that keep changing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spacing {
    /// It is `standby.every`.
    Given,
    /// It is the shortest default for this kind of capture.
    Least,
    /// It is a multiple of the length of a capture.
    LongCapture(Duration),
    /// It is a multiple of the time that a scan takes before its capture.
    LongPreparation,
    /// The last capture has brought the standby no recovery point.
    WastedCapture,
}

/// The next action of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextScan {
    /// Scan without a capture.
    Scan,
    /// Scan, and capture the files if they keep changing. With `is_forced`, also
    /// capture files that have not changed.
    Capture { is_forced: bool },
    /// Ask again at this time, or when the circumstances change.
    Wait(Mono),
}

impl Cadence {
    /// Returns the next scan. Call it while no scan runs.
    pub fn next(&self, around: Circumstances, now: Mono) -> NextScan {
        match self.capture_due_at(around) {
            Some(due) if due <= now => NextScan::Capture { is_forced: self.is_forced },
            Some(due) if self.is_behind() && due.since(now) < BUSY_SCAN => NextScan::Wait(due),
            _ if self.next_scan <= now => NextScan::Scan,
            Some(due) => NextScan::Wait(due.min(self.next_scan)),
            None => NextScan::Wait(self.next_scan),
        }
    }

    fn capture_due_at(&self, around: Circumstances) -> Option<Mono> {
        if !around.may_capture {
            return None;
        }
        let (every, _) = self.every(around);
        let after_last = |apart| self.captured_at.map_or(Mono(0), |last| last.plus(apart));
        let is_urgent =
            if around.is_whole { self.demanded_at.is_some() } else { self.behind_since.is_some() };
        if is_urgent {
            let soon = StandbySpec::MIN_EVERY.std().max(self.captured_for).min(every);
            // The restart of a server that ends WAL shipping can also break one capture.
            if self.is_forced && self.n_wasted <= 1 {
                let share = self.captured_for.saturating_mul(FORCED_SHARE);
                return Some(after_last(share.max(FORCED_APART_MIN).min(soon)));
            }
            return Some(after_last(if self.is_capture_wasted { every } else { soon }));
        }
        let behind_since = self.behind_since?;
        Some(after_last(every).max(self.current_at.unwrap_or(behind_since).plus(every)))
    }

    /// Returns the time between two captures of files that keep changing, and its reason.
    pub fn every(&self, around: Circumstances) -> (Duration, Spacing) {
        if let Some(given) = around.every {
            return (given, Spacing::Given);
        }
        // The fate of a capture that is under way is not known yet.
        let is_wasted = self.is_capture_wasted && !self.is_capturing;
        let (least, share) = match around.pause_share {
            Some(share) if !is_wasted => (StandbySpec::MIN_EVERY.std(), share),
            _ => (StandbySpec::EVERY.std(), Share::COSTLY),
        };
        let budgeted = share.interval_for(self.captured_for);
        let rest = self.prepared_for.saturating_mul(PREPARATION_SHARE);
        if rest > budgeted.max(least) {
            return (rest, Spacing::LongPreparation);
        }
        if budgeted > least {
            return (budgeted, Spacing::LongCapture(self.captured_for));
        }
        (least, if is_wasted { Spacing::WastedCapture } else { Spacing::Least })
    }

    /// Returns the time that the last scan with a capture has taken before that.
    pub fn preparation(&self) -> Duration {
        self.prepared_for
    }

    pub fn prepared(&mut self, length: Duration) {
        self.prepared_for = length;
    }

    /// Returns true if the last scan has left the standby without a change.
    pub fn is_behind(&self) -> bool {
        self.behind_since.is_some()
    }

    /// Records a new stream. A scan without a capture must first show what its standby lacks.
    pub fn connected(&mut self) {
        self.behind_since = None;
        self.next_scan = Mono(0);
        self.count_wasted();
    }

    /// Records that writers were held or a `tar` has run, for `length` so far. It counts even if the
    /// stream breaks before the scan ends.
    pub fn capturing(&mut self, length: Duration, now: Mono) {
        self.captured_at = Some(now);
        self.captured_for = length;
        self.is_capture_wasted = true;
        self.is_capturing = true;
    }

    /// Records the result of a scan that began at `began`.
    pub fn scanned(&mut self, kind: NextScan, scanned: &ScanReport, began: Mono, now: Mono) {
        self.next_scan = now.plus(scanned.delay.std());
        match &scanned.finding {
            Finding::Unchanged | Finding::CoveredByWal | Finding::Quiescent => {
                self.became_current(began);
                if !self.is_forced || kind == (NextScan::Capture { is_forced: true }) {
                    self.meet_demand(began);
                }
            }
            Finding::Captured { held } => {
                self.captured_at = self.captured_at.max(Some(began));
                self.captured_for = held.std();
                self.is_capture_wasted = false;
                self.n_wasted = 0;
                self.became_current(began);
                self.meet_demand(began);
            }
            Finding::Filled => self.fell_behind(began),
            Finding::Busy if kind == NextScan::Scan => self.fell_behind(began),
            Finding::Busy | Finding::Failed(_) => {
                self.capturing(self.captured_for, now);
                self.fell_behind(began);
            }
        }
        self.count_wasted();
    }

    fn count_wasted(&mut self) {
        if std::mem::take(&mut self.is_capturing) && self.is_capture_wasted {
            self.n_wasted = self.n_wasted.saturating_add(1);
        }
    }

    fn became_current(&mut self, began: Mono) {
        self.behind_since = None;
        self.current_at = Some(began);
    }

    fn fell_behind(&mut self, began: Mono) {
        self.behind_since = self.behind_since.or(Some(began));
    }

    fn meet_demand(&mut self, began: Mono) {
        if self.demanded_at.is_some_and(|demanded_at| demanded_at <= began) {
            self.demanded_at = None;
            self.is_forced = false;
        }
    }

    /// Allows a capture without the wait for `every`, as after a job.
    pub fn demand_point(&mut self, now: Mono) {
        self.demanded_at = Some(now);
    }

    /// Asks for a point even of files that have not changed, as shipped WAL may need.
    pub fn force_point(&mut self, now: Mono) {
        self.demand_point(now);
        self.is_forced = true;
    }
}
