//! Connections from clients: limits, handshakes, and the HTTP/1 and HTTP/2 servers.

pub(super) mod connection_info;
pub(super) mod connection_limits;
pub(super) mod connection_state;
mod h2c_preface;
pub(super) mod handshake;
mod http1;
mod http1_stream;
pub(super) mod http2;
mod http2_rejections;
mod http2_stream;
mod proxy_protocol;
mod service;
mod sys;
mod tls_passthrough;
