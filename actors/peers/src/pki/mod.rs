//! The cluster CA, node certificates and join tokens.
//!
//! This module issues and parses certificates; [`crate::tls`] verifies them. Callers pass the time,
//! and randomness comes from the kernel.

mod base32;
mod ca;
mod csr;
mod encoding;
mod join_token;
mod peer_id;

pub use ca::{ClusterCa, NODE_LIFETIME, NodeCertificate};
pub use csr::{NodeKey, csr_key_digest};
pub use encoding::{certificates_from_pem, spki_digest};
pub(crate) use encoding::{key_from_pem, spki_digest_of_der};
pub use join_token::{BadToken, JoinToken};
pub use peer_id::dns_name;
pub use peer_id::{PeerId, Validity, validity};
