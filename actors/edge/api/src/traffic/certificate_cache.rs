//! Cache of parsed certificates. `status` is requested often and may list thousands of them.

use crate::traffic::custom_certificate::{custom_leaf, first_leaf};
use jaco_model::entity::Certificate;
use jaco_model::pem_bundle::Leaf;
use jaco_model::spec::SecretText;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Parsed leaf certificates by domain.
#[derive(Debug, Default)]
pub(crate) struct CertificateCache {
    known: Mutex<BTreeMap<String, Entry>>,
}

#[derive(Debug)]
struct Entry {
    source: Source,
    leaf: Result<Arc<Leaf>, String>,
}

/// The input that an entry was parsed from.
#[derive(Clone, Debug)]
enum Source {
    /// Compared by pointer, because the state replaces a record when it changes.
    Automatic(Arc<Certificate>),
    Own(SecretText),
}

impl Source {
    fn is(&self, other: &Source) -> bool {
        match (self, other) {
            (Source::Automatic(one), Source::Automatic(two)) => Arc::ptr_eq(one, two),
            (Source::Own(one), Source::Own(two)) => one == two,
            _ => false,
        }
    }

    fn leaf(&self) -> Result<Leaf, String> {
        match self {
            Source::Automatic(known) => {
                first_leaf(known.issued.as_ref().map_or("", |issued| issued.chain.as_str()))
            }
            Source::Own(text) => custom_leaf(text.reveal()),
        }
    }
}

impl CertificateCache {
    /// Returns the leaf of an ACME certificate, or its parse error.
    pub(crate) fn automatic(&self, known: &Arc<Certificate>) -> Result<Arc<Leaf>, String> {
        self.read(&known.domain, Source::Automatic(known.clone()))
    }

    /// Returns the leaf of a custom certificate, or its parse error.
    pub(crate) fn custom(&self, domain: &str, text: &SecretText) -> Result<Arc<Leaf>, String> {
        self.read(domain, Source::Own(text.clone()))
    }

    /// Evicts the domains that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        if let Ok(mut known) = self.known.lock() {
            known.retain(|domain, _| exists(domain));
        }
    }

    fn read(&self, domain: &str, source: Source) -> Result<Arc<Leaf>, String> {
        let read = |source: &Source| source.leaf().map(Arc::new);
        let Ok(mut known) = self.known.lock() else { return read(&source) };
        if let Some(known) = known.get(domain).filter(|known| known.source.is(&source)) {
            return known.leaf.clone();
        }
        let leaf = read(&source);
        known.insert(domain.to_owned(), Entry { source, leaf: leaf.clone() });
        leaf
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(name: &str) -> SecretText {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        SecretText::new(made.cert.pem() + &made.signing_key.serialize_pem())
    }

    #[test]
    fn a_certificate_is_parsed_once_until_it_changes() {
        let cache = CertificateCache::default();
        let (first, second) = (pem("a.test"), pem("b.test"));
        let read = cache.custom("a.test", &first).unwrap();
        let again = cache.custom("a.test", &first).unwrap();
        assert!(Arc::ptr_eq(&read, &again), "it was read twice");
        assert_eq!(read.names, ["a.test"]);
        assert_eq!(cache.custom("a.test", &second).unwrap().names, ["b.test"]);
        assert!(cache.custom("a.test", &SecretText::new("none")).is_err());
        assert!(cache.automatic(&Arc::new(Certificate::default())).is_err());
    }

    #[test]
    fn a_domain_that_is_gone_is_forgotten() {
        let cache = CertificateCache::default();
        cache.custom("a.test", &pem("a.test")).unwrap();
        cache.custom("b.test", &pem("b.test")).unwrap();
        cache.retain(|domain| domain == "b.test");
        let known = cache.known.lock().unwrap();
        assert_eq!(known.keys().collect::<Vec<_>>(), ["b.test"]);
    }
}
