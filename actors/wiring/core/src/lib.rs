//! Routes the effects of each core to other cores and to drivers.
//!
//! [`EffectRouter`] is pure. It owns the state machine and the pending proposals and reads, and
//! turns each effect into [`Step`]s: inputs for other cores, or I/O for a driver. The daemon and
//! the simulator both use it, so routing is defined only here.
//!
//! Tested by `tests/member.rs` and by the simulator.

#![forbid(unsafe_code)]

mod cores;
mod snapshot;
mod step;

mod acme;
mod applied_entry;
mod authorize;
mod borrowed_state;
mod broken_paths;
mod cluster_time;
mod divergence;
mod entry_core;
mod failing_routes;
mod floor;
mod follow;
mod health;
mod heartbeat;
mod image_follow;
mod member_keys;
mod membership;
mod network;
mod notify;
mod propose;
mod proxy_failures;
mod reads;
mod replay;
mod router;

pub use applied_entry::AppliedEntry;
pub use cluster_time::ClockSettings;
pub use cores::{Delivery, Routed, Time};
pub use health::HealthStatus;
pub use jaco_codec::entry::{decode, encode};
pub use replay::Replayed;
pub use router::{EffectRouter, LocalMember, RouterInit};
pub use snapshot::{decode_state, encode_state, first_snapshot};
pub use step::{CallId, Error, Io, ProposalResult, Step};
