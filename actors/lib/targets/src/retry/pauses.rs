//! [`Pauses`]: decides whether and when a failed request is repeated. It reads no clock.

use jaco_kit_core::Backoff;
use std::time::Duration;

const FIRST: Duration = Duration::from_millis(250);

/// Bounds the time for which a server that is back goes unnoticed.
const LONGEST: Duration = Duration::from_secs(20);

/// The pauses between the attempts of one request: exponential back-off with jitter.
pub(super) struct Pauses(Backoff);

impl Pauses {
    pub(super) fn new(seed: u64) -> Pauses {
        Pauses(Backoff::new(FIRST, LONGEST, seed))
    }

    /// Returns the next pause, which is at least the server's `retry_after`. Returns `None` if it
    /// would take the time since the first failure, `waited`, beyond `limit`.
    pub(super) fn next(
        &mut self,
        waited: Duration,
        retry_after: Option<Duration>,
        limit: Duration,
    ) -> Option<Duration> {
        let pause = self.0.next_delay().max(retry_after.unwrap_or_default());
        if waited.saturating_add(pause) > limit { None } else { Some(pause) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Patience;

    /// Returns the times of all repeats of a request that fails at once.
    fn repeats(seed: u64, retry_after: Option<Duration>, limit: Duration) -> Vec<Duration> {
        let mut pauses = Pauses::new(seed);
        let repeat = |waited: &Duration| Some(*waited + pauses.next(*waited, retry_after, limit)?);
        std::iter::successors(Some(Duration::ZERO), repeat).skip(1).collect()
    }

    #[test]
    fn a_brief_wait_outlasts_five_seconds_and_a_lasting_one_fourteen_minutes() {
        for seed in 0..100 {
            let brief = repeats(seed, None, Patience::BRIEF);
            assert!((6..10).contains(&brief.last().unwrap().as_secs()), "{brief:?}");
            let lasting = repeats(seed, None, Patience::LASTING);
            assert!((870..=900).contains(&lasting.last().unwrap().as_secs()), "{lasting:?}");
            assert!(lasting.len() < 60, "{lasting:?}");
            assert!(lasting.windows(2).all(|pair| pair[1] - pair[0] <= LONGEST * 6 / 5));
        }
    }

    #[test]
    fn requests_that_fail_together_are_not_repeated_together() {
        assert_ne!(repeats(1, None, Patience::BRIEF), repeats(2, None, Patience::BRIEF));
    }

    #[test]
    fn no_request_is_repeated_before_the_server_allows_it() {
        let minutes = |count: u64| Duration::from_secs(count * 60);
        let asked = |retry_after, limit| repeats(1, Some(retry_after), limit);
        assert_eq!(asked(minutes(6), Patience::LASTING), [minutes(6), minutes(12)]);
        assert!(asked(minutes(1), Patience::BRIEF).is_empty());
        assert!(asked(Duration::MAX, Patience::LASTING).is_empty());
        assert_eq!(asked(Duration::ZERO, Patience::BRIEF), repeats(1, None, Patience::BRIEF));
    }
}
