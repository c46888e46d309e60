//! The driver of the entry core: addresses over rtnetlink, ARP and NDP, `entry.command`, and the
//! calls to DNS providers.
//!
//! It works in the network namespace in which it was started. Tested by `tests/netns`.

#![forbid(unsafe_code)]

mod addresses;
mod command;
mod dns;
mod driver;
mod error;
mod host;
mod link_socket;
mod stranger;

pub use addresses::{remove_addresses, renew_addresses};
pub use dns::DnsProviders;
pub use driver::EntryDriver;
pub use error::Error;
pub use host::read_host;
pub use stranger::find_stranger;
