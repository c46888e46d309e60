//! [`Pace`]: the lengths of the pauses of a wait.

use std::time::Duration;

/// Pauses that are equal, or grow up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    next: Duration,
    longest: Duration,
    growth_percent: u32,
}

impl Pace {
    pub const fn every_ms(pause: u64) -> Pace {
        Pace::growing_ms(pause, pause)
    }

    /// Each pause is a quarter longer, for work that may take a moment or hours.
    pub(crate) const fn growing_ms(first: u64, longest: u64) -> Pace {
        Pace {
            next: Duration::from_millis(first),
            longest: Duration::from_millis(longest),
            growth_percent: 25,
        }
    }

    /// Each pause is twice as long, for requests that are costly.
    pub(crate) const fn doubling_ms(first: u64, longest: u64) -> Pace {
        Pace { growth_percent: 100, ..Pace::growing_ms(first, longest) }
    }

    pub(super) fn next_pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = self.longest.min(pause + pause * self.growth_percent / 100);
        pause
    }

    pub(super) fn shorten(&mut self, pause: Duration) {
        self.next = self.next.min(pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_the_longest() {
        let pauses = |mut pace: Pace| [(); 4].map(|()| pace.next_pause().as_millis());
        assert_eq!(pauses(Pace::every_ms(200)), [200; 4]);
        assert_eq!(pauses(Pace::growing_ms(16, 30)), [16, 20, 25, 30]);
        assert_eq!(pauses(Pace::doubling_ms(250, 1_500)), [250, 500, 1_000, 1_500]);
    }
}
