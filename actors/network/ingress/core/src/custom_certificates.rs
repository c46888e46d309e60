//! Parse cache for certificates supplied by users.
//!
//! The table is rebuilt on every change, and one wildcard certificate may cover a thousand domains,
//! so each PEM text is parsed only once.

use crate::table::ServedCertificate;
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::SecretText;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Parsed certificates by the hash of their PEM text; `None` if the text is invalid.
pub type CustomCertificates = BTreeMap<[u8; 32], Option<Arc<ServedCertificate>>>;

/// Parses `text` unless `before` has the result, and stores the result in `now`.
pub(crate) fn custom_certificate(
    before: &CustomCertificates,
    now: &mut CustomCertificates,
    text: &SecretText,
) -> Option<Arc<ServedCertificate>> {
    let hash = *blake3::hash(text.reveal().as_bytes()).as_bytes();
    let read =
        || before.get(&hash).cloned().unwrap_or_else(|| split_pem(text.reveal()).map(Arc::new));
    now.entry(hash).or_insert_with(read).clone()
}

/// Splits a PEM bundle into its chain (leaf first) and key. Returns `None` for an invalid bundle.
/// `jaco apply` rejects such bundles.
pub fn split_pem(text: &str) -> Option<ServedCertificate> {
    let PemBundle { chain, key, .. } = PemBundle::read(text).ok()?;
    Some(ServedCertificate { chain_pem: chain, key_pem: key })
}
