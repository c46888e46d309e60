//! The plumbing that all handlers share: the servers, the way from a route to its handler in
//! `dispatch`, requests, responses and streams, and the interface to the rest of the daemon.

pub(crate) mod backend;
pub(crate) mod cluster_handle;
pub(crate) mod compute;
pub(crate) mod context;
pub(crate) mod dispatch;
mod floor;
pub(crate) mod hangup;
pub(crate) mod http_server;
mod idempotency;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod states;
pub(crate) mod stream;
pub(crate) mod target;
pub(crate) mod tls_connection;
pub(crate) mod tls_server;
mod traces;
