//! The limits and delays of follows.

use jaco_kit_core::doubled;
use std::time::Duration;

/// The agents that run at once. Each may hold a whole checkout in memory.
pub(crate) const CHECKS_MAX: usize = 2;
/// The longest wait of a commit for a running rollout.
pub(crate) const ROLLOUT_WAIT: Duration = Duration::from_mins(10);
/// The time after which an outcome that has not reached the state counts as lost.
pub(crate) const RECORD_WAIT: Duration = Duration::from_secs(30);

const FIRST_RETRY_MAX: Duration = Duration::from_mins(1);
const RETRY_MAX: Duration = Duration::from_mins(15);

/// Returns the delay after `failures` failures in a row, for a follow with the interval `every`.
pub(crate) fn retry_delay(every: Duration, failures: u32) -> Duration {
    doubled(every.min(FIRST_RETRY_MAX), failures.saturating_sub(1), RETRY_MAX)
}
