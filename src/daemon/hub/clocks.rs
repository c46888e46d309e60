//! The time, for this host and for the cluster, and the member's timer.

use super::Hub;
use jaco_kit_core::Now;

impl Hub {
    /// The clocks of this host, of which the member is told first.
    pub(crate) fn now(&self) -> Now {
        let mut inner = self.inner.borrow_mut();
        let (now, is_synchronised) = (inner.clock.now(), inner.kernel_clock.is_synchronised());
        inner.member.tell_clock(now, is_synchronised);
        now
    }

    /// The clocks with cluster time in the place of this host's.
    pub(crate) fn cluster_now(&self) -> Now {
        let now = self.now();
        self.inner.borrow().member.cluster_now(now)
    }

    /// Keeps one timer, for the member's deadline.
    pub(super) fn arm(&self) {
        let (at, wait) = {
            let mut inner = self.inner.borrow_mut();
            let deadline = inner.member.deadline();
            if inner.timer == deadline {
                return;
            }
            inner.timer = deadline;
            let Some(at) = deadline else { return };
            (at, at.since(inner.clock.mono()))
        };
        let hub = self.clone();
        actix::spawn(async move {
            tokio::time::sleep(wait).await;
            if hub.inner.borrow().timer != Some(at) {
                return;
            }
            hub.inner.borrow_mut().timer = None;
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.wake(now);
            hub.run(steps);
        });
    }
}
