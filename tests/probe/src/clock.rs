//! All of the probe's clock reads and sleeps, kept together so that they are easy to find.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Measures monotonic time from its creation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    #[expect(clippy::disallowed_methods, reason = "a workload measures real time")]
    pub(crate) fn now() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// Returns Unix time in milliseconds, which is comparable between processes on one machine.
#[expect(clippy::disallowed_methods, reason = "a workload measures real time")]
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Blocks the calling thread; every connection has a thread of its own.
#[expect(
    clippy::disallowed_methods,
    reason = "each connection owns its thread, nothing else waits"
)]
pub(crate) fn sleep_ms(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}
