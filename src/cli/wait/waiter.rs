//! [`Waiter`]: decides when a wait looks again, and when it gives up.

use super::{Pace, canceled, passing};
use crate::connect::client::Client;
use crate::{Failure, Outcome};
use jaco_kit::Clock;
use jaco_model::Millis;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The time for which a lost daemon or leader is waited for, which allows for a reboot.
const OUTAGE_MAX: Duration = Duration::from_mins(5);

/// The state of one wait. A clone has the same deadline.
#[derive(Clone, Debug)]
pub struct Waiter {
    pace: Pace,
    clock: Clock,
    limit: Millis,
    /// The time of the first failure since the last answer.
    lost_at: Option<Instant>,
}

impl Waiter {
    /// Begins a wait. A `limit` of 0 waits forever.
    pub fn new(pace: Pace, limit: Millis) -> Waiter {
        Waiter { pace, clock: Clock::new(), limit, lost_at: None }
    }

    pub fn without_deadline(pace: Pace) -> Waiter {
        Waiter::new(pace, Millis(0))
    }

    /// Repeats `look` until it finds a value. Returns `None` at the deadline, also in an outage.
    ///
    /// # Errors
    /// Returns a final error at once, and that of an outage once it has lasted too long.
    pub fn until<T>(
        mut self,
        client: &Client,
        mut look: impl FnMut() -> Result<Option<T>, Failure>,
    ) -> Result<Option<T>, Failure> {
        loop {
            let found = self.answer(look())?.flatten();
            if found.is_some() || self.is_late() {
                return Ok(found);
            }
            self.pause_blocking(client)?;
        }
    }

    /// Returns the answer to a request, or `None` in an outage that the wait outlasts.
    pub(crate) fn answer<T>(&mut self, outcome: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match outcome {
            Ok(answer) => {
                self.end_outage();
                Ok(Some(answer))
            }
            Err(failure) => self.outlast(failure).map(|()| None),
        }
    }

    /// Returns `failure` if it is final, or if the outage has lasted too long.
    pub(crate) fn outlast(&mut self, failure: Failure) -> Outcome {
        if passing(&failure).is_none() {
            return Err(failure);
        }
        let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
        // If both limits have passed, the caller reports the deadline.
        if lost_at.elapsed() >= OUTAGE_MAX && !self.is_late() {
            return Err(failure);
        }
        Ok(())
    }

    pub(crate) fn end_outage(&mut self) {
        self.lost_at = None;
    }

    pub fn waited(&self) -> Millis {
        Millis(self.clock.mono().0)
    }

    pub fn is_late(&self) -> bool {
        self.limit.0 > 0 && self.waited().0 >= self.limit.0
    }

    /// Returns the limit for another wait with the same deadline.
    pub(crate) fn time_left(&self) -> Millis {
        if self.limit.0 == 0 {
            return self.limit;
        }
        Millis(self.limit.0.saturating_sub(self.waited().0).max(1))
    }

    /// Makes the next pause no longer than `pause`.
    pub(crate) fn hurry(&mut self, pause: Duration) {
        self.pace.shorten(pause);
    }

    /// Pauses inside a future, which Ctrl-C ends as a whole.
    pub(crate) async fn pause(&mut self) {
        sleep(self.next_pause()).await;
    }

    /// Pauses between blocking calls. Ctrl-C ends the process, or fails the pause if the command
    /// catches it. To begin catching it here would disable it in a later question or build.
    pub fn pause_blocking(&mut self, client: &Client) -> Outcome {
        let pause = async {
            self.pause().await;
            Ok(())
        };
        if client.catches_interrupts() {
            client.until_interrupted(pause).unwrap_or_else(|| Err(canceled()))
        } else {
            client.block_on(pause)
        }
    }

    /// Pauses a command that has no client, or that ignores Ctrl-C.
    #[expect(clippy::disallowed_methods, reason = "a command runs on one thread")]
    pub fn pause_thread(&mut self) {
        std::thread::sleep(self.next_pause());
    }

    fn next_pause(&mut self) -> Duration {
        let pause = self.pace.next_pause();
        // With real sockets, tokio's paused clock would skip to the timeout of each request.
        if cfg!(test) { Duration::ZERO } else { pause }
    }
}

/// Ends a wait after `limit`, even in the middle of a request. A `limit` of 0 waits forever.
pub(crate) async fn within<T>(limit: Millis, wait: impl Future<Output = T>) -> Option<T> {
    let limit = if limit.0 == 0 { Duration::MAX } else { limit.std() };
    timeout(limit, wait).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Globals;
    use jaco_model::{ErrorCode, Fault};
    use tokio::time::advance;

    const PACE: Pace = Pace::every_ms(100);

    fn lost() -> Failure {
        Fault::new(ErrorCode::Unreachable, "lost").into()
    }

    #[test]
    fn a_wait_finds_its_value_after_an_outage() {
        let client = Client::new(&Globals::plain()).unwrap();
        let mut looks = [Ok(None), Err(lost()), Ok(None), Ok(Some(7))].into_iter();
        let found = Waiter::without_deadline(PACE).until(&client, || looks.next().unwrap());
        assert_eq!(found.unwrap(), Some(7));
    }

    #[tokio::test(start_paused = true)]
    async fn each_outage_has_its_own_time() {
        let mut waiter = Waiter::without_deadline(PACE);
        for _ in 0..2 {
            waiter.answer(Ok(())).unwrap();
            waiter.outlast(lost()).unwrap();
            advance(Duration::from_secs(299)).await;
            waiter.outlast(lost()).unwrap();
        }
        advance(Duration::from_secs(1)).await;
        assert!(waiter.outlast(lost()).unwrap_err().is(ErrorCode::Unreachable));
        assert_eq!(waiter.time_left().0, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_goes_before_an_outage_of_the_same_length() {
        let mut waiter = Waiter::new(PACE, Millis::secs(300));
        waiter.outlast(lost()).unwrap();
        assert!(!waiter.is_late());
        advance(OUTAGE_MAX).await;
        waiter.outlast(lost()).unwrap();
        assert!(waiter.is_late());
        assert_eq!(waiter.time_left().0, 1, "0 would wait forever");
    }
}
