//! [`WorstAge`]: the highest age that a standby has had in the last hour.
//!
//! The age goes up and down with the load, and a host may be lost at any moment. So the present age
//! says too little about what a loss would cost.

use jaco_kit_core::Mono;
use std::collections::VecDeque;
use std::time::Duration;

const WINDOW: Duration = Duration::from_hours(1);

/// The samples that may yet become the highest one: each is lower than those before it.
#[derive(Clone, Debug, Default)]
pub struct WorstAge(VecDeque<(Mono, Duration)>);

impl WorstAge {
    pub fn sample(&mut self, age: Duration, now: Mono) {
        self.0.retain(|(taken_at, earlier)| *earlier > age && now.since(*taken_at) < WINDOW);
        self.0.push_back((now, age));
    }

    /// Returns `None` without a sample in the last hour.
    pub fn get(&self, now: Mono) -> Option<Duration> {
        let mut recent = self.0.iter().filter(|(taken_at, _)| now.since(*taken_at) < WINDOW);
        recent.next().map(|(_, age)| *age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_counts_for_an_hour_and_then_the_next_lower_one() {
        let minute = |count: u64| Mono(count * 60_000);
        let mut worst = WorstAge::default();
        assert_eq!(worst.get(minute(0)), None);
        for (at, seconds) in [(0, 1), (1, 108), (2, 3), (30, 40), (31, 2)] {
            worst.sample(Duration::from_secs(seconds), minute(at));
        }
        let seconds = [60, 61, 90, 91].map(|at| worst.get(minute(at)).map(|age| age.as_secs()));
        assert_eq!(seconds, [Some(108), Some(40), Some(2), None]);
    }
}
