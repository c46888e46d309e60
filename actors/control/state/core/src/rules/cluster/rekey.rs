//! The last rekey, and the certificates that it has yet to replace.

use crate::{State, Wildcards, acme_domains};
use jaco_model::WallMs;
use jaco_model::entity::{ExposedCertificate, Rekey};
use std::collections::BTreeSet;

impl State {
    pub fn last_rekey(&self) -> Option<&Rekey> {
        self.rekeys.get(&()).map(AsRef::as_ref)
    }

    /// Returns true if the certificate is still that of its domain.
    pub fn lacks_successor(&self, exposed: &ExposedCertificate) -> bool {
        let stored = self.certificates.get(&exposed.domain);
        let issued = stored.and_then(|stored| stored.issued.as_ref());
        issued.is_some_and(|issued| issued.key == exposed.key)
    }

    /// Returns true if the domain's present certificate is from before a rekey.
    pub fn has_exposed_certificate(&self, domain: &str) -> bool {
        let of_domain = (domain.to_owned(), 0)..=(domain.to_owned(), u64::MAX);
        self.exposed_certificates.range(of_domain).any(|(_, exposed)| self.lacks_successor(exposed))
    }

    /// Returns the domains with automatic TLS that the certificate of no wildcard can serve.
    pub fn domains_needing_own_certificate(&self, now: WallMs) -> BTreeSet<String> {
        let wildcards = Wildcards::of(self);
        let mut domains = acme_domains(self);
        domains.retain(|domain, desired| {
            let above = wildcards.matching(domain, &desired.owner);
            !above.is_some_and(|above| above.validity.is_some() && above.covers_subdomains(now))
        });
        domains.into_keys().collect()
    }
}
