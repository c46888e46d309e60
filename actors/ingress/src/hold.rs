//! Holds clients while the only replica of a service is replaced stop-first.

use std::time::Duration;
use tokio::sync::Semaphore;

/// Five seconds for the old replica's last requests, and ten for the new one's start.
const LIMIT: Duration = Duration::from_secs(15);

const POLL: Duration = Duration::from_millis(20);

/// The clients that one node holds. More are refused at once, so that a slow starter does not use up
/// the connections of other services.
static PLACES: Semaphore = Semaphore::const_new(1_024);

/// Waits while `awaits_successor` holds, within the limits.
pub(crate) async fn hold_while(awaits_successor: impl Fn() -> bool) {
    let Some(Ok(_place)) = awaits_successor().then(|| PLACES.try_acquire()) else { return };
    let until = tokio::time::Instant::now() + LIMIT;
    while awaits_successor() && tokio::time::Instant::now() < until {
        tokio::time::sleep(POLL).await;
    }
}
