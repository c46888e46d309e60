//! Decides how a route from labels uses HTTPS, and reports certificates that it cannot get.

use super::candidate::{Candidate, Scheme};
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::traffic::routes::Route;
use jaco_model::name::is_under_wildcard;

/// Endings of names for which no public CA issues certificates.
const PRIVATE_SUFFIXES: [&str; 7] =
    [".corp", ".home", ".home.arpa", ".internal", ".lan", ".local", ".localhost"];

/// Returns true if an HTTPS candidate with the same host and path replaces this one; its route
/// redirects plain HTTP. A guarded candidate for both schemes is kept, because its guard may have
/// applied to HTTPS too.
pub(super) fn is_replaced(candidate: &Candidate<'_>, candidates: &[Candidate<'_>]) -> bool {
    let mut secure =
        candidates.iter().filter(|other| other.scheme == Scheme::Https && !other.is_implied);
    let is_replaceable = match candidate.scheme {
        Scheme::Http => true,
        Scheme::Any => candidate.is_unguarded(),
        Scheme::Https => false,
    };
    is_replaceable
        && secure.any(|other| other.host == candidate.host && other.path == candidate.path)
}

/// Sets the TLS mode, which must be uniform per domain: the mode of the domain's explicit routes,
/// or `off` if all its candidates are HTTP-only.
pub(super) fn resolve(route: &mut Route, competitors: &[&Candidate<'_>], explicit: &[&Route]) {
    let domain = &route.domain;
    let mut own = competitors.iter().filter(|candidate| {
        !candidate.is_implied && candidate.host.as_ref() == Some(&domain.value)
    });
    if let Some(other) = explicit.iter().find(|other| other.domain.value == domain.value) {
        route.tls.clone_from(&other.tls);
        route.challenge.clone_from(&other.challenge);
    } else if own.all(|candidate| candidate.scheme == Scheme::Http) {
        route.tls = Some(Spanned::new("off".to_owned(), &domain.location));
    }
}

/// Returns true if the original proxy never served the candidate's requests over plain HTTP.
pub(super) fn is_required(candidate: &Candidate<'_>, candidates: &[Candidate<'_>]) -> bool {
    let serves_plain = |other: &Candidate<'_>| {
        (&other.host, &other.path) == (&candidate.host, &candidate.path)
            && !other.is_never_plain
            && (other.keys == candidate.keys || other.is_unguarded())
    };
    !candidates.iter().any(serves_plain)
}

/// Warns if the HTTP-01 challenge is not the way in which the domain got its certificate. An
/// explicit route for the domain or its wildcard settles that question.
pub(super) fn check_certificate(
    cx: &mut Context,
    candidate: &Candidate<'_>,
    route: &Route,
    explicit: &[&Route],
) {
    let domain = &route.domain.value;
    let covers = |other: &String| other == domain || is_under_wildcard(domain, other);
    if explicit.iter().any(|other| covers(&other.domain.value)) {
        return;
    }
    let is_private =
        !domain.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| domain.ends_with(suffix));
    let problem = match &candidate.certificate_setting {
        Some(setting) => format!(
            "{setting} is not translated: {domain} gets a certificate of its own, which needs port \
             80 open to the CA and publishes the name"
        ),
        None if is_private && route.options.tls_pending_refuse => format!(
            "{domain} was served only over HTTPS, and responds with 503 without a certificate, \
             which no public CA issues for it"
        ),
        None => return,
    };
    let message =
        format!("{problem}; to change that, add a route for the domain that sets challenge or tls");
    cx.warn(&candidate.service.location, message);
}
