//! Tells a quiet session from a lost one, which TCP may take a quarter of an hour to do.

use jaco_endpoints::frame::{Control, Frame};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

/// The silence after which a client counts as lost.
pub const CLIENT_SILENCE_MAX: Duration = Duration::from_mins(1);

const PING_EVERY: Duration = Duration::from_secs(2);

/// Returns the next frame to send, which is a ping if there is nothing else.
pub async fn next_or_ping(frames: &mut Receiver<Frame>) -> Option<Frame> {
    timeout(PING_EVERY, frames.recv()).await.unwrap_or(Some(Control::Ping.into()))
}

/// Waits for a read. Returns `None` if the other end is silent for `limit`.
pub async fn unless_silent<F: Future>(limit: Duration, read: F) -> Option<F::Output> {
    let mut read = pin!(read);
    // In steps, so that the time in which this process was suspended does not count.
    for _ in 0..limit.as_secs() {
        if let Ok(output) = timeout(Duration::from_secs(1), &mut read).await {
            return Some(output);
        }
    }
    None
}
