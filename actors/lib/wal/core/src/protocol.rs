//! The part of version 3.0 of PostgreSQL's protocol that a WAL receiver needs: a login without a
//! password, simple queries, and physical replication. Nothing that the server sends is trusted.

mod client;
mod server;
#[cfg(test)]
mod tests;

pub use client::{Login, SessionKind, TERMINATE, acknowledgement, position_text, query};
pub use server::{ServerMessage, malformed, parse_position, parse_size};
