//! The mutually authenticated transport between members.
//!
//! ```text
//! tls          configurations of the peer port and the join API, and the verification of members
//! transport    raft messages, snapshots, calls and streams between members
//! rpc          typed calls and streams on top of the transport
//! join_client  client of the join API
//! node_files   this node's certificate and key on disk
//! ```
//!
//! This crate authenticates the sender of a message; the raft core and the call handlers interpret
//! it. The frame format is defined in [`jaco_wire::peer`].

#![forbid(unsafe_code)]

mod error;
mod join_client;
mod node_files;
pub mod rpc;
pub mod tls;
pub mod transport;

pub use error::Error;
pub use jaco_pki as pki;
pub use jaco_wire::peer::{Method, Refusal};
pub use join_client::{JoinError, Pins, join_call, public_get};
pub use node_files::NodeFiles;
