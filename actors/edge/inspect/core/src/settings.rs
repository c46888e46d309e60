//! The pace and the limits of the record of use. Nodes exchange samples, so the step and the bounds
//! of the latencies are part of the peer protocol.

/// The time between two samples.
pub const STEP_MS: u64 = 15_000;

pub(crate) const MINUTE_MS: u64 = 60_000;

/// The time for which a view reaches back: 14 days.
pub const MINUTES_MAX: u32 = 14 * 24 * 60;

/// The number of services in one record, and in one excerpt.
pub const SERVICES_MAX: usize = 500;

/// The number of routes in one record, and in one excerpt. Only routes with requests count. An hour
/// of all of them fits into one reply to a peer.
pub const ROUTES_MAX: usize = 250;

/// The number of routes in an excerpt of more than an hour, which has more and larger points.
pub(crate) const LONG_EXCERPT_ROUTES_MAX: usize = 100;

/// The upper bounds of the buckets in which the ingress counts the durations of requests.
pub const LATENCY_BOUNDS_MICROS: [u64; 12] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    10_000_000,
];

/// One resolution of the samples, which has a file of its own.
#[derive(Clone, Copy, Debug)]
pub struct Tier {
    /// It ends with the version of the format.
    pub file_name: &'static str,
    pub file_bytes: u64,
    pub(crate) step_ms: u64,
}

impl Tier {
    /// Each sample. Views use it for the last day, for which it has 2.9 KB a record.
    pub const FINE: Tier = Tier { file_name: "15s.v1", file_bytes: 16 << 20, step_ms: STEP_MS };

    /// The peaks of five minutes. For 14 days it has 8 KB a record.
    pub const COARSE: Tier =
        Tier { file_name: "5m.v1", file_bytes: 32 << 20, step_ms: 5 * MINUTE_MS };
}
