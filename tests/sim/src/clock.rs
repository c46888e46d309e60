//! Simulated clocks of one host: a monotonic clock that drifts and stops during suspend, and a wall
//! clock that can jump.

use crate::queue::Micros;
use jaco_kit_core::{Mono, Now, Wall};

/// 2026-01-01T00:00:00Z in milliseconds, when every run begins.
pub(crate) const START: u64 = 1_767_225_600_000;

/// Denominator of the drift.
const MILLION: i128 = 1_000_000;

/// Maps true time to one host's clocks.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// Initial value of the monotonic clock, in milliseconds.
    base: u64,
    /// Drift in parts per million; positive is fast.
    drift: i64,
    /// True time spent suspended.
    slept: Micros,
    /// Offset of the wall clock from true time, in milliseconds.
    wall_offset: i64,
    /// True if the kernel reports the clock as synchronised.
    is_synchronised: bool,
}

impl Clock {
    pub(crate) fn new(base: u64, drift: i64, wall_offset: i64) -> Clock {
        Clock { base, drift, slept: 0, wall_offset, is_synchronised: true }
    }

    pub(crate) fn now(&self, at: Micros) -> Now {
        let true_ms = at / 1_000;
        let wall = START.saturating_add(true_ms).saturating_add_signed(self.wall_offset);
        Now { mono: self.mono(at), wall: Wall(wall) }
    }

    fn mono(&self, at: Micros) -> Mono {
        let awake = i128::from(at.saturating_sub(self.slept));
        let ran = awake + awake * i128::from(self.drift) / MILLION;
        Mono(self.base.saturating_add(u64::try_from(ran / 1_000).unwrap_or(0)))
    }

    /// Returns the earliest true time, not before `from`, at which the monotonic clock reaches
    /// `mono`.
    pub(crate) fn when(&self, mono: Mono, from: Micros) -> Micros {
        let missing = i128::from(mono.0.saturating_sub(self.base)) * 1_000;
        let awake = missing * MILLION / (MILLION + i128::from(self.drift));
        let guess = u64::try_from(awake).unwrap_or(u64::MAX).saturating_add(self.slept);
        // Start just below the estimate, because the integer division rounds.
        let mut at = guess.saturating_sub(2).max(from);
        while self.mono(at) < mono {
            at += 1;
        }
        at
    }

    /// Records a suspend.
    pub(crate) fn sleep(&mut self, time: Micros) {
        self.slept += time;
    }

    pub(crate) fn set_wall(&mut self, offset: i64, is_synchronised: bool) {
        (self.wall_offset, self.is_synchronised) = (offset, is_synchronised);
    }

    pub(crate) fn wall_offset(&self) -> i64 {
        self.wall_offset
    }

    pub(crate) fn is_synchronised(&self) -> bool {
        self.is_synchronised
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_is_reached_and_not_before() {
        for drift in [-10_000, -17, 0, 3, 10_000] {
            let mut clock = Clock::new(1_000_000, drift, 0);
            clock.sleep(123_457);
            for ms in [1, 99, 100, 1_234, 5_000_001] {
                let target = Mono(1_000_000 + ms);
                let at = clock.when(target, 0);
                assert!(clock.mono(at) >= target, "{drift} {ms}");
                assert!(clock.mono(at - 1) < target, "{drift} {ms}");
            }
        }
    }

    #[test]
    fn a_past_deadline_is_due_immediately() {
        let clock = Clock::new(1_000_000, 0, -5);
        assert_eq!(clock.when(Mono(0), 77), 77);
        assert_eq!(clock.now(2_000_000).wall, Wall(START + 1_995));
    }
}
