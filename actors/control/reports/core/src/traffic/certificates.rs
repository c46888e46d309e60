//! The rows of certificates: the progress of each domain, and the wildcard that stands in for it.

use jaco_model::entity::{CaKind, Certificate, CertificateFailure, FailureClass};
use jaco_model::{DeploymentName, WallMs};
use jaco_queries::{next_preflight_at, serving_wildcard};
use jaco_state::{DesiredCertificate, State, Wildcard, Wildcards, acme_domains};
use std::fmt;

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
    pub class: Option<CertificateErrorClass>,
    pub last_error: Option<String>,
    /// Stored time of the next attempt; see [`CertificateRow::next_attempt_at`].
    pub next_attempt: Option<WallMs>,
}

impl CertificateRow {
    /// Returns the time of the next attempt. A domain that failed its preflight is checked every
    /// minute.
    pub fn next_attempt_at(&self, now: WallMs) -> Option<WallMs> {
        let written = self.next_attempt?;
        let is_checked = self.order.is_none()
            && self.class == Some(CertificateErrorClass::Order(FailureClass::Preflight));
        Some(if is_checked { next_preflight_at(written, now) } else { written })
    }
}

/// The class of the error that keeps a domain from its next certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateErrorClass {
    /// The last order has failed.
    Order(FailureClass),
    /// No order can start, because the registration of an account has failed.
    Account,
}

/// Formats as the `code` of a certificate in the API.
impl fmt::Display for CertificateErrorClass {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            CertificateErrorClass::Order(class) => class.as_str(),
            CertificateErrorClass::Account => "account",
        })
    }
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
            .map(|failure| CertificateErrorClass::Order(failure.class.clone()))
            .or_else(|| account.map(|_| CertificateErrorClass::Account)),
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
    match failure.class {
        FailureClass::Preflight => "preflight_failed",
        FailureClass::RateLimited => "rate_limited",
        FailureClass::Operator => "failed",
        _ => "backoff",
    }
}

/// Like `serving_wildcard`, but also returns a wildcard whose certificate is still pending.
pub fn serving_or_pending_wildcard<'s, 'a>(
    wildcards: &'a Wildcards<'s>,
    state: &State,
    domain: &str,
    owner: &DeploymentName,
    now: WallMs,
) -> Option<&'a Wildcard<'s>> {
    let has_own = state.certificates.get(domain).is_some_and(|known| known.issued.is_some());
    let pending =
        || wildcards.matching(domain, owner).filter(|one| !has_own && one.covers_subdomains(now));
    serving_wildcard(wildcards, state, domain, owner).or_else(pending)
}
