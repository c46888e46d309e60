//! TLS configuration and certificate verification.
//!
//! A listed key identifies its member. While no keys are listed, `rustls` validates the chain and key
//! usage against the cluster CA, and the validity period is checked last, because the roster decides
//! which certificates are in use. Peer sessions are never resumed, because a resumed session presents
//! no certificate.

mod config;
mod identity;
mod member_verifier;
mod roster;

pub use config::{PEER_ALPN, api_server_config, peer_client_config, peer_server_config};
pub use identity::Identity;
pub use roster::{NotAdmitted, Roster, RosterEntry};
