//! Holds clients while the only replica of a service is replaced stop-first.

use std::time::Duration;
use tokio::sync::Semaphore;

/// Five seconds for the old replica's last requests, and ten for the new one's start.
const MAX_HOLD: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Limits the held clients per node. Further clients are rejected immediately, so that a slow start
/// does not use up the connections of other services.
static PERMITS: Semaphore = Semaphore::const_new(1_024);

/// Waits until `awaits_successor` returns false or a limit is reached.
pub(crate) async fn hold_while(awaits_successor: impl Fn() -> bool) {
    let Some(Ok(_permit)) = awaits_successor().then(|| PERMITS.try_acquire()) else { return };
    let until = tokio::time::Instant::now() + MAX_HOLD;
    while awaits_successor() && tokio::time::Instant::now() < until {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
