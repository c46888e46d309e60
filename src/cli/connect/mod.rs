//! The way to a daemon: `access` chooses the servers from flags and contexts, `client` reaches
//! them, and the other files carry streams, uploads and sessions.

pub(crate) mod access;
pub(crate) mod client;
pub(crate) mod contexts;
pub(crate) mod log_flags;
pub(crate) mod log_search;
pub(crate) mod log_stream;
pub(crate) mod reconnect;
pub(crate) mod server;
pub(crate) mod ssh;
pub(crate) mod stdio;
pub(crate) mod stream;
pub(crate) mod traces;
pub(crate) mod transfer;
