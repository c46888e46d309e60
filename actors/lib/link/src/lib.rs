//! The parts of a session that are the same in the client and the node: signs of life, and TCP
//! connections as channels.

#![forbid(unsafe_code)]

mod multiplexer;
mod silence;

pub use multiplexer::{CONNECTIONS_MAX, Channel, Multiplexer};
pub use silence::{CLIENT_SILENCE_MAX, next_or_ping, unless_silent};
