//! ACME queries: the domains that need an automatic certificate, and the progress of each.

use super::route::{DeploymentRoute, domain_owner, routed_specs};
use crate::State;
use jaco_model::entity::{CaKind, Certificate, CertificateFailure, ChallengeToken};
use jaco_model::spec::{Challenge, DeploymentSpec, DnsProvider, RouteSpec, SecretText, TlsMode};
use jaco_model::{DeploymentName, Millis, WallMs};
use std::collections::BTreeMap;

/// Interval in milliseconds between checks of a domain that failed its preflight. The checks do not
/// contact the CA.
const PREFLIGHT_INTERVAL_MS: u64 = 60_000;
/// Time for which the removal of a DNS-01 record is retried.
const RECORD_KEPT: Millis = Millis::secs(86_400);

/// Summary of an automatic certificate, without key material.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRow {
    pub domain: String,
    /// Kind of the CA that issued the certificate, or else of the current order.
    pub environment: Option<&'static str>,
    pub not_before: Option<WallMs>,
    pub not_after: Option<WallMs>,
    pub issued_at: Option<WallMs>,
    /// `issued`, `wanted`, `backoff`, `preflight_failed`, `rate_limited`, `failed` (needs an
    /// operator), or the state of the current order.
    pub state: &'static str,
    /// Kind of the CA of the current order.
    pub order: Option<CaKind>,
    /// Number of consecutive failures.
    pub attempts: u32,
    /// Error class of the last failure.
    pub class: Option<String>,
    pub last_error: Option<String>,
    /// Stored time of the next attempt; see [`CertificateRow::next_attempt_at`].
    pub next_attempt: Option<WallMs>,
}

impl CertificateRow {
    /// Returns the time of the next attempt. A domain that failed its preflight is checked every
    /// minute.
    pub fn next_attempt_at(&self, now: WallMs) -> Option<WallMs> {
        let written = self.next_attempt?;
        let is_checked = self.state == "preflight_failed";
        Some(if is_checked { next_preflight_at(written, now) } else { written })
    }
}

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

/// Looks up a deployment's DNS-01 provider by its qualified name, together with its secret. Returns
/// `None` for providers from the cluster configuration.
pub fn deployment_dns_provider<'s>(
    state: &'s State,
    name: &str,
) -> Option<(&'s DnsProvider, Option<&'s SecretText>)> {
    let (deployment, name) = name.split_once('/')?;
    let spec = routed_specs(state).find(|spec| spec.name.as_str() == deployment)?;
    let provider = spec.acme_dns.get(name)?;
    Some((provider, provider.method.secret().and_then(|secret| spec.secrets.get(secret))))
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

/// Returns the next check of a domain that failed its preflight. Checks repeat at a fixed interval
/// aligned to `mark`, so they do not have to be stored.
pub fn next_preflight_at(mark: WallMs, now: WallMs) -> WallMs {
    let every = PREFLIGHT_INTERVAL_MS;
    let elapsed = (now.0 % every + every - mark.0 % every) % every;
    WallMs((now.0 - elapsed.min(now.0)).saturating_add(every))
}

/// Returns the time of the last apply or rollback in the deduplication table, even if it changed
/// nothing.
pub fn last_apply_at(state: &State) -> Option<WallMs> {
    state.applies_by_age.get_max().map(|(at, _)| *at)
}

/// Returns summaries of all requested or stored automatic certificates, sorted by domain.
pub fn certificates(state: &State) -> Vec<CertificateRow> {
    let desired = acme_domains(state);
    let mut domains: Vec<&String> = desired.keys().chain(state.certificates.keys()).collect();
    domains.sort();
    domains.dedup();
    domains.into_iter().map(|domain| row(state, domain, desired.get(domain))).collect()
}

/// Returns the summary of one domain's automatic certificate.
pub fn certificate(state: &State, domain: &str) -> CertificateRow {
    row(state, domain, acme_domains(state).get(domain))
}

fn row(state: &State, domain: &str, desired: Option<&DesiredCertificate>) -> CertificateRow {
    let known = state.certificates.get(domain);
    let order = state.acme_orders.get(domain);
    let issued = known.and_then(|known| known.issued.as_ref());
    let failure = known.and_then(|known| known.failure.as_ref());
    let without_account = || {
        let directories = state.acme_directories.values();
        let ours = |contact: &str| {
            desired.is_some_and(|desired| desired.contact.is_empty() || desired.contact == contact)
        };
        let failed = directories.filter(|directory_state| ours(&directory_state.contact));
        failed.filter_map(|directory_state| directory_state.failure.as_ref()).next()
    };
    // Without an order or a failure of its own, a failed account registration explains the wait.
    let account = if order.is_some() || failure.is_some() { None } else { without_account() };
    let shown = match (order, issued, failure) {
        (Some(order), ..) => order.state.as_str(),
        (None, _, Some(failure)) => state_of(failure),
        (None, Some(_), None) => "issued",
        (None, None, None) if account.is_some() => "backoff",
        (None, None, None) => "wanted",
    };
    CertificateRow {
        environment: issued
            .map(|issued| issued.environment.as_str())
            .or_else(|| order.map(|order| order.kind.as_str())),
        not_before: issued.map(|issued| issued.not_before),
        not_after: issued.map(|issued| issued.not_after),
        issued_at: issued.map(|issued| issued.issued_at),
        state: shown,
        order: order.map(|order| order.kind),
        attempts: failure
            .map(|failure| failure.attempts)
            .or_else(|| account.map(|account| account.attempts))
            .unwrap_or_default(),
        class: failure
            .map(|failure| failure.class.clone())
            .or_else(|| account.map(|_| "account".to_owned())),
        last_error: failure
            .map(|failure| failure.detail.clone())
            .or_else(|| account.map(|account| account.detail.clone())),
        next_attempt: if order.is_some() {
            account.map(|account| account.retry_at)
        } else {
            failure
                .map(|failure| failure.retry_at)
                .or_else(|| account.map(|account| account.retry_at))
                .or_else(|| known.and_then(|known| ari_renewal_at(known)))
        },
        domain: domain.to_owned(),
    }
}

/// Returns the renewal time chosen from the CA's ARI window for the current certificate.
fn ari_renewal_at(known: &Certificate) -> Option<WallMs> {
    let (issued, advice) = known.issued.as_ref().zip(known.ari.as_ref())?;
    if advice.of != issued.issued_at {
        return None;
    }
    Some(advice.window.as_ref()?.chosen_at)
}

/// Maps the class of a failure to the displayed state.
fn state_of(failure: &CertificateFailure) -> &'static str {
    match failure.class.as_str() {
        "preflight" => "preflight_failed",
        "rate_limited" => "rate_limited",
        "operator" => "failed",
        _ => "backoff",
    }
}
