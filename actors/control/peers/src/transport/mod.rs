//! The transport between members: raft messages, snapshots, calls and streams.
//!
//! It runs on a dedicated thread, so that it and the rest of the daemon cannot starve each other, and
//! streams run on a second one. Connections to a peer are opened on demand: one for raft messages, one
//! for calls, and one for each snapshot and stream. Queues are bounded; overflow is dropped and reported.

mod accept;
mod call_error;
mod config;
mod counters;
mod dial;
mod frames;
mod hello;
mod limiter;
mod outbox;
mod peer;
mod raft_filter;
mod raft_queue;
mod raft_receive;
mod raft_send;
mod release;
mod rpc_client;
mod rpc_connection;
mod rpc_server;
mod shared;
mod snapshot_receive;
mod snapshot_send;
mod socket;
mod stream;
mod stream_client;
mod stream_server;

mod handle;

pub use call_error::{CallError, CallResult};
pub use config::{Config, Handler, Limits};
pub use counters::Counters;
pub use handle::{Peers, Transport};
pub use socket::{listen, listen_with};
pub use stream::ByteStream;
