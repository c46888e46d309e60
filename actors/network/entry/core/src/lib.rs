//! Decides which node holds the entry, and when it takes and drops the address.
//!
//! On each node, `address.rs` holds the address if the state names the node, `command.rs` runs
//! `entry.command`, and `report.rs` reports the outcome and the node's fitness. `handover.rs` lets
//! the last requests of an old holder end. On the leader, `holder.rs` proposes the moves that the
//! state's queries call for, and `names.rs` keeps the records of `entry.names`. The driver is
//! `jaco-entry`.
//!
//! Tested by `tests/entry` and by the simulator.

#![forbid(unsafe_code)]

mod effect;
mod host;
mod input;
mod settings;

mod address;
mod claim;
mod command;
mod core;
mod handover;
mod holder;
mod names;
mod reach;
mod report;
mod turn;
mod uplink;

pub mod arp;
pub mod ndp;

pub use crate::core::EntryCore;
pub use effect::{Effect, ProviderCall, RecordAction};
pub use holder::has_handed_over;
pub use host::{Binding, HostNetwork, Interface, Mac};
pub use input::{Input, Leader, Packet, PacketKind};
pub use settings::{COMMAND_TIMEOUT, Family, LIFETIME, PROBE_WAIT, PROBES, Settings};
