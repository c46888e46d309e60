//! The use of rtnetlink that the mesh and the entry share: sockets, dumps, routes and events.
//!
//! A socket belongs to the network namespace of the thread that opens it.

mod dump;
mod route;
mod socket;

pub use dump::{addresses, ipv4_routes, links};
pub use route::route_to;
pub use socket::{Event, Events, connect};
