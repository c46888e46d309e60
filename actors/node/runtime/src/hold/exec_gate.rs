//! Keeps a pause and the start of a command in the same container apart.
//!
//! The engine refuses a command in a paused container, and a pause that meets a start can deadlock
//! it (`frozen_exec.rs`). Each container therefore has a read-write lock: starts share it, and a
//! pause has it alone. The lock is fair, so frequent commands cannot starve a pause. A command that
//! has started holds nothing, and is frozen with the other processes.

use crate::process::NotStarted;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::sleep;

const RETRIES: u32 = 10;
const RETRY_EVERY: Duration = Duration::from_millis(100);

/// The lock of each container that is paused or starts a command, by the engine's id.
#[derive(Debug, Default)]
pub(super) struct ExecGates(Mutex<BTreeMap<String, Weak<RwLock<()>>>>);

/// Delays each pause of a container, until it is dropped.
#[derive(Debug)]
pub struct ExecPermit {
    _shared: OwnedRwLockReadGuard<()>,
}

/// Delays each start of a command in a container, until it is dropped.
pub(super) type ClosedGate = OwnedRwLockWriteGuard<()>;

impl ExecGates {
    /// Waits for the end of a pause.
    pub(super) async fn enter(&self, container: &str) -> ExecPermit {
        ExecPermit { _shared: self.of(container).read_owned().await }
    }

    /// Waits for the commands that are starting.
    pub(super) async fn close(&self, container: &str) -> ClosedGate {
        self.of(container).write_owned().await
    }

    /// Returns `None` if a command is starting, or if the gate is closed already.
    pub(super) fn try_close(&self, container: &str) -> Option<ClosedGate> {
        self.of(container).try_write_owned().ok()
    }

    fn of(&self, container: &str) -> Arc<RwLock<()>> {
        let mut gates = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        gates.retain(|_, gate| gate.strong_count() > 0);
        if let Some(gate) = gates.get(container).and_then(Weak::upgrade) {
            return gate;
        }
        let gate = Arc::default();
        gates.insert(container.to_owned(), Arc::downgrade(&gate));
        gate
    }
}

/// Repeats a start that the engine refuses because of a pause, for a second. A busy engine handles
/// the event of a short pause after the unpause, and takes the container for paused until it has
/// handled the next event.
pub(super) async fn retry_while_paused<T, Start>(start: impl Fn() -> Start) -> Result<T, NotStarted>
where
    Start: Future<Output = Result<T, NotStarted>>,
{
    for _ in 0..RETRIES {
        match start().await {
            Err(refusal) if refusal.is_paused() => sleep(RETRY_EVERY).await,
            outcome => return outcome,
        }
    }
    start().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_start_outlasts_the_late_event_of_a_pause_but_not_a_pause_of_the_user() {
        let paused = || NotStarted::Refused("cannot exec in a paused container".to_owned());
        let start_with_pause_of = async |pause: Duration| {
            let ends_at = Instant::now() + pause;
            let start = async || if Instant::now() < ends_at { Err(paused()) } else { Ok(()) };
            retry_while_paused(start).await
        };
        assert_eq!(start_with_pause_of(Duration::from_millis(300)).await, Ok(()));
        assert_eq!(start_with_pause_of(Duration::from_secs(2)).await, Err(paused()));
    }

    #[tokio::test]
    async fn a_pause_waits_for_earlier_starts_and_later_ones_wait_for_it() {
        let gates = ExecGates::default();
        let earlier = gates.enter("db").await;
        let mut pause = pin!(gates.close("db"));
        assert!(pause.as_mut().now_or_never().is_none());
        let mut later = pin!(gates.enter("db"));
        assert!(later.as_mut().now_or_never().is_none());
        assert!(gates.enter("web").now_or_never().is_some());

        drop(earlier);
        let closed = pause.now_or_never().unwrap();
        assert!(later.as_mut().now_or_never().is_none());
        drop(closed);
        assert!(later.now_or_never().is_some());
    }
}
