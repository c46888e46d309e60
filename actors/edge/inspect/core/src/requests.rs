//! Counts of requests, with a histogram of their durations.

use crate::LATENCY_BOUNDS_MICROS;
use crate::sample::RouteSample;

/// The last bucket has no upper bound.
pub(crate) const BUCKETS: usize = LATENCY_BOUNDS_MICROS.len() + 1;

/// The requests to a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Responses with a status from 400 to 499.
    pub client_errors: u64,
    /// Responses with a status of 500 or above.
    pub server_errors: u64,
    /// Requests that have waited for the end of a planned stop.
    pub held: u64,
    /// All requests, by the buckets of [`LATENCY_BOUNDS_MICROS`].
    pub durations: [u64; BUCKETS],
}

impl Requests {
    pub(crate) fn count(&self) -> u64 {
        self.durations.iter().sum()
    }

    /// Returns the requests since `earlier`. Counters that have fallen have begun again at zero.
    pub(crate) fn since(&self, earlier: &Requests) -> RouteSample {
        let has_fallen =
            self.durations.iter().zip(&earlier.durations).any(|(now, then)| now < then);
        let base = if has_fallen { Requests::default() } else { *earlier };
        let growth =
            |now: u64, then: u64| u32::try_from(now.saturating_sub(then)).unwrap_or(u32::MAX);
        RouteSample {
            client_errors: growth(self.client_errors, base.client_errors),
            server_errors: growth(self.server_errors, base.server_errors),
            held: growth(self.held, base.held),
            durations: std::array::from_fn(|at| growth(self.durations[at], base.durations[at])),
            peaks: None,
            held_peak: 0,
        }
    }

    pub(crate) fn add(&mut self, step: &RouteSample) {
        self.client_errors += u64::from(step.client_errors);
        self.server_errors += u64::from(step.server_errors);
        self.held += u64::from(step.held);
        for (sum, count) in self.durations.iter_mut().zip(step.durations) {
            *sum += u64::from(count);
        }
    }

    /// Estimates the duration within which `share` of the requests have ended, by linear
    /// interpolation in its bucket. The last bucket yields its lower bound.
    pub(crate) fn quantile_ms(&self, share: f64) -> Option<f64> {
        let rank = share * self.count() as f64;
        let mut faster = 0.0;
        let mut lower = 0.0;
        for (bucket, count) in self.durations.iter().enumerate() {
            let count = *count as f64;
            let upper =
                LATENCY_BOUNDS_MICROS.get(bucket).map_or(lower, |bound| *bound as f64 / 1e3);
            if count > 0.0 && faster + count >= rank {
                return Some(lower + (upper - lower) * (rank - faster) / count);
            }
            faster += count;
            lower = upper;
        }
        None
    }
}
