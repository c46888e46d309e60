//! The transport between members: raft messages, snapshots, calls and streams.
//!
//! It runs on a dedicated thread, so that it and the rest of the daemon cannot starve each other.
//! Up to three connections per peer are opened on demand: one for raft messages, one for RPC (calls
//! and streams), and one for a snapshot. Queues are bounded; overflow is dropped and reported.

mod accept;
mod calls;
mod calls_link;
mod config;
mod counters;
mod dial;
mod filter;
mod frames;
mod gate;
mod hello;
mod outbox;
mod peer;
mod queue;
mod raft_in;
mod raft_link;
mod replies;
mod serve_calls;
mod shared;
mod snapshot_in;
mod snapshot_out;
mod socket;

mod handle;

pub use calls::CallError;
pub use config::{Config, Handler, Limits};
pub use counters::Counters;
pub use gate::{Gate, Ticket};
pub use handle::Peers;
