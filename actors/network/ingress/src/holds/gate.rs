//! The gate of one service: the end of its hold, its running requests and its counters.

use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_model::request_hold::{RunningRequests, SLOW_AFTER};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The released clients of a service that connect at the same time. A full listen backlog drops their
/// SYNs, and so keeps the others back until the server has caught up.
const TURNS: usize = 8;

/// The requests that count as part of the burst after a hold, for each released one. Further requests
/// queue up behind the released ones, and this covers them for a service at two thirds of its capacity.
const BURST_FACTOR: usize = 3;

/// The state of one service, shared by all workers.
#[derive(Debug)]
pub(crate) struct Gate {
    /// One lock covers the hold and the requests, so that a request is either held or counted.
    state: Mutex<GateState>,
    /// Notified when the hold ends sooner than its clients expect.
    shortened: Notify,
    pub(super) turns: Arc<Semaphore>,
    /// The weight of the clients that wait.
    pub(super) taken_places: AtomicUsize,
    /// The requests that are left of the burst after a hold.
    burst: AtomicUsize,
}

#[derive(Debug, Default)]
struct GateState {
    hold_end: Option<Mono>,
    /// A slab with the start of each running request.
    starts: Vec<Option<Mono>>,
    vacant: Vec<usize>,
    counts: HoldCounts,
}

/// Counts a request as running until dropped.
#[derive(Debug)]
pub(crate) struct RunningRequest {
    gate: Arc<Gate>,
    index: usize,
}

/// The end of one client's wait.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Released,
    Expired,
    ClientLeft,
}

/// The held requests or connections of one service since the proxy's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldCounts {
    /// Those that wait now.
    pub waiting: u64,
    pub released: u64,
    pub expired: u64,
    /// Those that went on at once, for lack of a place.
    pub queue_full: u64,
    pub client_left: u64,
    /// The sum of the waits that have ended.
    pub waited: Duration,
}

impl Default for Gate {
    fn default() -> Gate {
        Gate {
            state: Mutex::default(),
            shortened: Notify::new(),
            turns: Arc::new(Semaphore::new(TURNS)),
            taken_places: AtomicUsize::new(0),
            burst: AtomicUsize::new(0),
        }
    }
}

impl Gate {
    /// Counts a request as running from `now` on. Returns `None` during a hold.
    pub(crate) fn pass(self: &Arc<Gate>, now: Mono) -> Option<RunningRequest> {
        let mut state = self.lock();
        if state.is_held(now) {
            return None;
        }
        let index = state.vacant.pop().unwrap_or(state.starts.len());
        match state.starts.get_mut(index) {
            Some(start) => *start = Some(now),
            None => state.starts.push(Some(now)),
        }
        Some(RunningRequest { gate: self.clone(), index })
    }

    /// Counts a request towards the burst after a hold. Returns false once that is over.
    ///
    /// The connections of a burst are not kept. A server with a process for each connection, such as Apache
    /// with mod_php, would leave its few processes waiting on idle ones, and the rest in its backlog.
    pub(crate) fn joins_burst(&self) -> bool {
        self.burst.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }

    pub(crate) fn is_held(&self, now: Mono) -> bool {
        self.lock().is_held(now)
    }

    pub(super) fn running(&self, now: Mono) -> RunningRequests {
        let mut running = RunningRequests::default();
        for start in self.lock().starts.iter().flatten() {
            if now.since(*start) < SLOW_AFTER {
                running.n_recent += 1;
            } else {
                running.n_slow += 1;
            }
        }
        running
    }

    pub(super) fn extend_hold(&self, end: Mono) {
        let mut state = self.lock();
        state.hold_end = state.hold_end.max(Some(end));
    }

    pub(super) fn set_hold(&self, end: Option<Mono>) {
        let before = std::mem::replace(&mut self.lock().hold_end, end);
        if end < before {
            self.shortened.notify_waiters();
        }
    }

    /// Completes when no hold is in effect.
    pub(super) async fn opened(&self, clock: Clock) -> Outcome {
        loop {
            // Created before the check, so that a release in between is not missed.
            let shortened = self.shortened.notified();
            let Some(end) = self.lock().hold_end else { return Outcome::Released };
            let left = end.since(clock.mono());
            if left.is_zero() {
                return Outcome::Expired;
            }
            // Either way, the end may have moved.
            let _ = tokio::time::timeout(left, shortened).await;
        }
    }

    pub(super) fn record_full_queue(&self) {
        self.lock().counts.queue_full += 1;
    }

    pub(super) fn record_entry(&self, weight: usize) {
        self.taken_places.fetch_add(weight, Relaxed);
        self.lock().counts.waiting += 1;
    }

    pub(super) fn record_exit(&self, weight: usize, outcome: Outcome, waited: Duration) {
        self.taken_places.fetch_sub(weight, Relaxed);
        if !matches!(outcome, Outcome::ClientLeft) {
            self.burst.fetch_add(BURST_FACTOR, Relaxed);
        }
        let mut state = self.lock();
        state.counts.waiting -= 1;
        state.counts.waited += waited;
        match outcome {
            Outcome::Released => state.counts.released += 1,
            Outcome::Expired => state.counts.expired += 1,
            Outcome::ClientLeft => state.counts.client_left += 1,
        }
    }

    /// Returns `None` if no client has met a hold.
    pub(super) fn counts(&self) -> Option<HoldCounts> {
        let counts = self.lock().counts;
        (counts != HoldCounts::default()).then_some(counts)
    }

    fn lock(&self) -> MutexGuard<'_, GateState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl GateState {
    fn is_held(&self, now: Mono) -> bool {
        self.hold_end.is_some_and(|end| now < end)
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut state = self.gate.lock();
        state.starts[self.index] = None;
        state.vacant.push(self.index);
    }
}
