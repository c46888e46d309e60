//! Node keys and certificate signing requests (CSRs).

use std::fmt;

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ED25519};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::oid_registry::OID_SIG_ED25519;
use x509_parser::prelude::FromDer;
use zeroize::Zeroizing;

use crate::encoding::sha256;
use crate::error::Error;

/// An Ed25519 CSR has about 150 bytes; the rest allows for ignored fields.
const CSR_MAX: usize = 8 * 1024;

/// An Ed25519 key and its CSR.
pub struct NodeKey {
    /// The private key, PKCS #8.
    pub key_pem: Zeroizing<String>,
    /// The signed PKCS #10 request, with an empty subject.
    pub csr_der: Vec<u8>,
}

impl NodeKey {
    /// Generates a key and a CSR.
    pub fn create() -> Result<NodeKey, Error> {
        NodeKey::of(&KeyPair::generate_for(&PKCS_ED25519).map_err(Error::make("node key"))?)
    }

    /// Creates a CSR for an existing key.
    pub fn from_pem(key_pem: &str) -> Result<NodeKey, Error> {
        NodeKey::of(&key_pair(key_pem)?)
    }

    fn of(key: &KeyPair) -> Result<NodeKey, Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(key).map_err(Error::make("request"))?;
        Ok(NodeKey { key_pem: key.serialize_pem().into(), csr_der: request.der().to_vec() })
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeKey").finish_non_exhaustive()
    }
}

pub(crate) fn key_pair(pem: &str) -> Result<KeyPair, Error> {
    KeyPair::from_pem(pem).map_err(|_| Error::Key { reason: "it is not PKCS #8" })
}

/// Returns the hex SHA-256 of a CSR's public key, as in [`crate::PeerId::key`].
///
/// # Errors
/// If the CSR is invalid.
pub fn csr_key_digest(csr_der: &[u8]) -> Result<String, Error> {
    Ok(hex::encode(sha256(&public_key_info(csr_der)?)))
}

/// Verifies a CSR's proof of possession and returns its SubjectPublicKeyInfo. All other fields are
/// ignored.
pub(crate) fn public_key_info(csr_der: &[u8]) -> Result<Vec<u8>, Error> {
    if csr_der.len() > CSR_MAX {
        return Err(Error::Request { reason: "it is too large" });
    }
    let (rest, request) = X509CertificationRequest::from_der(csr_der)
        .map_err(|_| Error::Request { reason: "it is not PKCS #10" })?;
    if !rest.is_empty() {
        return Err(Error::Request { reason: "it has trailing bytes" });
    }
    let key = &request.certification_request_info.subject_pki;
    if key.algorithm.algorithm != OID_SIG_ED25519 || key.algorithm.parameters.is_some() {
        return Err(Error::Request { reason: "its key is not Ed25519" });
    }
    if key.subject_public_key.unused_bits != 0 {
        return Err(Error::Request { reason: "its key is malformed" });
    }
    let point: &[u8; 32] = key
        .subject_public_key
        .data
        .as_ref()
        .try_into()
        .map_err(|_| Error::Request { reason: "its key does not have 32 bytes" })?;
    if has_small_order(point) {
        return Err(Error::Request { reason: "its key is weak" });
    }
    request
        .verify_signature()
        .map_err(|_| Error::Request { reason: "its signature does not match its key" })?;
    Ok(key.raw.to_vec())
}

/// Returns true for any encoding of the eight small-order points. Signatures under such a key can
/// be forged.
fn has_small_order(point: &[u8; 32]) -> bool {
    // The y coordinates, least significant byte first: 0, 1, -1, the two of order 8, and 0 and 1
    // with the prime added.
    const ORDER_8: [[u8; 32]; 2] = [
        [
            0x26, 0xe8, 0x95, 0x8f, 0xc2, 0xb2, 0x27, 0xb0, 0x45, 0xc3, 0xf4, 0x89, 0xf2, 0xef,
            0x98, 0xf0, 0xd5, 0xdf, 0xac, 0x05, 0xd3, 0xc6, 0x33, 0x39, 0xb1, 0x38, 0x02, 0x88,
            0x6d, 0x53, 0xfc, 0x05,
        ],
        [
            0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10,
            0x67, 0x0f, 0x2a, 0x20, 0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77,
            0x92, 0xac, 0x03, 0x7a,
        ],
    ];
    let mut y = *point;
    // The top bit is the sign of x.
    y[31] &= 0x7f;
    let small = y[0] <= 1 && y[1..].iter().all(|byte| *byte == 0);
    let near_prime =
        (0xec..=0xee).contains(&y[0]) && y[1..31].iter().all(|byte| *byte == 0xff) && y[31] == 0x7f;
    small || near_prime || ORDER_8.contains(&y)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_of_small_order_are_known() {
        let mut one = [0; 32];
        one[0] = 1;
        let mut minus_one = [0xff; 32];
        (minus_one[0], minus_one[31]) = (0xec, 0x7f);
        let mut with_sign = one;
        with_sign[31] = 0x80;
        for weak in [[0; 32], one, minus_one, with_sign] {
            assert!(has_small_order(&weak), "{weak:?}");
        }
        // The base point has y = 4/5.
        let mut base = [0x66; 32];
        base[0] = 0x58;
        assert!(!has_small_order(&base));
    }
}
