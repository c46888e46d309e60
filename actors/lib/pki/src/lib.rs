//! The cluster CA, node certificates, join tokens and the pinning of the CA.
//!
//! The daemon and the command line both use this crate, so it opens no socket or file. Callers pass
//! the time, and randomness comes from the kernel.

#![forbid(unsafe_code)]

pub mod base32;
mod ca;
mod csr;
mod encoding;
mod error;
mod join_token;
mod peer_id;
mod pinned_ca;
mod pinned_key;

pub use ca::{ClusterCa, NODE_LIFETIME, NodeCertificate};
pub use csr::{NodeKey, csr_key_digest};
pub use encoding::{certificates_from_pem, is_issued_by, key_from_pem, spki_digest};
pub use error::Error;
pub use join_token::{BadToken, JoinToken};
pub use peer_id::{PeerId, Validity, dns_name, host_names, validity};
pub use pinned_ca::{DigestMismatch, pinned_client_config};
pub use pinned_key::{has_key, member_client_config};
