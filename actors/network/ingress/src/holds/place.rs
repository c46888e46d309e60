//! The bounded queue of held clients, and the wait of one of them.

use super::gate::{Gate, Outcome};
use jaco_kit::Clock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// The places of a node. One service gets up to half: 30 s of 68 requests a second.
const MAX_PLACES: usize = 4_096;

/// The places of all services.
///
/// They are shared by a dynamic threshold (Choudhury and Hahne, 1998): a service has at most as many
/// as are free. So a service that is flooded always leaves some for the next one.
#[derive(Debug)]
pub(super) struct Places {
    capacity: usize,
    taken: AtomicUsize,
}

/// A client in the queue. Unless [`Place::leave`] gives another outcome, it counts as having left.
#[derive(Debug)]
pub(crate) struct Place<'a> {
    places: &'a Places,
    gate: &'a Gate,
    clock: Clock,
    weight: usize,
    since: Instant,
    outcome: Outcome,
}

/// The right of a released client to connect. It is dropped once the replica has accepted.
pub(crate) type Turn = OwnedSemaphorePermit;

impl Places {
    /// Leaves half of the connections to the services that are not held.
    pub(super) fn new(max_connections: usize) -> Places {
        Places { capacity: MAX_PLACES.min(max_connections / 2), taken: AtomicUsize::new(0) }
    }

    pub(super) fn take<'a>(
        &'a self,
        clock: Clock,
        gate: &'a Gate,
        weight: usize,
    ) -> Option<Place<'a>> {
        let own = gate.taken_places.load(Relaxed) + weight;
        let taken = self.taken.try_update(Relaxed, Relaxed, |taken| {
            let free = self.capacity.checked_sub(taken + weight)?;
            (own <= free).then_some(taken + weight)
        });
        if taken.is_err() {
            gate.record_full_queue();
            return None;
        }
        gate.record_entry(weight);
        let since = Instant::now();
        Some(Place { places: self, gate, clock, weight, since, outcome: Outcome::ClientLeft })
    }
}

impl Place<'_> {
    /// Waits for the end of the hold, and then for a turn. At `deadline` it gives up on both.
    pub(crate) async fn wait(&self, deadline: Instant) -> (Outcome, Option<Turn>) {
        let waiting = async {
            loop {
                let outcome = self.gate.opened(self.clock).await;
                // The semaphore is never closed.
                let turn = self.gate.turns.clone().acquire_owned().await.ok();
                if !self.gate.is_held(self.clock.mono()) {
                    return (outcome, turn);
                }
            }
        };
        tokio::time::timeout_at(deadline, waiting).await.unwrap_or((Outcome::Expired, None))
    }

    pub(crate) fn leave(mut self, outcome: Outcome) {
        self.outcome = outcome;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.places.taken.fetch_sub(self.weight, Relaxed);
        self.gate.record_exit(self.weight, self.outcome, self.since.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flooded_service_leaves_places_for_the_next() {
        let places = Places::new(usize::MAX);
        let gates: [Gate; 4] = Default::default();
        let clock = Clock::new();
        let mut queues: Vec<Vec<Place<'_>>> = Vec::new();
        for gate in &gates {
            queues.push(std::iter::from_fn(|| places.take(clock, gate, 1)).collect());
        }
        assert_eq!(Vec::from_iter(queues.iter().map(Vec::len)), [2_048, 1_024, 512, 256]);
        drop(queues);
        assert_eq!(places.taken.load(Relaxed), 0);
    }
}
