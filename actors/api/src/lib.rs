//! The HTTP API: decode, command or query, encode.
//!
//! Handlers read the replicated state or propose a command; they never decide. What they need
//! from the rest of the daemon is one trait, [`Backend`], so that this crate knows neither raft
//! nor Docker. It listens on a unix socket, whose callers count as local administrators. On TCP there
//! is one call alone, by which nodes join ([`serve_door`]).

#![forbid(unsafe_code)]

mod admission;
mod answer;
mod apply;
mod backend;
mod caller;
mod certificate;
mod certs;
mod challenge;
mod change;
mod content;
mod detail;
mod door;
mod images;
#[cfg(test)]
#[path = "../../../tests/interface/mod.rs"]
mod interface;
mod inventory;
mod leaves;
mod logs;
mod look;
mod metrics;
mod networks;
mod nodes;
mod objects;
mod openapi;
mod pins;
mod project;
mod registries;
mod route;
mod rows;
mod server;
mod settings;
mod stream;
mod target;
#[cfg(test)]
mod testing;
mod upkeep;
mod wait;
mod why;

pub use admission::Admission;
pub use backend::{Asker, Backend, BoxFuture, Contacts, LogQuery, LogStream, Membership};
pub use caller::Caller;
pub use certs::own_end;
pub use door::{Doorkeeper, serve_door};
pub use inventory::{Inventory, InventoryRequest};
pub use metrics::serve_metrics;
pub use server::{Error, serve};
