//! Sends a snapshot on a dedicated connection and reports the result.

use jaco_kit::task;
use std::sync::Arc;
use std::time::Duration;

use jaco_raft_core::encode_message;
use jaco_raft_core::eraftpb::Message;
use jaco_wire::peer::{Frame, Purpose};
use tokio::time::timeout;

use crate::transport::config::Handler;
use crate::transport::counters::count;
use crate::transport::dial::{Connection, dial};
use crate::transport::frames::{ConnectionError, FrameWriter};
use crate::transport::peer::Peer;
use crate::transport::shared::Shared;

const CHUNK: usize = 1 << 20;

/// Reports the result when dropped, so that an aborted task also reports exactly once.
struct ReportOnDrop {
    handler: Arc<dyn Handler>,
    raft_id: u64,
    installed: bool,
}

impl Drop for ReportOnDrop {
    fn drop(&mut self) {
        self.handler.snapshot_reported(self.raft_id, self.installed);
    }
}

/// Starts the transfer in the background. The handler always receives the result.
pub(super) fn send(shared: &Arc<Shared>, message: Message) {
    let raft_id = message.to;
    let report = ReportOnDrop { handler: shared.handler.clone(), raft_id, installed: false };
    let peer = shared.peer_by_raft_id(raft_id);
    // Only one snapshot at a time is sent to a peer.
    let permitted = peer.clone().zip(shared.sending.try_acquire(raft_id, 1));
    let task_shared = shared.clone();
    let task = shared.runtime.spawn(task::isolated("snapshot-transfer", async move {
        // Move the whole guard into the task, not just the field that is assigned below.
        let mut report = report;
        let shared = task_shared;
        if let Some((peer, permit)) = permitted {
            let sent = transfer(&shared, &peer, message).await;
            tracing::info!(node = %peer.node, installed = ?sent, "snapshot sent");
            report.installed = matches!(sent, Some(true));
            // Release the permit first, because the report may trigger the next snapshot.
            drop(permit);
        }
        if report.installed {
            count(&shared.counters.snapshots_sent);
        }
    }));
    if let Some(peer) = peer {
        peer.register_task(task.abort_handle());
    }
}

/// Returns true if the peer installed the snapshot, or `None` on a connection error or timeout.
async fn transfer(shared: &Shared, peer: &Peer, mut message: Message) -> Option<bool> {
    let data = message
        .snapshot
        .as_mut()
        .map(|snapshot| std::mem::take(&mut snapshot.data))
        .unwrap_or_default();
    let head = encode_message(&message);
    let connection = dial(shared, peer, Purpose::Snapshot).await.ok()?;
    let Connection { mut reader, mut writer, id } = connection;
    let time_limit = shared.config.limits.snapshot_idle_timeout;
    let exchange = async {
        tokio::select! {
            // An early reply is a rejection.
            early = reader.next() => return early,
            sent = write_all(&mut writer, head, &data, time_limit) => sent?,
        }
        reader.next_within(time_limit).await
    };
    let response = tokio::select! {
        response = exchange => response,
        () = shared.revoked(&id, Some(peer.raft_id)) => Err(ConnectionError::Closed),
    };
    match response {
        Ok(Frame::SnapshotEnd { installed }) => {
            peer.record_contact(shared.clock.mono());
            writer.finish().await;
            Some(installed)
        }
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(node = %peer.node, %error, "snapshot not delivered");
            None
        }
    }
}

async fn write_all<W: tokio::io::AsyncWrite + Unpin>(
    writer: &mut FrameWriter<W>,
    message: Vec<u8>,
    data: &[u8],
    time_limit: Duration,
) -> Result<(), ConnectionError> {
    let size = u64::try_from(data.len()).unwrap_or(u64::MAX);
    writer.write(Frame::SnapshotBegin { message, size }).await?;
    let mut offset = 0;
    for part in data.chunks(CHUNK) {
        let chunk = Frame::SnapshotChunk { offset, data: part.to_vec() };
        timeout(time_limit, writer.write(chunk)).await.unwrap_or(Err(ConnectionError::Closed))?;
        offset += u64::try_from(part.len()).unwrap_or(u64::MAX);
    }
    Ok(())
}
