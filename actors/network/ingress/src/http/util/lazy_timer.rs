//! A reusable timer for timeouts that rarely expire.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep};

/// A timer that is reset only if it fires too early or would fire too late, not for every new
/// deadline.
#[derive(Debug, Default)]
pub(crate) struct LazyTimer(Option<Pin<Box<Sleep>>>);

impl LazyTimer {
    /// Completes at `until`.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, until: Instant) -> Poll<()> {
        let timer = self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        if timer.deadline() > until {
            timer.as_mut().reset(until);
        }
        loop {
            ready!(timer.as_mut().poll(cx));
            if timer.deadline() >= until {
                return Poll::Ready(());
            }
            timer.as_mut().reset(until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::time::Duration;

    async fn wait(timer: &mut LazyTimer, timeout: Duration) -> Duration {
        let began = Instant::now();
        poll_fn(|cx| timer.poll(cx, began + timeout)).await;
        began.elapsed()
    }

    #[tokio::test]
    async fn each_wait_has_its_own_time() {
        let mut timer = LazyTimer::default();
        for millis in [3, 60, 1, 1, 10] {
            let timeout = Duration::from_millis(millis);
            assert!(wait(&mut timer, timeout).await >= timeout);
        }
    }

    #[tokio::test]
    async fn a_wait_that_was_given_up_does_not_change_the_next() {
        let mut timer = LazyTimer::default();
        let short = Duration::from_millis(20);
        // One poll arms the timer, however late the test gets to run.
        let until = Instant::now() + short * 2;
        let _ = poll_fn(|cx| Poll::Ready(timer.poll(cx, until))).await;
        assert!(wait(&mut timer, short * 5).await >= short * 5, "it is not shorter");
        let hour = Duration::from_hours(1);
        assert!(tokio::time::timeout(short, wait(&mut timer, hour)).await.is_err());
        let next = tokio::time::timeout(hour / 60, wait(&mut timer, short)).await;
        assert!(next.expect("it is not longer") >= short);
    }
}
