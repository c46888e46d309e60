//! Task that maintains the outgoing RPC connection to one peer.

use std::sync::Arc;

use jaco_wire::peer::{Frame, Purpose};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::Receiver;
use tokio::time::Instant;

use crate::transport::dial::{Connection, dial};
use crate::transport::frames::{ConnectionError, FrameReader, FrameWriter};
use crate::transport::outbox::Outgoing;
use crate::transport::peer::Peer;
use crate::transport::rpc_client::ConnectionState;
use crate::transport::shared::Shared;

/// Connects on demand. A connection failure fails all open requests.
pub(super) async fn run(shared: Arc<Shared>, peer: Arc<Peer>, mut requests: Receiver<Outgoing>) {
    let mut backoff = shared.backoff();
    while let Some(first) = requests.recv().await {
        if !matches!(first.frame, Frame::Call(_)) {
            // Drop leftover frames of a closed connection.
            continue;
        }
        let started = Instant::now();
        if let Ok(connection) = dial(&shared, &peer, Purpose::Calls).await {
            let Err(error) = pump(&shared, &peer, connection, first, &mut requests).await;
            if error.is_violation() {
                shared.violation(peer.raft_id, "an invalid RPC response");
            }
            tracing::debug!(node = %peer.node, %error, "rpc connection closed");
            // Only a connection that lasted resets the back-off, in case the peer is flapping.
            if started.elapsed() > shared.config.limits.backoff_max {
                backoff.reset();
            }
        }
        peer.calls.fail_all(ConnectionState::BackingOff);
        // The queued frames belong to the requests that just failed.
        while requests.try_recv().is_ok() {}
        shared.back_off(&peer, &mut backoff, started.elapsed()).await;
        peer.calls.set_usable();
    }
}

/// Sends requests and receives responses until the connection ends.
async fn pump(
    shared: &Shared,
    peer: &Peer,
    connection: Connection,
    first: Outgoing,
    requests: &mut Receiver<Outgoing>,
) -> Result<!, ConnectionError> {
    let Connection { mut reader, mut writer, id } = connection;
    Err(tokio::select! {
        error = send(peer, &mut writer, first, requests) => error,
        error = receive(shared, peer, &mut reader) => error,
        () = shared.revoked(&id, Some(peer.raft_id)) => ConnectionError::Closed,
    })
}

async fn send<W: AsyncWrite + Unpin>(
    peer: &Peer,
    writer: &mut FrameWriter<W>,
    first: Outgoing,
    requests: &mut Receiver<Outgoing>,
) -> ConnectionError {
    let is_wanted = |outgoing: &Outgoing| match &outgoing.frame {
        Frame::Call(request) => peer.calls.mark_sent(request.id),
        _ => true,
    };
    let mut next = Some(first);
    while let Some(outgoing) = next {
        if is_wanted(&outgoing) {
            let waiting = || {
                let mut rest = std::iter::from_fn(|| requests.try_recv().ok());
                Some(rest.find(is_wanted)?.frame)
            };
            if let Err(error) = writer.write_with(outgoing.frame, waiting).await {
                return error;
            }
        }
        next = requests.recv().await;
    }
    ConnectionError::Closed
}

async fn receive<R: AsyncRead + Unpin>(
    shared: &Shared,
    peer: &Peer,
    reader: &mut FrameReader<R>,
) -> ConnectionError {
    loop {
        let frame = match reader.next().await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        peer.record_contact(shared.clock.mono());
        let Frame::Answer { id, outcome } = frame else {
            return ConnectionError::UnexpectedFrame("expected a response");
        };
        peer.calls.complete(id, outcome);
    }
}
