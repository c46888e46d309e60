//! Firewall driver: nftables over netlink.
//!
//! Executes the operations of the firewall core in the network namespace in which it was started.
//! It writes our table in one transaction, reads it back, deletes conntrack entries, and reports
//! changes by other processes. Retries and back-off are left to the core.
//! `docs/adr/0017-own-nftables-codec.md` explains why the crate has its own codec.

#![forbid(unsafe_code)]

mod wire;

mod socket;

mod encode;
mod expr;
mod field;
mod numbers;
mod readback;

mod conntrack;
mod counters;
mod driver;
mod error;
mod exempt;
mod notice;
mod reading;
mod removal;

pub use counters::{Counted, drop_counters};
pub use driver::{Driver, DriverHandle};
pub use error::Error;
pub use exempt::{exempt, list_host_filter, remove_exemptions};
pub use reading::read_table;
pub use removal::remove_table;
