//! Receives a snapshot and replies once it is installed.

use std::time::Duration;

use jaco_raft_core::eraftpb::Message;
use jaco_wire::peer::Frame;
use tokio::io::AsyncRead;

use crate::transport::dial::Connection;
use crate::transport::frames::{ConnectionError, FrameReader};
use crate::transport::raft_filter::{self, Channel};
use crate::transport::shared::Shared;

/// Serves a connection for a snapshot.
pub(super) async fn serve(
    shared: &Shared,
    connection: &mut Connection,
    raft_id: u64,
) -> Result<(), ConnectionError> {
    let permit = shared.receiving.try_acquire(connection.id.node_id.clone(), 1);
    let installed = match &permit {
        None => false,
        Some(_) => match receive(shared, &mut connection.reader, raft_id).await? {
            Some(message) => shared.handler.snapshot(message).await,
            None => false,
        },
    };
    drop(permit);
    connection.writer.write(Frame::SnapshotEnd { installed }).await?;
    // Let the sender close first; closing here could reset the connection and discard the reply.
    let time_limit = shared.config.limits.handshake_timeout;
    let _ = connection.reader.next_within(time_limit).await;
    connection.writer.finish().await;
    Ok(())
}

/// Receives the message and its data. Returns `None` if the snapshot is rejected.
async fn receive<R: AsyncRead + Unpin>(
    shared: &Shared,
    reader: &mut FrameReader<R>,
    raft_id: u64,
) -> Result<Option<Message>, ConnectionError> {
    let limits = &shared.config.limits;
    let Frame::SnapshotBegin { message, size } =
        reader.next_within(limits.snapshot_idle_timeout).await?
    else {
        return Err(ConnectionError::UnexpectedFrame("expected a snapshot"));
    };
    let mut message =
        match raft_filter::accept(&message, raft_id, shared.config.raft_id, Channel::Snapshot) {
            Ok(message) => message,
            Err(what) => {
                shared.violation(raft_id, what);
                return Ok(None);
            }
        };
    if size > limits.snapshot_bytes {
        tracing::warn!(raft_id, size, "snapshot rejected as too large");
        return Ok(None);
    }
    let data = collect(reader, size, limits.snapshot_idle_timeout).await?;
    message.snapshot.get_or_insert_default().data = data;
    Ok(Some(message))
}

/// Reads the chunks. The buffer grows as data arrives, because `size` is untrusted.
async fn collect<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    size: u64,
    time_limit: Duration,
) -> Result<Vec<u8>, ConnectionError> {
    let mut data = Vec::new();
    let len = |data: &Vec<u8>| u64::try_from(data.len()).unwrap_or(u64::MAX);
    while len(&data) < size {
        let Frame::SnapshotChunk { offset, data: part } = reader.next_within(time_limit).await?
        else {
            return Err(ConnectionError::UnexpectedFrame("expected a snapshot chunk"));
        };
        let end = len(&data).saturating_add(len(&part));
        if offset != len(&data) || part.is_empty() || end > size {
            return Err(ConnectionError::UnexpectedFrame(
                "a snapshot chunk with a bad offset or size",
            ));
        }
        data.extend_from_slice(&part);
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_wire::peer::encode_frame;
    use std::assert_matches;

    async fn collect_from(parts: &[(u64, usize)], size: u64) -> Result<Vec<u8>, ConnectionError> {
        let frames = parts.iter().flat_map(|(offset, len)| {
            encode_frame(Frame::SnapshotChunk { offset: *offset, data: vec![7; *len] }).unwrap()
        });
        let bytes: Vec<u8> = frames.collect();
        collect(&mut FrameReader::new(bytes.as_slice()), size, Duration::from_secs(60)).await
    }

    #[tokio::test]
    async fn parts_have_to_fit() {
        assert_eq!(collect_from(&[(0, 3), (3, 2)], 5).await.unwrap(), [7; 5]);
        assert!(collect_from(&[], 0).await.unwrap().is_empty());
        for bad in [&[(0, 3), (2, 2)][..], &[(1, 4)], &[(0, 6)], &[(0, 0)], &[(u64::MAX, 1)]] {
            let refused = collect_from(bad, 5).await;
            assert!(refused.is_err_and(|error| error.is_violation()), "{bad:?}");
        }
        assert_matches!(collect_from(&[(0, 3)], 5).await, Err(ConnectionError::Closed));
        assert!(collect_from(&[(0, 3)], u64::MAX).await.is_err(), "nothing is reserved for claims");
    }
}
