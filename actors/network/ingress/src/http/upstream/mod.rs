//! Connections to replicas: selection, retries, pooling and the HTTP/1 client.

pub(super) mod connect;
mod error;
pub(super) mod http1;
pub(super) mod pool;
pub(super) mod probe;
pub(super) mod registry;
pub(super) mod retry;
mod wait_queue;
