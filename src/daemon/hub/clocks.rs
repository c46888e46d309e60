//! Host time, cluster time and the wiring's timer.

use super::Hub;
use jaco_kit::task;
use jaco_kit_core::Now;

impl Hub {
    /// Reads this host's clocks and reports them to the wiring. Publishes cluster time.
    pub(crate) fn now(&self) -> Now {
        let mut inner = self.inner.borrow_mut();
        let now = inner.clock.now();
        let is_synchronised = inner.kernel_clock.is_synchronised();
        inner.member.observe_local_clock(now, is_synchronised);
        inner.channels.time.send_replace(Some(inner.member.cluster_now(now)));
        now
    }

    /// Like [`Hub::now`], but with cluster time as the wall clock.
    pub(crate) fn cluster_now(&self) -> Now {
        let now = self.now();
        self.inner.borrow().member.cluster_now(now)
    }

    /// Arms the timer for the wiring's next deadline.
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
        task::spawn_local(task::operation(async move {
            tokio::time::sleep(wait).await;
            // Superseded timers are not cancelled; they expire here without effect.
            if hub.inner.borrow().timer != Some(at) {
                return;
            }
            hub.inner.borrow_mut().timer = None;
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.wake(now);
            hub.run(steps);
        }));
    }
}
