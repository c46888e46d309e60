//! Configuration and limits of the transport, and the [`Handler`] for incoming traffic.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, ready};
use jaco_model::entity::Lineage;
use jaco_model::{ClusterId, ErrorCode, Fault, NodeId};
use jaco_raft_core::eraftpb::Message;
use jaco_wire::peer::{Method, Refusal};

use crate::transport::call_error::{CallError, CallResult};
use crate::transport::stream::ByteStream;

/// Identity and listen address of this member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the peer port; port 0 takes any free one.
    pub listen: SocketAddr,
    pub cluster_id: ClusterId,
    /// Members of other lineages are rejected.
    pub lineage: Lineage,
    pub me: NodeId,
    pub raft_id: u64,
    pub limits: Limits,
}

/// Size limits and timeouts of the transport. The daemon uses the defaults.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Queued raft messages per peer.
    pub queue_messages: usize,
    /// Bytes of queued raft messages per peer.
    pub queue_bytes: usize,
    /// Open requests per RPC connection.
    pub calls: usize,
    /// Open streams of one method to one peer.
    pub streams: usize,
    /// Payload bytes per RPC connection; applies separately to queued and to in-progress payloads.
    pub call_bytes: u32,
    /// Unauthenticated connections per IP address.
    pub handshakes_per_address: usize,
    /// Unauthenticated connections in total.
    pub handshakes: usize,
    /// Bytes read from a connection before it is authenticated.
    pub handshake_bytes: usize,
    /// Applies separately to the TLS handshake and the hello exchange.
    pub handshake_timeout: Duration,
    /// Timeout of the TCP connect.
    pub connect_timeout: Duration,
    /// Initial reconnect delay; doubles with each failure.
    pub backoff_first: Duration,
    /// Maximum reconnect delay.
    pub backoff_max: Duration,
    /// Maximum size of an incoming snapshot.
    pub snapshot_bytes: u64,
    /// Concurrent incoming snapshots.
    pub snapshots: usize,
    /// A snapshot transfer is aborted after this long without progress.
    pub snapshot_idle_timeout: Duration,
    /// Minimum interval between reports that a peer is unreachable.
    pub report_interval: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            queue_messages: 1_024,
            queue_bytes: 8 << 20,
            calls: 1_024,
            streams: 768,
            call_bytes: 64 << 20,
            handshakes_per_address: 64,
            handshakes: 1_024,
            handshake_bytes: 16 << 10,
            handshake_timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(2),
            backoff_first: Duration::from_millis(100),
            backoff_max: Duration::from_secs(2),
            snapshot_bytes: 1 << 30,
            snapshots: 2,
            snapshot_idle_timeout: Duration::from_mins(10),
            report_interval: Duration::from_millis(100),
        }
    }
}

/// Callbacks for incoming traffic. They run on the transport's threads and must not block.
///
/// The sender is always an authenticated member, but the content is not validated. The defaults ignore
/// or reject everything, as a node does while it rejoins.
pub trait Handler: Send + Sync + 'static {
    /// Handles a raft message whose type and `from` field have been checked.
    fn raft_message(&self, _message: Message) {}

    /// Handles a complete snapshot. Resolves to true if it was installed.
    fn snapshot(&self, _message: Message) -> BoxFuture<'static, bool> {
        Box::pin(ready(false))
    }

    /// Messages to a member were lost.
    fn unreachable(&self, _raft_id: u64) {}

    /// A member has opened its connection for calls, as it does when it starts.
    fn connected(&self) {}

    /// Reports the result of an outgoing snapshot, exactly once per snapshot.
    fn snapshot_reported(&self, _raft_id: u64, _installed: bool) {}

    /// Reports a protocol violation by a peer. The offending message was dropped.
    fn violation(&self, _raft_id: u64, _what: &'static str) {}

    /// Handles a call.
    fn call(&self, _from: NodeId, _: Method, _payload: Vec<u8>) -> BoxFuture<'static, CallResult> {
        Box::pin(ready(Err(rejoining())))
    }

    /// Handles a stream: receives the caller's direction and returns the other.
    fn stream(
        &self,
        _from: NodeId,
        _: Method,
        _payload: Vec<u8>,
        _input: ByteStream,
    ) -> ByteStream {
        rejoining().into_stream()
    }

    /// Returns the event loop for the streams of a method, if that is not the transport's own.
    fn stream_runtime(&self, _: Method) -> Option<tokio::runtime::Handle> {
        None
    }

    /// Reports that a peer rejected our hello, or that we rejected the peer's for its lineage.
    /// `epoch` is the peer's epoch.
    fn refused(&self, _node: &NodeId, _why: Refusal, _epoch: u64) {}
}

fn rejoining() -> CallError {
    Fault::new(ErrorCode::NodeFenced, "this node is rejoining").into()
}
