//! Collects a route's requests for the watch of routes. Only a request that fails writes here.

use super::request_metrics::RequestMetrics;
use jaco_ingress_core::route_watch::{Failure, Visits};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The requests of one route since they were last taken.
#[derive(Debug, Default)]
pub(crate) struct VisitCounter {
    failures: Mutex<Visits>,
    taken_answers: AtomicU64,
}

impl VisitCounter {
    #[cold]
    pub(crate) fn record_local_reply(&self, reason: &str) {
        if let Some(failure) = Failure::of_reason(reason) {
            self.failures().record_failure(failure);
        }
    }

    pub(crate) fn record_abandoned(&self) {
        self.failures().record_abandoned();
    }

    pub(crate) fn take(&self, requests: &RequestMetrics) -> Visits {
        let mut visits = std::mem::take(&mut *self.failures());
        let answered = requests.answered();
        let taken = self.taken_answers.swap(answered, Ordering::Relaxed);
        visits.record_answers(answered.saturating_sub(taken));
        visits
    }

    fn failures(&self) -> MutexGuard<'_, Visits> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
