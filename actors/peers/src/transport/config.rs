//! Configuration and limits of the transport, and the [`Handler`] for incoming traffic.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use jaco_model::{ClusterId, NodeId};
use jaco_raft_core::eraftpb::Message;
use jaco_wire::peer::{Method, Refusal};

/// Identity and listen address of this member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the peer port; port 0 takes any free one.
    pub listen: SocketAddr,
    pub cluster_id: ClusterId,
    /// Incremented by each cluster recovery. Members of other epochs are rejected.
    pub epoch: u64,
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
    /// Open streams per RPC connection. Below `calls`, because peers before version 0.6 send calls
    /// and streams over the same connection.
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
            snapshot_idle_timeout: Duration::from_secs(600),
            report_interval: Duration::from_millis(100),
        }
    }
}

/// Callbacks for incoming traffic. They run on the transport's thread and must not block.
///
/// The sender is always an authenticated member, but the content is not validated.
pub trait Handler: Send + Sync + 'static {
    /// Handles a raft message whose type and `from` field have been checked.
    fn raft_message(&self, message: Message);

    /// Handles a complete snapshot. Resolves to true if it was installed.
    fn snapshot(&self, message: Message) -> BoxFuture<'static, bool>;

    /// Messages to a member were lost.
    fn unreachable(&self, raft_id: u64);

    /// Reports the result of an outgoing snapshot, exactly once per snapshot.
    fn snapshot_reported(&self, raft_id: u64, installed: bool);

    /// Reports a protocol violation by a peer. The offending message was dropped.
    fn violation(&self, raft_id: u64, what: &'static str);

    /// Handles a call. An error is sent to the caller as the reason for rejection.
    fn call(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> BoxFuture<'static, Result<Vec<u8>, String>>;

    /// Opens a stream for a peer. An error item ends the stream.
    fn stream(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, String>>;

    /// Reports that a peer rejected our hello. `epoch` is the peer's epoch.
    fn refused(&self, node: &NodeId, why: Refusal, epoch: u64) {
        let _ = (node, why, epoch);
    }
}
