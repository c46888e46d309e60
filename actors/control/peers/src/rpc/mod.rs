//! Typed calls and streams between nodes (ADR 0041).
//!
//! A request type implements [`Call`] or [`StreamCall`], its handler is entered in [`Handlers`], and
//! [`Rpc`] sends it to any node, including this one.

mod call;
mod client;
mod faults;
mod handlers;
mod member_calls;

pub use call::{Call, DecodeError, Empty, Items, Payload, Raw, StreamCall};
pub use client::Rpc;
pub use faults::decode_fault;
pub use handlers::Handlers;
pub use jaco_wire::peer::Method;
pub use member_calls::{Forward, ForwardReply, Ping, ReadIndex, Removed};
