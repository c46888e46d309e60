//! Consensus as a pure core: raft-rs behind the [`jaco_kit_core::Core`] contract.
//!
//! The core owns the raft node, an in-memory mirror of the durable log, the proposals in flight and
//! the decisions when to snapshot and what to compact. Commands are opaque bytes. Disk, network,
//! clock and the state machine stay outside: they are effects ([`Effect`]) and come back as inputs
//! ([`Input`]).
//!
//! Only one [`Batch`] is written at a time. Meanwhile the raft node is paused and inputs wait in a
//! bounded queue. So no message is sent before the state it depends on is durable, and the queued
//! proposals share the next fsync (group commit). Only keepalives continue (`node::stall`).
//!
//! The leader reconciles the member list with [`Input::Roster`] by single-step changes
//! (`membership`). Reads use ReadIndex, never a leader lease (`reads`). Incoming messages are
//! validated before raft-rs sees them (`validate_message`).
//!
//! Tested by `tests/cluster.rs` and the modules in `tests/cluster/`.

#![forbid(unsafe_code)]

mod coalesce;
mod config;
mod convert;
mod effect;
mod election_timeout;
mod error;
mod input;

mod batch;
mod durable;
mod storage;

mod injected_bugs;
mod input_queue;
mod membership;
mod node;
mod proposals;
mod reads;
mod snapshot_policy;
mod validate_message;

pub use batch::{Batch, SnapshotFile, Trim};
pub use config::{Config, Limits, SnapshotPolicy};
pub use convert::{decode_message, encode_message};
pub use durable::{DurableLog, Members, Position, SnapshotMeta};
pub use effect::{Committed, Effect, Payload, Rejection, Role, Status};
pub use error::Error;
pub use injected_bugs::InjectedBug;
pub use input::{Input, MemberChange, MemberStatus, Roster, RosterMember};
pub use node::RaftCore;
pub use raft::eraftpb;
