//! The client for calls to HTTP services outside the cluster, such as ACME CAs and webhooks, and
//! the check of such servers' certificates.
//!
//! It follows no redirects. Callers set their own timeouts and limit the replies that they read.

#![forbid(unsafe_code)]

mod client;
mod distrust;
mod headers;
mod proxy;
mod trust;
mod upload;

pub use client::{CLIENT_NAME, HttpsClient, client, client_for, client_with, transfer_client_for};
pub use distrust::is_distrust;
pub use headers::read_headers;
pub use proxy::PublicProxyConnector;
pub use trust::{Trust, trusting_nothing};
