//! The domains that need an automatic certificate, and the ACME records that have expired.

use super::route::{DeploymentRoute, domain_owner, routed_specs};
use crate::State;
use jaco_model::entity::ChallengeToken;
use jaco_model::spec::{Challenge, DeploymentSpec, RouteSpec, TlsMode};
use jaco_model::{DeploymentName, Millis, WallMs};
use std::collections::BTreeMap;

/// Time for which the removal of a DNS-01 record is retried.
const RECORD_KEPT: Millis = Millis::secs(86_400);

/// ACME settings of a domain that needs a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredCertificate {
    /// The deployment that owns the domain.
    pub owner: DeploymentName,
    /// The owner's email address; empty if not set.
    pub contact: String,
    pub challenge: Challenge,
}

/// Returns the domains with automatic TLS, each with the settings of its owner.
pub fn acme_domains(state: &State) -> BTreeMap<String, DesiredCertificate> {
    let mut routes: BTreeMap<&str, Vec<DeploymentRoute<'_>>> = BTreeMap::new();
    for spec in routed_specs(state) {
        for route in spec.routes.iter().filter(|route| route.tls == TlsMode::Auto) {
            routes.entry(&route.domain).or_default().push((spec, route));
        }
    }
    let desired = |(domain, routes): (&str, Vec<DeploymentRoute<'_>>)| {
        let (spec, route) = domain_owner(&routes)?;
        // HTTP-01 cannot validate a wildcard.
        let is_possible = route.challenge != Challenge::Http || !domain.starts_with('*');
        let contact = spec.acme_email.clone().unwrap_or_default();
        let desired = DesiredCertificate {
            owner: spec.name.clone(),
            contact,
            challenge: challenge(spec, route),
        };
        is_possible.then(|| (domain.to_owned(), desired))
    };
    routes.into_iter().filter_map(desired).collect()
}

/// Returns the challenge of a route. A DNS provider defined by the deployment is qualified as
/// `deployment/name`, so that it cannot be confused with another provider.
fn challenge(spec: &DeploymentSpec, route: &RouteSpec) -> Challenge {
    match &route.challenge {
        Challenge::Dns(name) if spec.acme_dns.contains_key(name) => {
            Challenge::Dns(format!("{}/{name}", spec.name))
        }
        other => other.clone(),
    }
}

/// Returns true if a route needs an automatic certificate for the domain.
pub(crate) fn wants_certificate(state: &State, domain: &str) -> bool {
    acme_domains(state).contains_key(domain)
}

/// Returns the time at which a token is dropped, or `None` while its order is running. A DNS-01
/// token is kept for another day, so that its record can be removed at the provider.
pub fn token_expires_at(token: &ChallengeToken) -> Option<WallMs> {
    let kept = if token.record.is_some() { RECORD_KEPT.0 } else { 0 };
    token.expires_at.map(|end| WallMs(end.0.saturating_add(kept)))
}

pub(crate) fn is_token_expired(token: &ChallengeToken, now: WallMs) -> bool {
    token_expires_at(token).is_some_and(|end| end <= now)
}

/// Returns true if a sweep would change the state.
pub fn needs_acme_sweep(state: &State, now: WallMs) -> bool {
    if state.challenge_tokens.values().any(|token| is_token_expired(token, now)) {
        return true;
    }
    let domains = acme_domains(state);
    let kept = crate::apply::UNUSED_KEPT.0;
    state.certificates.values().any(|certificate| {
        match (domains.contains_key(&certificate.domain), certificate.unused_since) {
            (true, since) => since.is_some(),
            (false, None) => true,
            (false, Some(since)) => now.0.saturating_sub(since.0) >= kept,
        }
    })
}
