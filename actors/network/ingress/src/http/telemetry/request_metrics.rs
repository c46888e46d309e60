//! Per-route request counters and latency histograms.
//!
//! Recording uses only atomics, and allocates only for the first request of each method.

use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Methods with their own counters. The last entry covers all others.
const METHODS: [&str; 8] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "other"];

/// Status codes with their own counters, in ascending order.
const CODES: [u16; 31] = [
    101, 200, 201, 202, 204, 206, 301, 302, 303, 304, 307, 308, 400, 401, 403, 404, 405, 408, 409,
    413, 414, 421, 422, 429, 431, 499, 500, 501, 502, 503, 504,
];

/// Labels for all other status codes, by first digit.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

const SLOTS: usize = CODES.len() + CLASSES.len();

/// Upper bounds of the buckets of durations, in microseconds.
const BOUNDS: [u64; 12] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    10_000_000,
];

/// Request metrics of one route.
#[derive(Debug, Default)]
pub(crate) struct RequestMetrics {
    /// Allocated lazily, because few routes see more than two methods.
    by_method: [OnceLock<Box<StatusCounters>>; METHODS.len()],
    took: Histogram,
    upstream: Histogram,
    held: AtomicU64,
}

/// Response counts of one method, by status.
type StatusCounters = [AtomicU64; SLOTS];

impl RequestMetrics {
    /// Records a finished request. `upstream` is the time until the upstream's response head.
    pub(crate) fn count(
        &self,
        method: &Method,
        status: StatusCode,
        took: Duration,
        upstream: Option<Duration>,
    ) {
        let name = method.as_str();
        let at = METHODS.iter().position(|known| *known == name).unwrap_or(METHODS.len() - 1);
        let answers =
            self.by_method[at].get_or_init(|| Box::new([const { AtomicU64::new(0) }; SLOTS]));
        if let Some(counter) = answers.get(slot(status.as_u16())) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        self.took.count(took);
        if let Some(upstream) = upstream {
            self.upstream.count(upstream);
        }
    }

    /// Records that a finished request has waited in a hold.
    pub(crate) fn count_held(&self) {
        self.held.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of finished requests that an upstream has answered.
    pub(crate) fn answered(&self) -> u64 {
        self.upstream.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).sum()
    }

    pub(crate) fn read(&self) -> RequestCounts {
        let mut counts = RequestCounts {
            responses: Vec::new(),
            total: self.took.read(),
            upstream: self.upstream.read(),
            held: self.held.load(Ordering::Relaxed),
        };
        for (method, answers) in METHODS.into_iter().zip(&self.by_method) {
            let answers = answers.get().into_iter().flat_map(|answers| answers.iter());
            for (at, counter) in answers.enumerate() {
                let count = counter.load(Ordering::Relaxed);
                if count > 0 {
                    counts.responses.push((method.to_owned(), code(at), count));
                }
            }
        }
        counts
    }
}

/// Returns the counter index of a status code.
fn slot(status: u16) -> usize {
    let class = || CODES.len() + usize::from(status / 100).clamp(1, CLASSES.len()) - 1;
    CODES.binary_search(&status).unwrap_or_else(|_| class())
}

/// Returns the label of a counter index.
fn code(at: usize) -> String {
    match CODES.get(at) {
        Some(code) => code.to_string(),
        None => CLASSES[at - CODES.len()].to_owned(),
    }
}

/// Durations in buckets.
#[derive(Debug, Default)]
struct Histogram {
    /// The last one has no upper bound.
    buckets: [AtomicU64; BOUNDS.len() + 1],
    micros: AtomicU64,
}

impl Histogram {
    fn count(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let at = BOUNDS.partition_point(|bound| *bound < micros);
        self.buckets[at].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    fn read(&self) -> Durations {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Durations { buckets: self.buckets.iter().map(read).collect(), micros: read(&self.micros) }
    }
}

/// A snapshot of one route's request metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    /// Method, status code or class, and count. Zero counts are omitted.
    pub responses: Vec<(String, String, u64)>,
    /// Time from the request head to the last byte of the response.
    pub total: Durations,
    /// Time from forwarding the request to the upstream's response head.
    pub upstream: Durations,
    /// The requests that have waited in a hold.
    pub held: u64,
}

impl RequestCounts {
    /// Returns the number of responses whose status begins with this digit.
    pub fn of_class(&self, digit: u32) -> u64 {
        let is_of_class =
            |code: &str| code.starts_with(|first: char| first.to_digit(10) == Some(digit));
        let responses = self.responses.iter().filter(|(_, code, _)| is_of_class(code));
        responses.map(|(_, _, count)| count).sum()
    }
}

/// A snapshot of a latency histogram.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durations {
    /// Non-cumulative counts for [`Durations::bounds`], followed by the overflow bucket.
    pub buckets: Vec<u64>,
    /// Sum of all durations in microseconds.
    pub micros: u64,
}

impl Durations {
    /// Upper bounds of the buckets, in microseconds.
    pub fn bounds() -> &'static [u64] {
        &BOUNDS
    }

    /// Merges another histogram into this one.
    pub fn add(&mut self, other: &Durations) {
        self.buckets.resize(BOUNDS.len() + 1, 0);
        for (own, other) in self.buckets.iter_mut().zip(&other.buckets) {
            *own += other;
        }
        self.micros += other.micros;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_and_method_has_its_place() {
        let requests = RequestMetrics::default();
        let took = Duration::from_micros(2_500);
        for (method, status) in
            [("GET", 200), ("GET", 200), ("PURGE", 200), ("POST", 418), ("GET", 504), ("GET", 999)]
        {
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            requests.count(&method, StatusCode::from_u16(status).unwrap(), took, None);
        }
        let counts = requests.read();
        let answers: Vec<_> = counts
            .responses
            .iter()
            .map(|(method, code, n)| (method.as_str(), code.as_str(), *n))
            .collect();
        assert_eq!(
            answers,
            [
                ("GET", "200", 2),
                ("GET", "504", 1),
                ("GET", "5xx", 1),
                ("POST", "4xx", 1),
                ("other", "200", 1),
            ]
        );
        assert_eq!((counts.total.buckets[1], counts.total.micros), (6, 15_000));
        assert_eq!(counts.upstream.buckets.iter().sum::<u64>(), 0);
    }

    #[test]
    fn a_duration_falls_into_the_first_bucket_that_holds_it() {
        let histogram = Histogram::default();
        for micros in [0, 1_000, 1_001, 10_000_001] {
            histogram.count(Duration::from_micros(micros));
        }
        let read = histogram.read();
        assert_eq!((read.buckets[0], read.buckets[1], read.buckets[12]), (2, 1, 1));
        let mut sum = Durations::default();
        sum.add(&read);
        sum.add(&read);
        assert_eq!((sum.buckets[0], sum.micros), (4, 2 * read.micros));
        assert!(CODES.is_sorted() && BOUNDS.is_sorted());
    }
}
