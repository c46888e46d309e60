//! The last rekey, and the keys that it has yet to replace.

use crate::{State, Wildcards, acme_domains};
use jaco_model::WallMs;
use jaco_model::entity::{AcmeAccount, ClusterCaPem, ExposedCertificate, Node, Rekey};
use std::collections::BTreeSet;

impl State {
    pub fn cluster_ca(&self) -> Option<&ClusterCaPem> {
        self.cluster.as_ref()?.trust.as_ref()
    }

    pub fn last_rekey(&self) -> Option<&Rekey> {
        self.rekeys.get(&()).map(AsRef::as_ref)
    }

    /// Returns the members that have not confirmed a certificate from the CA of the last rekey.
    pub fn unconfirmed_nodes(&self) -> impl Iterator<Item = &Node> {
        let ids = self.last_rekey().into_iter().flat_map(|rekey| &rekey.unconfirmed);
        ids.filter_map(|id| self.nodes.get(id)).map(AsRef::as_ref)
    }

    pub fn is_data_key_exposed(&self) -> bool {
        self.last_rekey().is_some_and(|rekey| rekey.is_data_key_exposed)
    }

    pub fn exposed_accounts(&self) -> impl Iterator<Item = &AcmeAccount> {
        let exposed = self.acme_accounts.values().filter(|account| account.key_change.is_some());
        exposed.map(AsRef::as_ref)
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

    /// Returns true while a key from before a rekey is in use or valid.
    pub fn is_rekeying(&self) -> bool {
        self.unconfirmed_nodes().next().is_some()
            || self.is_data_key_exposed()
            || self.exposed_accounts().next().is_some()
            || !self.exposed_certificates.is_empty()
    }
}
