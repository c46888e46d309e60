//! [`Deadline`]: the `--deadline` of a drain, whose clock stands still while a move copies data.

use crate::wait::operations::Observation;
use jaco_endpoints::view::OperationPhase;
use jaco_model::Millis;
use std::time::Duration;
use tokio::time::Instant;

/// The time that a drain may take.
#[derive(Debug)]
pub(super) struct Deadline {
    /// 0 is no limit.
    limit: Millis,
    /// The time that was counted before `counting_since`.
    counted: Duration,
    /// `None` while the clock stands still.
    counting_since: Option<Instant>,
}

impl Deadline {
    pub(super) fn new(limit: Millis, now: Instant) -> Deadline {
        Deadline { limit, counted: Duration::ZERO, counting_since: Some(now) }
    }

    /// Stops or starts the clock by the phase of a move. An outage leaves it as it is.
    pub(super) fn observe(&mut self, observation: Observation<'_>, now: Instant) {
        let Observation::Operation(operation) = observation else { return };
        if operation.phase == OperationPhase::Filling {
            self.counted = self.used(now);
            self.counting_since = None;
        } else {
            self.resume(now);
        }
    }

    pub(super) fn resume(&mut self, now: Instant) {
        self.counting_since.get_or_insert(now);
    }

    /// A clock that stands still ends no wait, even if its time was just used up.
    pub(super) fn has_passed(&self, now: Instant) -> bool {
        self.limit.0 > 0 && self.counting_since.is_some() && self.used(now) >= self.limit.std()
    }

    /// Returns the time left as the limit of a wait, for which 0 means forever.
    pub(super) fn left(&self, now: Instant) -> Millis {
        if self.limit.0 == 0 {
            return self.limit;
        }
        let used = u64::try_from(self.used(now).as_millis()).unwrap_or(u64::MAX);
        Millis(self.limit.0.saturating_sub(used).max(1))
    }

    fn used(&self, now: Instant) -> Duration {
        self.counted + self.counting_since.map_or(Duration::ZERO, |since| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::OperationView;

    #[test]
    fn the_copying_does_not_count_even_through_an_outage() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let in_phase = |phase| OperationView { phase, ..OperationView::default() };
        let mut deadline = Deadline::new(Millis::secs(60), start);

        deadline.observe(Observation::Operation(&in_phase(OperationPhase::Filling)), at(10));
        deadline.observe(Observation::Outage, at(100));
        assert!(!deadline.has_passed(at(3_600)));
        deadline.observe(Observation::Operation(&in_phase(OperationPhase::Stopping)), at(3_600));
        assert_eq!(deadline.left(at(3_620)), Millis::secs(30));
        assert!(!deadline.has_passed(at(3_649)) && deadline.has_passed(at(3_650)));
    }

    #[test]
    fn only_a_limit_of_zero_waits_forever() {
        let start = Instant::now();
        let late = start + Duration::from_hours(1);
        let unlimited = Deadline::new(Millis(0), start);
        assert_eq!((unlimited.has_passed(late), unlimited.left(late)), (false, Millis(0)));
        assert_eq!(Deadline::new(Millis::secs(60), start).left(late), Millis(1));
    }
}
