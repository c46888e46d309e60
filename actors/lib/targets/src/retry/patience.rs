//! [`Patience`]: the time for which a caller waits for a server, and the cause of its wait.

use jaco_model::Fault;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// The time for which each request of a caller is repeated. Clones share everything.
#[derive(Clone, Debug)]
pub struct Patience(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: Duration,
    is_hurried: AtomicBool,
    /// A server that has refused every connection is off or misnamed, and gets only a brief wait.
    was_reached: AtomicBool,
    waits: watch::Sender<Waits>,
}

/// The requests that wait.
#[derive(Debug, Default)]
struct Waits {
    count: usize,
    /// The last failure of any of them.
    cause: Option<Fault>,
}

/// The wait of one request, which ends when it is dropped.
pub(super) struct Wait<'a>(&'a watch::Sender<Waits>);

impl Patience {
    /// The limit for a request whose answer a user awaits.
    pub const BRIEF: Duration = Duration::from_secs(10);

    /// The limit for work in the background. restic has the same.
    pub const LASTING: Duration = Duration::from_mins(15);

    pub fn brief() -> Patience {
        Patience::up_to(Patience::BRIEF)
    }

    pub fn lasting() -> Patience {
        Patience::up_to(Patience::LASTING)
    }

    /// Waits for `limit`, within the bounds of [`Patience::BRIEF`] and [`Patience::LASTING`].
    pub fn up_to(limit: Duration) -> Patience {
        Patience(Arc::new(Shared {
            limit: limit.clamp(Patience::BRIEF, Patience::LASTING),
            is_hurried: false.into(),
            was_reached: false.into(),
            waits: watch::Sender::default(),
        }))
    }

    /// Makes all waits brief while something else would suffer from them.
    pub fn set_hurried(&self, is_hurried: bool) {
        self.0.is_hurried.store(is_hurried, Ordering::Relaxed);
    }

    /// Returns the failure because of which a request waits now.
    pub fn cause(&self) -> Option<Fault> {
        self.0.waits.borrow().cause.clone()
    }

    /// Returns [`Patience::cause`] as soon as it differs from `known`.
    pub async fn next_cause(&self, known: Option<&Fault>) -> Option<Fault> {
        let mut waits = self.0.waits.subscribe();
        let changed = waits.wait_for(|waits| waits.cause.as_ref() != known).await;
        changed.expect("the sender is a part of self").cause.clone()
    }

    pub(super) fn set_reached(&self) {
        self.0.was_reached.store(true, Ordering::Relaxed);
    }

    pub(super) fn limit(&self) -> Duration {
        let is_hurried = self.0.is_hurried.load(Ordering::Relaxed);
        let was_reached = self.0.was_reached.load(Ordering::Relaxed);
        if was_reached && !is_hurried { self.0.limit } else { Patience::BRIEF }
    }

    pub(super) fn begin_wait(&self) -> Wait<'_> {
        self.0.waits.send_modify(|waits| waits.count += 1);
        Wait(&self.0.waits)
    }
}

impl Wait<'_> {
    pub(super) fn set_cause(&self, cause: Fault) {
        self.0.send_modify(|waits| {
            if waits.cause.is_none() {
                tracing::warn!(cause = cause.message, "waiting for a backup target");
            }
            waits.cause = Some(cause);
        });
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waits| {
            waits.count -= 1;
            if waits.count == 0 {
                waits.cause = None;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::ErrorCode;

    #[test]
    fn the_cause_stays_until_the_last_wait_ends() {
        let patience = Patience::lasting();
        let away = Fault::new(ErrorCode::TargetUnavailable, "away");
        let [first, second] = [(); 2].map(|()| patience.begin_wait());
        first.set_cause(away.clone());
        drop(first);
        assert_eq!(patience.cause(), Some(away));
        drop(second);
        assert_eq!(patience.cause(), None);
    }
}
