//! Sends raft messages to one peer, for as long as it is a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use jaco_wire::peer::{Frame, Purpose};
use tokio::time::Instant;

use crate::transport::dial::{Connection, dial};
use crate::transport::frames::ConnectionError;
use crate::transport::peer::Peer;
use crate::transport::shared::Shared;

/// Maximum bytes of messages per frame.
const BATCH: usize = 1 << 20;

/// Connects on demand. After a failure the queued messages are dropped and the loss is reported.
pub(super) async fn run(shared: Arc<Shared>, peer: Arc<Peer>) {
    let mut backoff = shared.backoff();
    loop {
        peer.queue.wait().await;
        let started = Instant::now();
        if let Ok(connection) = dial(&shared, &peer, Purpose::Raft).await {
            let Err(error) = pump(&shared, &peer, connection).await;
            if error.is_violation() {
                shared.violation(peer.raft_id, "a frame on a send-only connection");
            }
            tracing::debug!(node = %peer.node, %error, "raft connection closed");
            if started.elapsed() > shared.config.limits.backoff_max {
                backoff.reset();
            }
        }
        let lost = u64::try_from(peer.queue.clear()).unwrap_or(u64::MAX);
        shared.counters.dropped_messages.fetch_add(lost, Ordering::Relaxed);
        shared.report_unreachable(&peer);
        shared.back_off(&peer, &mut backoff, started.elapsed()).await;
    }
}

/// Sends messages until the connection ends.
async fn pump(shared: &Shared, peer: &Peer, connection: Connection) -> Result<!, ConnectionError> {
    let Connection { mut reader, mut writer, id } = connection;
    let write = async {
        loop {
            let batch = peer.queue.take(BATCH).await;
            let size = u64::try_from(batch.len()).unwrap_or(u64::MAX);
            if let Err(error) = writer.write(Frame::Raft(batch)).await {
                shared.counters.dropped_messages.fetch_add(size, Ordering::Relaxed);
                return error;
            }
        }
    };
    // The peer never sends on this connection; reading detects that it was closed.
    let read = async {
        match reader.next().await {
            Ok(_) => ConnectionError::UnexpectedFrame("a frame on a send-only connection"),
            Err(error) => error,
        }
    };
    Err(tokio::select! {
        error = write => error,
        error = read => error,
        () = shared.revoked(&id, Some(peer.raft_id)) => ConnectionError::Closed,
    })
}
