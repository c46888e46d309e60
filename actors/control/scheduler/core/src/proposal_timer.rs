//! A timer for a proposal that becomes due at a cluster time.

use jaco_kit_core::{Mono, Now};
use jaco_model::WallMs;
use jaco_state::State;
use std::time::Duration;

/// Runs until a proposal is due, and spaces out repetitions.
#[derive(Debug)]
pub(crate) struct ProposalTimer {
    /// Returns the cluster time at which the next proposal is due.
    due_at: fn(&State) -> Option<WallMs>,
    /// Minimum time between proposals.
    retry_interval: Duration,
    deadline: Option<Mono>,
    not_before: Mono,
}

impl ProposalTimer {
    pub(crate) fn new(due_at: fn(&State) -> Option<WallMs>, retry_interval: Duration) -> Self {
        ProposalTimer { due_at, retry_interval, deadline: None, not_before: Mono(0) }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    /// Recomputes the deadline from the state.
    pub(crate) fn update_deadline(&mut self, state: &State, now: Now) {
        let wait = |at: WallMs| Duration::from_millis(at.0.saturating_sub(timestamp(state, now).0));
        self.deadline = (self.due_at)(state).map(|at| now.mono.plus(wait(at)).max(self.not_before));
    }

    /// Once the deadline has passed, returns the proposal from `build`, which gets the timestamp.
    pub(crate) fn fire<T>(
        &mut self,
        state: &State,
        now: Now,
        build: impl FnOnce(WallMs) -> Option<T>,
    ) -> Option<T> {
        if self.deadline? > now.mono {
            return None;
        }
        let proposal = build(timestamp(state, now));
        if proposal.is_some() {
            self.not_before = now.mono.plus(self.retry_interval);
        }
        self.update_deadline(state, now);
        proposal
    }
}

/// Returns the timestamp that a command proposed at `now` would get.
pub(crate) fn timestamp(state: &State, now: Now) -> WallMs {
    state.cluster_time().max(WallMs(now.wall.0))
}
