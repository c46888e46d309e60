//! Raises the cluster's feature level automatically, one day after the last node was upgraded.

use crate::reclaim_blocks::timestamp;
use jaco_kit_core::{Mono, Now};
use jaco_state::State;
use std::time::Duration;

/// Minimum time between proposals, in case the previous one had no effect.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Timer for the next feature level.
#[derive(Debug, Default)]
pub(crate) struct FeatureLevelTimer {
    deadline: Option<Mono>,
    proposed: Option<Mono>,
}

impl FeatureLevelTimer {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Recomputes the deadline from the state.
    pub(crate) fn update_deadline(&mut self, state: &State, now: Now) {
        let due = state.level_rises_at().map(|at| {
            now.mono.plus(Duration::from_millis(at.0.saturating_sub(timestamp(state, now).0)))
        });
        let earliest = self.proposed.map_or(Mono(0), |proposed| proposed.plus(RETRY_INTERVAL));
        self.deadline = due.map(|due| due.max(earliest));
    }

    /// Returns the level to propose, if one is due.
    pub(crate) fn due(&mut self, state: &State, now: Now) -> Option<u32> {
        if self.deadline.is_none_or(|deadline| deadline > now.mono) {
            return None;
        }
        let is_due = state.level_rises_at().is_some_and(|at| at <= timestamp(state, now));
        if is_due {
            self.proposed = Some(now.mono);
        }
        self.update_deadline(state, now);
        is_due.then(|| state.supported_level())
    }
}
