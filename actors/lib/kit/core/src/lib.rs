//! The contract between a pure core and its shell.
//!
//! A core makes decisions and a shell performs I/O. This crate has the trait that separates them,
//! the inbox, the time types, operation ids, and helpers that several cores share: back-off, stable
//! hashes, quoting and a `resolv.conf` parser. It depends on no runtime, I/O or domain type.

#![forbid(unsafe_code)]

mod backoff;
mod clocks;
mod core;
pub mod hash;
mod inbox;
mod op;
mod resolv_conf;
mod shell_quote;

pub use backoff::{Backoff, doubled};
pub use clocks::{Mono, Now, Wall};
pub use core::{Core, Restart};
pub use inbox::{INBOX_CAPACITY, Inbox, InboxCounts, Policy, Queued};
pub use op::{OpId, OpIds};
pub use resolv_conf::name_servers;
pub use shell_quote::shell_quote;
