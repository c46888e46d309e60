//! HTTP/1.1, as much as a test workload needs: persistent connections, sized and chunked bodies.
//!
//! There is no TLS or HTTP/2, because the ingress terminates both.

pub(crate) mod body;
pub(crate) mod head;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod server;
pub(crate) mod url;
