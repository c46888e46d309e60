//! Tells a `systemctl stop` from a restart or a failure, by the states of `jaco.socket`.

/// A restart also passes through `inactive`, so only this many answers in a row mean a stop.
const INACTIVE_ANSWERS: u32 = 3;

/// The state of the socket's unit, which stops with the service but outlasts an exit of the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitState {
    Active,
    /// Also the state of a unit that does not exist, and of a failed one after `reset-failed`.
    Inactive,
    Failed,
    /// The unit is between two states, or systemd has not answered.
    Unknown,
}

/// Detects the change from active to inactive while no daemon runs.
#[derive(Debug, Default)]
pub struct StopDetector {
    was_active: bool,
    inactive_answers: u32,
}

impl StopDetector {
    /// Returns false until the unit has been active, and again once it has failed.
    pub fn was_active(&self) -> bool {
        self.was_active
    }

    /// Records an answer of systemd. A daemon that runs passes a stop on itself.
    pub fn record(&mut self, state: UnitState, has_daemon: bool) {
        match state {
            UnitState::Active => self.was_active = true,
            UnitState::Failed => self.was_active = false,
            UnitState::Inactive | UnitState::Unknown => {}
        }
        let may_be_stopped = self.was_active && state == UnitState::Inactive && !has_daemon;
        self.inactive_answers = if may_be_stopped { self.inactive_answers + 1 } else { 0 };
    }

    pub fn is_stopped(&self) -> bool {
        self.inactive_answers >= INACTIVE_ANSWERS
    }
}

#[cfg(test)]
mod tests {
    use super::UnitState::{Active, Failed, Inactive, Unknown};
    use super::*;

    #[test]
    fn only_an_active_unit_that_stays_inactive_was_stopped() {
        for (case, before, inactive_answers, has_daemon, is_stopped) in [
            ("a stop", vec![Active, Unknown], 3, false, true),
            ("a late first answer", vec![Unknown, Active], 3, false, true),
            ("a stop after a repair", vec![Active, Failed, Active], 3, false, true),
            ("a crash loop", vec![Active, Inactive, Inactive, Active], 2, false, false),
            ("systemd gives up", vec![Active, Failed, Failed, Failed], 0, false, false),
            ("reset-failed", vec![Active, Failed], 3, false, false),
            ("no such unit", vec![], 3, false, false),
            ("a daemon outside the unit", vec![Active], 3, true, false),
        ] {
            let mut detector = StopDetector::default();
            for state in before.into_iter().chain(std::iter::repeat_n(Inactive, inactive_answers)) {
                detector.record(state, has_daemon);
            }
            assert_eq!(detector.is_stopped(), is_stopped, "{case}");
        }
    }
}
