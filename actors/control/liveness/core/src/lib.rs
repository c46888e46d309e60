//! Failure detection for nodes, as a pure core. Probes do not go through raft.
//!
//! Every node probes some peers twice a second with a [`Heartbeat`], which lists the peers that it
//! cannot reach. [`LivenessCore`] derives two results:
//!
//! - On every node, even without a leader: the peers that routing should avoid immediately.
//! - On the leader: commands that declare a node down, once several observers agree, or up again.
//!
//! The core moves no replicas; the scheduler does that based on the declared state.
//!
//! [`health`] covers the nodes that answer probes, but cannot do their work.
//!
//! Tested in `tests/liveness/`.

#![forbid(unsafe_code)]

pub mod health;

mod core;
mod effect;
mod heartbeat;
mod input;
mod settings;
mod view;

mod observers;

mod paths;
mod probes;
mod reports;
mod stall;
mod witness;

mod failure_detector;
mod proposals;

pub use crate::core::LivenessCore;
pub use effect::Effect;
pub use heartbeat::{Checkpoint, ClockReading, Heartbeat, HeartbeatError};
pub use input::{Input, Peer};
pub use settings::Settings;
pub use view::PeerView;
