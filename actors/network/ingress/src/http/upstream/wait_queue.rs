//! Queue of requests that wait because all replicas are at their concurrency limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

const MAX_WAITERS: u32 = 100;
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The queue for one port of a service, shared by all workers.
#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    waiting: AtomicU32,
    notify: Notify,
}

/// A request's entry in the queue, released on drop.
#[derive(Debug)]
pub(crate) struct Waiter {
    queue: Arc<WaitQueue>,
    pub(crate) until: Instant,
}

impl WaitQueue {
    /// Returns `None` if the queue is full.
    pub(crate) fn enter(self: &Arc<Self>) -> Option<Waiter> {
        let entered =
            self.waiting.try_update(Relaxed, Relaxed, |n| (n < MAX_WAITERS).then_some(n + 1));
        let queue = entered.ok().map(|_| self.clone())?;
        Some(Waiter { queue, until: Instant::now() + MAX_WAIT })
    }

    /// Admits a request after a hold, also to a full queue. Few of those have their turn at once.
    pub(crate) fn enter_released(self: &Arc<Self>, deadline: Instant) -> Waiter {
        self.waiting.fetch_add(1, Relaxed);
        Waiter { queue: self.clone(), until: deadline.max(Instant::now() + MAX_WAIT) }
    }

    /// Completes when the waiter should try to acquire a replica again.
    pub(crate) fn notified(&self) -> Notified<'_> {
        self.notify.notified()
    }

    /// Wakes the first waiter after a request has ended.
    pub(crate) fn notify_next(&self) {
        if self.waiting.load(Relaxed) > 0 {
            self.notify.notify_one();
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.queue.waiting.fetch_sub(1, Relaxed);
    }
}
