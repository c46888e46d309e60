//! The delay between two scans of a standby's source.
//!
//! Frequent scans keep the standby current, but take CPU and I/O from the services. So the delay
//! grows with the cost of a scan.

use jaco_model::Millis;
use jaco_wire::agent::Finding;
use std::time::Duration;

const AFTER_NO_CHANGE: Duration = Duration::from_secs(5);

/// A stamp is trusted after 2 s, and a file system's clock may be a tick behind.
const AFTER_CHANGE: Duration = Duration::from_millis(2_050);

/// Scanning takes at most 5% of the elapsed time.
const SHARE: u32 = 20;

/// Scans that find nothing to send take 0.5% of the time, unless the delay would exceed its limit.
const IDLE_SHARE: u32 = 200;
const IDLE_DELAY_MAX: Duration = Duration::from_secs(10);

/// Scans of files that keep changing take 10% of one processor.
const CHANGING_SHARE: u32 = 10;

/// Each recovery point syncs the disks of both nodes.
const CHANGING_PERIOD_MIN: Duration = Duration::from_secs(1);
const CHANGING_DELAY_MIN: Duration = Duration::from_millis(250);

/// The highest cost that is counted for an expensive scan after a cheap one.
const SINGLE_COST_MAX: Duration = Duration::from_millis(500);

/// The attempts of one scan last long enough to catch a writer that is idle once a second.
const ATTEMPTS_MAX: Duration = Duration::from_millis(1_500);
const ATTEMPTS_PROCESSOR_MAX: Duration = Duration::from_millis(250);

/// The time that a listing is taken to need: the shorter of the last two.
///
/// The delay is a multiple of it, so one stall of the host would otherwise stop the standby's time for
/// minutes.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListingCost {
    last: Duration,
}

impl ListingCost {
    /// Records the time of a listing, and returns the cost.
    pub fn after(&mut self, took: Duration) -> Duration {
        took.min(std::mem::replace(&mut self.last, took))
    }
}

/// The time that a scan has used, without any capture.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// The time of all threads on a processor.
    pub processor: Duration,
    pub elapsed: Duration,
}

impl Effort {
    /// Returns true if attempts that have used this much may go on. A full listing, which took
    /// `listing`, is worth more patience, because the next scan would have to repeat it.
    pub fn allows_attempt(self, listing: Duration) -> bool {
        self.processor < ATTEMPTS_PROCESSOR_MAX + listing && self.elapsed < ATTEMPTS_MAX + listing
    }

    /// Adds the time for which the standby has read the files of an aborted recovery point again, if
    /// this scan has failed too. A large busy table would otherwise keep that disk reading all the
    /// time.
    #[must_use]
    pub fn with_rereading(self, rereading: Duration, finding: &Finding) -> Effort {
        if matches!(finding, Finding::Busy) {
            return Effort { processor: self.processor + rereading, ..self };
        }
        self
    }
}

/// The delays between the scans of files that keep changing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    last_processor: Duration,
}

impl Pace {
    /// Records a scan, and returns the delay after it.
    pub fn delay_after(&mut self, effort: Effort) -> Millis {
        let last = std::mem::replace(&mut self.last_processor, effort.processor);
        // One large upload must not stop the standby's time for minutes.
        let cost = effort.processor.min(last.saturating_mul(2).max(SINGLE_COST_MAX));
        let period = cost.saturating_mul(CHANGING_SHARE).max(CHANGING_PERIOD_MIN);
        Millis::from(period.saturating_sub(effort.elapsed).max(CHANGING_DELAY_MIN))
    }
}

/// Returns the delay after a scan that keeps no [`Pace`]. `cost` is the time of its listing.
pub fn delay_after(finding: &Finding, cost: Duration) -> Millis {
    let least = match finding {
        Finding::Unchanged | Finding::CoveredByWal => {
            cost.saturating_mul(IDLE_SHARE - 1).clamp(AFTER_NO_CHANGE, IDLE_DELAY_MAX)
        }
        Finding::Quiescent | Finding::Failed(_) => AFTER_NO_CHANGE,
        Finding::Busy | Finding::Filled | Finding::Captured { .. } => AFTER_CHANGE,
    };
    Millis::from(least.max(cost.saturating_mul(SHARE - 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_shortens_the_delay_and_a_slow_listing_lengthens_it() {
        assert_eq!(delay_after(&Finding::Unchanged, Duration::ZERO), Millis::secs(5));
        assert_eq!(delay_after(&Finding::Busy, Duration::ZERO), Millis(2_050));
        assert_eq!(delay_after(&Finding::Busy, Duration::from_secs(1)), Millis::secs(19));
    }

    #[test]
    fn changing_files_get_a_tenth_of_a_processor_and_one_large_point_is_forgiven() {
        let mut pace = Pace::default();
        let delays = [10, 200, 3_000, 3_000, 10].map(|cost_ms| {
            let cost = Duration::from_millis(cost_ms);
            pace.delay_after(Effort { processor: cost, elapsed: cost }).0
        });
        assert_eq!(delays, [990, 1_800, 2_000, 27_000, 990]);
    }

    #[test]
    fn aborted_attempts_keep_the_standby_reading_for_a_tenth_of_the_time() {
        let mut pace = Pace::default();
        let effort = Effort { processor: Duration::from_secs(1), elapsed: Duration::from_secs(10) };
        let delays = [Finding::Busy, Finding::Busy, Finding::Quiescent].map(|finding| {
            pace.delay_after(effort.with_rereading(Duration::from_secs(9), &finding)).0
        });
        assert_eq!(delays, [250, 90_000, 250]);
    }

    #[test]
    fn only_a_second_slow_listing_counts() {
        let mut cost = ListingCost::default();
        let costs = [10, 10, 4_000, 10, 3_000, 4_000]
            .map(|took_ms| cost.after(Duration::from_millis(took_ms)).as_millis());
        assert_eq!(costs, [0, 10, 10, 10, 10, 3_000]);
    }

    #[test]
    fn an_idle_group_with_many_files_is_listed_less_often() {
        let delays = [25, 40, 100, 1_000]
            .map(|cost_ms| delay_after(&Finding::Unchanged, Duration::from_millis(cost_ms)).0);
        assert_eq!(delays, [5_000, 7_960, 10_000, 19_000]);
    }
}
