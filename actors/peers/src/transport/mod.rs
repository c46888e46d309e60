//! The transport between members: raft messages, snapshots, calls and streams.
//!
//! It runs on a dedicated thread, so that it and the rest of the daemon cannot starve each other.
//! Up to three connections per peer are opened on demand: one for raft messages, one for RPC (calls
//! and streams), and one for a snapshot. Queues are bounded; overflow is dropped and reported.

mod accept;
mod config;
mod counters;
mod dial;
mod frames;
mod handshake_limit;
mod hello;
mod outbox;
mod peer;
mod raft_filter;
mod raft_queue;
mod raft_receive;
mod raft_send;
mod rpc_client;
mod rpc_connection;
mod rpc_server;
mod rpc_stream;
mod shared;
mod snapshot_receive;
mod snapshot_send;
mod socket;

mod handle;

pub use config::{Config, Handler, Limits};
pub use counters::Counters;
pub use handle::Peers;
pub use handshake_limit::{HandshakeLimiter, HandshakePermit};
pub use rpc_client::CallError;
