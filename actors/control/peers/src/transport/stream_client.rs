//! Opens streams to a peer, each on a connection of its own.

use jaco_kit::task;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::StreamExt;
use jaco_model::NodeId;
use jaco_wire::peer::{Frame, Method, Purpose, Refusal, Request};
use tokio::sync::Semaphore;

use crate::transport::call_error::CallError;
use crate::transport::dial::{Connection, DialError, dial};
use crate::transport::frames::ConnectionError;
use crate::transport::peer::Peer;
use crate::transport::shared::Shared;
use crate::transport::stream::{self, ByteStream, ItemSender};

/// Concurrent handshakes of streams to one peer. The peer learns a connection's purpose only after
/// the handshake, so this side must leave its handshake limit to raft and calls.
const HANDSHAKES: usize = 4;

/// The state of dialling one peer for streams.
#[derive(Debug)]
pub(super) struct Streams {
    handshakes: Semaphore,
    failed_dials: AtomicU64,
}

impl Default for Streams {
    fn default() -> Streams {
        Streams { handshakes: Semaphore::new(HANDSHAKES), failed_dials: AtomicU64::new(0) }
    }
}

/// Starts a stream and returns the peer's direction. Dropping that closes the connection.
pub(super) fn open(
    shared: &Arc<Shared>,
    node: &NodeId,
    method: Method,
    payload: Vec<u8>,
    input: ByteStream,
) -> Result<ByteStream, CallError> {
    let peer = shared.peer(node).ok_or(CallError::Unreachable)?;
    let permit = shared.streams.try_acquire((node.clone(), method), shared.config.limits.streams);
    let permit = permit.ok_or(CallError::TooMany)?;
    let request = Request { id: 0, method: method.number(), payload, timeout_ms: 0 };
    let (sender, output) = stream::queue();
    let own_runtime = shared.handler.stream_runtime(method);
    let runtime = own_runtime.as_ref().unwrap_or(&shared.stream_runtime);
    let task = runtime.spawn(task::isolated("outgoing-stream", {
        let shared = shared.clone();
        let peer = peer.clone();
        async move {
            let ended = match connect(&shared, &peer).await {
                Ok(connection) => run(&shared, connection, request, input, &sender).await,
                Err(error) => Err(error),
            };
            // The reader may be gone.
            let _ = sender.send(ended.err().map(Err)).await;
        }
    }));
    peer.register_task(task.abort_handle());
    let guards = (permit, task::AbortOnDrop::of(&task));
    Ok(output.inspect(move |_| _ = &guards).boxed())
}

async fn connect(shared: &Shared, peer: &Peer) -> Result<Connection, CallError> {
    let streams = &peer.streams;
    let failed_before = streams.failed_dials.load(Relaxed);
    let _handshake = streams.handshakes.acquire().await;
    // Otherwise the streams that wait for a dead peer would time out one after another.
    if streams.failed_dials.load(Relaxed) != failed_before {
        return Err(CallError::Unreachable);
    }
    match dial(shared, peer, Purpose::Stream).await {
        Ok(connection) => connection.for_stream().map_err(|_| CallError::Unreachable),
        Err(DialError::Refused { why: Refusal::TooMany }) => Err(CallError::TooMany),
        Err(_) => {
            streams.failed_dials.fetch_add(1, Relaxed);
            Err(CallError::Unreachable)
        }
    }
}

/// Sends the header frame, then runs both directions to their ends.
async fn run(
    shared: &Shared,
    connection: Connection,
    request: Request,
    input: ByteStream,
    output: &ItemSender,
) -> Result<(), CallError> {
    let Connection { mut reader, mut writer, id } = connection;
    let both = async {
        writer.write(Frame::OpenStream(request)).await?;
        tokio::try_join!(stream::send(&mut writer, input), stream::receive(&mut reader, output))
    };
    let ended = tokio::select! {
        ended = both => ended,
        () = shared.revoked(&id, None) => Err(ConnectionError::Closed),
    };
    ended.map(drop).map_err(|error| {
        tracing::debug!(node = %id.node_id, %error, "stream was cut");
        CallError::Closed
    })
}
