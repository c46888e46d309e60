//! Keeps the network of a node current while the node cannot apply the log.
//!
//! Clients still reach its ingress, and its containers still resolve names. With the last applied
//! state, both would lead to replicas that are gone. So the node copies a peer's state into memory,
//! for the network cores alone. That state is committed, but not stored here, so nothing that must
//! survive a restart may follow from it: no container, vote or acknowledgement.

use crate::floor::at_floor;
use crate::router::EffectRouter;
use crate::step::{Delivery, Io, Step};
use jaco_kit_core::{Mono, Now};
use jaco_model::event::Event;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause between two copies. It is below the time for which a retired replica drains.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// The pause is this multiple of the last copy's duration, which bounds the load on the peer.
const PAUSE_FACTOR: u32 = 3;

/// The state of a peer, and the requests for it.
#[derive(Debug, Default)]
pub(crate) struct BorrowedState {
    state: Option<Arc<State>>,
    requested_at: Option<Mono>,
    next_request: Mono,
}

impl BorrowedState {
    /// Returns the newer of the borrowed state and `own`, so that the network never goes back while
    /// the log catches up.
    pub(crate) fn or_newer(&mut self, own: &Arc<State>) -> Arc<State> {
        self.state.take_if(|borrowed| borrowed.applied_index <= own.applied_index);
        self.state.as_ref().unwrap_or(own).clone()
    }
}

impl EffectRouter {
    /// Requests a peer's state if this node's is outdated.
    pub(crate) fn borrow_state(&mut self, now: Now) -> Option<Step> {
        let (peer, index) = self.health.newest.as_ref()?;
        let borrowed = &self.borrowed;
        let known = borrowed.state.as_deref().unwrap_or(&self.state).applied_index;
        let is_due = borrowed.requested_at.is_none() && now.mono >= borrowed.next_request;
        if !self.health.own.is_outdated() || !self.has_caught_up() || *index <= known || !is_due {
            return None;
        }
        self.borrowed.requested_at = Some(now.mono);
        Some(Step::Io(Io::BorrowState(peer.clone())))
    }

    /// Handles the outcome of [`Io::BorrowState`].
    pub fn state_borrowed(&mut self, now: Now, state: Option<Arc<State>>) -> Vec<Step> {
        let took = self.borrowed.requested_at.take().map(|at| now.mono.since(at));
        let pause = PAUSE_MIN.max(took.unwrap_or_default() * PAUSE_FACTOR);
        self.borrowed.next_request = now.mono.plus(pause);
        let known = self.borrowed.state.as_deref().unwrap_or(&self.state).applied_index;
        let Some(state) = state.filter(|state| state.applied_index > known) else {
            return Vec::new();
        };
        self.borrowed.state = Some(at_floor(&state));
        let own = at_floor(&self.state);
        let mut steps = self.send_network_state(&own, &[Event::ClusterChanged]);
        // A stalled leader does not know that it was replaced, and would go on with the orders.
        steps.retain(|step| !is_for_acme(step));
        steps
    }
}

fn is_for_acme(step: &Step) -> bool {
    matches!(step, Step::Deliver(delivery) if matches!(**delivery, Delivery::Acme(_)))
}
