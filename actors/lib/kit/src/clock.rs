//! The only place where the daemon reads a clock.

use jaco_kit_core::{Mono, Now, Wall};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// Source of monotonic and wall-clock time. Copies share the same origin, so their monotonic times
/// are comparable. It is the time of tokio's timers, so a test that pauses those pauses it too.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
    /// The monotonic time of a [`PausedClock`].
    paused_at: Option<&'static AtomicU64>,
}

impl Clock {
    /// Creates a clock whose monotonic time starts at zero.
    #[expect(clippy::new_without_default, reason = "a default that reads a clock would surprise")]
    pub fn new() -> Clock {
        Clock { start: Instant::now(), paused_at: None }
    }

    pub fn now(&self) -> Now {
        Now { mono: self.mono(), wall: self.wall() }
    }

    /// Monotonic milliseconds since this clock was made.
    pub fn mono(&self) -> Mono {
        self.mono_at(Instant::now())
    }

    /// Converts an instant, for callers that also need a finer resolution than milliseconds.
    pub fn mono_at(&self, instant: Instant) -> Mono {
        match self.paused_at {
            Some(time) => Mono(time.load(Ordering::SeqCst)),
            None => Mono(millis(instant.saturating_duration_since(self.start))),
        }
    }

    /// Milliseconds since the host booted, suspended time included; equal in all its processes.
    #[cfg(target_os = "linux")]
    pub fn since_boot() -> u64 {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        Duration::try_from(time).map_or(0, millis)
    }

    /// Wall-clock milliseconds since the Unix epoch; zero for a clock set before 1970.
    #[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
    pub fn wall(&self) -> Wall {
        Wall(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis))
    }

    /// Like [`Clock::wall`], in nanoseconds.
    #[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
    pub fn wall_nanos() -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    }
}

/// A clock whose monotonic time passes only on request, for tests of drivers with real sockets.
#[derive(Debug)]
pub struct PausedClock(&'static AtomicU64);

impl PausedClock {
    /// Leaks eight bytes, so that [`Clock`] can be `Copy`.
    pub fn at_zero() -> PausedClock {
        PausedClock(Box::leak(Box::default()))
    }

    pub fn clock(&self) -> Clock {
        Clock { paused_at: Some(self.0), ..Clock::new() }
    }

    pub fn advance(&self, by: Duration) {
        self.0.fetch_add(millis(by), Ordering::SeqCst);
    }
}

/// Measures a duration for a metric, with a finer resolution than [`Clock`].
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Clock);

impl Stopwatch {
    pub fn start() -> Stopwatch {
        Stopwatch(Clock::new())
    }

    pub fn elapsed(self) -> Duration {
        self.0.start.elapsed()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
