//! Tracks the use of TCP connections, so that a shutdown waits only for those in use.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The last transfer on a connection.
#[derive(Debug)]
pub(super) struct Traffic {
    at: Cell<Instant>,
    /// The client sent last, so a reply may be on its way.
    awaits_reply: Cell<bool>,
}

impl Traffic {
    pub(super) fn record(&self, is_from_client: bool) {
        self.at.set(Instant::now());
        self.awaits_reply.set(is_from_client);
    }

    /// Completes after `idle` without a transfer, or never without a timeout.
    pub(super) async fn idle_for(&self, idle: Option<Duration>) {
        let Some(idle) = idle else { return std::future::pending().await };
        while let Some(left) = idle.checked_sub(self.at.get().elapsed()) {
            sleep(left).await;
        }
    }

    fn is_in_use(&self, pause: Duration) -> bool {
        self.awaits_reply.get() || self.at.get().elapsed() < pause
    }
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic { at: Cell::new(Instant::now()), awaits_reply: Cell::new(false) }
    }
}

/// The connections that no shutdown has waited for yet.
#[derive(Debug, Default)]
pub(super) struct Connections(RefCell<Vec<Weak<Traffic>>>);

impl Connections {
    /// Tracks a new connection until the returned value is dropped.
    pub(super) fn track(&self) -> Rc<Traffic> {
        let mut all = self.0.borrow_mut();
        let traffic = Rc::default();
        if all.len() == all.capacity() {
            all.retain(|traffic| traffic.strong_count() > 0);
            // Spare capacity keeps this clean-up rare.
            let open = all.len();
            all.reserve(open);
        }
        all.push(Rc::downgrade(&traffic));
        traffic
    }

    /// Waits up to `within` until each connection that is open now has ended, or has received its
    /// reply and been silent for `pause`.
    pub(super) async fn settle(&self, within: Duration, pause: Duration) {
        let mut waiting = self.0.take();
        let settled = async {
            loop {
                waiting
                    .retain(|weak| weak.upgrade().is_some_and(|traffic| traffic.is_in_use(pause)));
                if waiting.is_empty() {
                    return;
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        // The connections that are still in use are cut.
        let _ = timeout(within, settled).await;
    }
}
