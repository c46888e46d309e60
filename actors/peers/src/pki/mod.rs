//! The cluster CA, node certificates and join tokens.
//!
//! This module issues and parses certificates; [`crate::tls`] verifies them. Callers pass the time,
//! and randomness comes from the kernel.

mod authority;
mod base32;
mod encoding;
mod identity;
mod request;
mod token;

pub use authority::{Authority, NODE_LIFETIME, NodeCertificate};
pub use encoding::{certificates_from_pem, hex, spki_digest};
pub(crate) use encoding::{key_from_pem, spki_digest_of_der};
pub use identity::dns_name;
pub use identity::{PeerId, Validity, validity};
pub use request::{NodeKey, csr_key_digest};
pub use token::{BadToken, JoinToken};
