//! Returns idle address blocks to the pool.
//!
//! A timer runs for the block that has been idle longest, if any. The state machine checks the idle
//! time again against the timestamp of the command.

use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use jaco_model::command::Step;
use jaco_state::State;
use std::time::Duration;

/// Minimum time between proposals, in case the previous one was too early by cluster time.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Timer for the release of idle blocks.
#[derive(Debug, Default)]
pub(crate) struct ReclaimTimer {
    deadline: Option<Mono>,
    proposed: Option<Mono>,
}

impl ReclaimTimer {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Recomputes the deadline from the oldest idle block.
    pub(crate) fn update_deadline(&mut self, state: &State, now: Now) {
        let first = state.idle_blocks().next().map(|(due, ..)| {
            let wait = Duration::from_millis(due.0.saturating_sub(timestamp(state, now).0));
            now.mono.plus(wait)
        });
        let earliest = self.proposed.map_or(Mono(0), |proposed| proposed.plus(RETRY_INTERVAL));
        self.deadline = first.map(|first| first.max(earliest));
    }

    /// Returns release steps for at most `limit` blocks that are due.
    pub(crate) fn due(&mut self, state: &State, now: Now, limit: usize) -> Vec<Step> {
        let is_early = self.deadline.is_none_or(|deadline| deadline > now.mono);
        if is_early {
            return Vec::new();
        }
        let at = timestamp(state, now);
        let due = state.idle_blocks().take_while(|(due, ..)| *due <= at).take(limit);
        let steps: Vec<Step> = due
            .map(|(_, scope, node)| Step::ReleaseBlock { scope: scope.clone(), node: node.clone() })
            .collect();
        if !steps.is_empty() {
            self.proposed = Some(now.mono);
        }
        self.update_deadline(state, now);
        steps
    }
}

/// Returns the timestamp that a command proposed at `now` would get.
pub(crate) fn timestamp(state: &State, now: Now) -> WallMs {
    state.cluster_time().max(WallMs(now.wall.0))
}
