//! Exponential back-off with deterministic jitter.

use crate::hash::splitmix64;
use std::time::Duration;

/// Delays that double from `first` to `limit`, with ± 20 % jitter.
///
/// The jitter is derived from a seed, so two replicas do not retry in lockstep and a replay gets
/// the same delays as the original run.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    limit: Duration,
    failures: u32,
    seed: u64,
}

impl Backoff {
    pub fn new(first: Duration, limit: Duration, seed: u64) -> Backoff {
        Backoff { first, limit, failures: 0, seed }
    }

    /// Counts one more failure and returns how long to wait before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let exact = doubled(self.first, self.failures, self.limit);
        self.failures = self.failures.saturating_add(1);
        let base = u64::try_from(exact.as_millis()).unwrap_or(u64::MAX);
        let percent = 80 + splitmix64(&mut self.seed) % 41;
        Duration::from_millis(base.saturating_mul(percent) / 100)
    }

    /// Returns the number of consecutive failures.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Resets the delay to `first`. Call it after a lasting success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Returns `first`, doubled `times` times, but at most `limit`: a back-off without jitter.
pub fn doubled(first: Duration, times: u32, limit: Duration) -> Duration {
    first.saturating_mul(2_u32.pow(times.min(31))).min(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_within_the_spread() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5), 7);
        let mut expected = 1_000_u64;
        for _ in 0..20 {
            let delay = u64::try_from(backoff.next_delay().as_millis()).unwrap();
            assert!(delay >= expected * 80 / 100 && delay <= expected * 120 / 100, "{delay}");
            expected = (expected * 2).min(300_000);
        }
        assert_eq!(backoff.failures(), 20);
    }

    #[test]
    fn doubling_is_exact_and_does_not_overflow() {
        let seconds =
            |times| doubled(Duration::from_secs(5), times, Duration::from_secs(30)).as_secs();
        assert_eq!([0, 1, 2, 3, u32::MAX].map(seconds), [5, 10, 20, 30, 30]);
    }

    #[test]
    fn reset_starts_over() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5), 7);
        backoff.next_delay();
        backoff.next_delay();
        backoff.reset();
        assert!(backoff.next_delay() <= Duration::from_millis(1_200));
    }

    #[test]
    fn equal_seeds_wait_equally() {
        let run = || {
            let mut b = Backoff::new(Duration::from_secs(1), Duration::from_mins(5), 42);
            (0..5).map(|_| b.next_delay()).collect::<Vec<_>>()
        };
        assert_eq!(run(), run());
    }
}
