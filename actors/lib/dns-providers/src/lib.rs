//! The clients of DNS providers, which write the records of ACME challenges and of the entry, and a
//! small DNS client for look-ups.
//!
//! The tests against name servers and mocks are in `actors/control/acme/tests`, because the tests
//! of orders need the same servers.

#![forbid(unsafe_code)]

pub mod base64;
pub mod dns_client;
mod publisher;

pub use dns_client::{LookupError, Resolvers};
pub use publisher::{DnsError, Propagation, Publisher, PublisherContext};
