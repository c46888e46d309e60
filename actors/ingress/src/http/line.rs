//! Queue of requests that wait because all replicas are at their concurrency limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

const LENGTH: u32 = 100;
const PATIENCE: Duration = Duration::from_secs(1);

/// The queue for one port of a service, shared by all workers.
#[derive(Debug, Default)]
pub(super) struct Line {
    waiting: AtomicU32,
    moved: Notify,
}

/// A request's entry in the queue, released on drop.
#[derive(Debug)]
pub(super) struct Place {
    line: Arc<Line>,
    pub(super) until: Instant,
}

impl Line {
    /// Returns `None` if the queue is full.
    pub(super) fn enter(self: &Arc<Self>) -> Option<Place> {
        let entered =
            self.waiting.fetch_update(Relaxed, Relaxed, |n| (n < LENGTH).then_some(n + 1));
        let line = entered.ok().map(|_| self.clone())?;
        Some(Place { line, until: Instant::now() + PATIENCE })
    }

    /// Completes when the waiter should try to acquire a replica again.
    pub(super) fn room(&self) -> Notified<'_> {
        self.moved.notified()
    }

    /// Wakes the first waiter after a request has ended.
    pub(super) fn move_up(&self) {
        if self.waiting.load(Relaxed) > 0 {
            self.moved.notify_one();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.line.waiting.fetch_sub(1, Relaxed);
    }
}
