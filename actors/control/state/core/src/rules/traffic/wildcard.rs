//! Finds the domains that a wildcard certificate covers, so that they need no certificate of their
//! own.
//!
//! User-supplied wildcards count too: the user does not want each name to be sent to a CA, which
//! would publish it or might reject it. Such a wildcard is not renewed automatically, so the names
//! under it get their own certificates shortly before it expires.

use super::acme::acme_domains;
use super::route::{DeploymentRoute, domain_owner, routed_specs};
use crate::State;
use jaco_model::name::is_under_wildcard;
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::{DeploymentSpec, TlsMode};
use jaco_model::{DeploymentName, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// A wildcard stops covering other names this many milliseconds before it expires, or in the last
/// tenth of its lifetime if that is shorter.
const EXPIRY_MARGIN_MS: u64 = 7 * 86_400_000;

/// A wildcard that is served over TLS.
#[derive(Clone, Debug)]
pub struct Wildcard<'s> {
    /// The route's domain, such as `*.example.com`.
    pub domain: &'s str,
    pub owner: &'s DeploymentSpec,
    pub tls: &'s TlsMode,
    /// `not_before` and `not_after` of the certificate, if there is one.
    pub validity: Option<(WallMs, WallMs)>,
    /// Deployments that may route names under the wildcard.
    shared_with: BTreeSet<&'s DeploymentName>,
    /// The first certificate has been requested, and no attempt has failed.
    is_pending: bool,
}

impl Wildcard<'_> {
    /// Returns true if names under the wildcard need no certificate of their own at `now`.
    pub fn covers_subdomains(&self, now: WallMs) -> bool {
        self.validity.map_or(self.is_pending, |(begin, end)| {
            let last = (end.0.saturating_sub(begin.0) / 10).min(EXPIRY_MARGIN_MS);
            now.0 < end.0.saturating_sub(last)
        })
    }
}

/// All wildcards served over TLS, by parent domain.
#[derive(Clone, Debug, Default)]
pub struct Wildcards<'s>(BTreeMap<&'s str, Wildcard<'s>>);

impl<'s> Wildcards<'s> {
    /// Collects the wildcards from the active routes.
    pub fn of(state: &'s State) -> Wildcards<'s> {
        let mut routes: BTreeMap<&str, Vec<DeploymentRoute<'s>>> = BTreeMap::new();
        for spec in routed_specs(state) {
            for route in spec.routes.iter().filter(|route| route.tls != TlsMode::Off) {
                if let Some(parent) = route.domain.strip_prefix("*.") {
                    routes.entry(parent).or_default().push((spec, route));
                }
            }
        }
        if routes.is_empty() {
            return Wildcards::default();
        }
        let wanted = acme_domains(state);
        let wildcard = |(parent, routes): (&'s str, Vec<DeploymentRoute<'s>>)| {
            let (owner, route) = domain_owner(&routes)?;
            let own = routes.iter().filter(|(spec, _)| spec.name == owner.name);
            let known = state.certificates.get(&route.domain);
            let is_new =
                known.is_none_or(|known| known.issued.is_none() && known.failure.is_none());
            let validity = match &route.tls {
                TlsMode::Own(secret) => {
                    let text = owner.secrets.get(secret)?;
                    let leaf = PemBundle::read(text.reveal()).ok()?.leaf;
                    Some((leaf.not_before, leaf.not_after))
                }
                _ => {
                    let issued = known.and_then(|known| known.issued.as_ref());
                    issued.map(|issued| (issued.not_before, issued.not_after))
                }
            };
            let wildcard = Wildcard {
                domain: &route.domain,
                owner,
                tls: &route.tls,
                validity,
                shared_with: own.flat_map(|(_, route)| &route.shared_with).collect(),
                is_pending: is_new && wanted.contains_key(&route.domain),
            };
            Some((parent, wildcard))
        };
        Wildcards(routes.into_iter().filter_map(wildcard).collect())
    }

    /// Returns the wildcard that matches `domain`, if it belongs to `owner` or is shared with it.
    pub fn matching(&self, domain: &str, owner: &DeploymentName) -> Option<&Wildcard<'s>> {
        let found = self.0.get(domain.split_once('.')?.1)?;
        let is_allowed = found.owner.name == *owner || found.shared_with.contains(owner);
        (is_allowed && is_under_wildcard(domain, found.domain)).then_some(found)
    }
}
