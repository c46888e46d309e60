//! The use of rtnetlink that the mesh and the entry share: sockets, dumps and events.
//!
//! A socket belongs to the network namespace of the thread that opens it.

mod dump;
mod socket;

pub use dump::{addresses, ipv4_routes, links};
pub use socket::{Event, Events, connect};
