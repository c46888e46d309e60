//! Records the state after each command, and describes what the visitors of a service got meanwhile.

use super::{World, shop};
use jaco_model::ServiceName;
use jaco_queries::{is_away, takes_requests};
use jaco_state::{State, shown_state};

/// The availability of a service whose planned stop has failed no request.
pub(crate) const HELD_THROUGHOUT: &str = "serves away serves";

impl World {
    /// Begins a new record with the present state.
    pub(crate) fn record_states(&mut self) {
        self.states = Some(vec![self.state.clone()]);
    }

    /// Returns `serves`, `away` or `down` for each recorded state, without repetitions.
    pub(crate) fn availability(&self, service: &str) -> String {
        let states = self.states.iter().flatten();
        let mut words = Vec::from_iter(states.map(|state| describe(state, service.into())));
        words.dedup();
        words.join(" ")
    }
}

fn describe(state: &State, service: ServiceName) -> &'static str {
    if is_away(state, &shop(), &service) {
        return "away";
    }
    let mut instances = state.instances_of_service(&(shop(), service));
    let serves =
        instances.any(|own| takes_requests(state, own) && shown_state(state, own).is_ready());
    if serves { "serves" } else { "down" }
}
