//! PEM, digests and hexadecimal.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::error::Error;

/// Far above the size of our certificates. Larger input is rejected before parsing.
const CERTIFICATE_MAX: usize = 16 * 1024;

/// Parses all certificates in a PEM text, in order.
///
/// # Errors
/// If there is no certificate or one is malformed.
pub fn certificates_from_pem(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.map_err(|_| Error::Certificate { reason: "it is not PEM" })?;
    if found.is_empty() {
        return Err(Error::Certificate { reason: "the text has no certificate" });
    }
    Ok(found)
}

/// Parses the first private key in a PEM text.
pub fn key_from_pem(pem: &str) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| Error::Key { reason: "it is not PEM" })
}

/// Parses a certificate of at most [`CERTIFICATE_MAX`] bytes. Rejects trailing bytes.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    if der.len() > CERTIFICATE_MAX {
        return Err(Error::Certificate { reason: "it is too large" });
    }
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err(Error::Certificate { reason: "it has trailing bytes" }),
        Err(_) => Err(Error::Certificate { reason: "it is not X.509" }),
    }
}

/// SHA-256 of the SubjectPublicKeyInfo of the first certificate in a PEM text.
///
/// # Errors
/// If there is no certificate.
pub fn spki_digest(pem: &str) -> Result<[u8; 32], Error> {
    let first = certificates_from_pem(pem)?.swap_remove(0);
    spki_digest_of_der(&first)
}

/// Returns true if a certificate is signed with the key of a CA's certificate. Both are PEM.
pub fn is_issued_by(certificate: &str, ca: &str) -> bool {
    let verify = || {
        let leaf = certificates_from_pem(certificate).ok()?.swap_remove(0);
        let root = certificates_from_pem(ca).ok()?.swap_remove(0);
        parse(&leaf).ok()?.verify_signature(Some(parse(&root).ok()?.public_key())).ok()
    };
    verify().is_some()
}

/// SHA-256 of the SubjectPublicKeyInfo of a certificate.
pub(crate) fn spki_digest_of_der(der: &[u8]) -> Result<[u8; 32], Error> {
    Ok(sha256(parse(der)?.public_key().raw))
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
