//! Translates labels and variables for Traefik, caddy-docker-proxy and nginx-proxy into routes.
//!
//! One reader per proxy produces candidates, expressed in ordinary route keys. This module selects
//! the candidates that become routes. No request may bypass a guard (basic auth, IP list, rate
//! limit) that the original proxy enforced. Tested in
//! `actors/ingress/core/tests/request/labels.rs`.

mod caddy;
mod candidate;
mod middleware;
mod nginx;
mod rule;
mod traefik;

use super::context::{Context, Spanned};
use super::route_checks::Source;
use super::routes::Route;
use super::service_index::Services;
use crate::Reason;
use crate::node::Node;
use candidate::{Candidate, LabelledService, Scheme};
use jaco_model::name::{ANY_HOST, is_under_wildcard};
use std::collections::BTreeSet;

/// Maximum number of candidates per deployment, because comparing them is quadratic.
const CANDIDATES_MAX: usize = 1_000;

/// Appends the routes from labels as the source with the lowest precedence. If the translation is
/// not enabled, only adds a notice that suggests it.
pub(super) fn add(
    cx: &mut Context,
    mut sources: Vec<Source>,
    is_enabled: bool,
    services: &Services<'_>,
    compose: &Node,
) -> Vec<Source> {
    let explicit: Vec<&Route> = sources.iter().flatten().collect();
    let all = LabelledService::all(services, compose);
    if !is_enabled {
        suggest_translation(cx, &all, &explicit);
        return sources;
    }
    let proxy = traefik::Traefik::new(&all);
    let found = all.iter().flat_map(|service| proxy.read(cx, service));
    let found = found.chain(caddy::read(&all)).chain(nginx::read(&all));
    let candidates = expand_hostless(&found.take(CANDIDATES_MAX + 1).collect::<Vec<_>>());
    if let Some(last) = candidates.get(CANDIDATES_MAX) {
        let message = format!("labels define more than {CANDIDATES_MAX} routes");
        cx.fail(&last.service.location, Reason::Range, message);
        return sources;
    }
    let routes = select_routes(cx, &candidates, &explicit);
    sources.push(routes);
    sources
}

fn suggest_translation(cx: &mut Context, all: &[LabelledService<'_>], explicit: &[&Route]) {
    let routed: BTreeSet<_> =
        explicit.iter().flat_map(|it| &it.service).map(|it| &it.value).collect();
    let has_proxy_labels = |it: &&LabelledService<'_>| {
        traefik::is_used(it) || caddy::is_used(it) || nginx::is_used(it)
    };
    for service in all.iter().filter(has_proxy_labels).filter(|it| !routed.contains(&it.draft.name))
    {
        let message = "has routes for another proxy; to serve them, add `x-jaco: {routes_from: \
                       labels}` at the top level";
        cx.notice(&service.draft.location, message);
    }
}

/// Adds a copy of each host-less candidate for every host that another candidate names.
fn expand_hostless<'d>(found: &[Candidate<'d>]) -> Vec<Candidate<'d>> {
    let hosts: BTreeSet<&String> = found.iter().flat_map(|it| &it.host).collect();
    let repeated = found.iter().filter(|it| it.host.is_none()).flat_map(|it| {
        hosts.iter().map(|host| Candidate {
            host: Some((*host).clone()),
            is_implied: true,
            ..it.clone()
        })
    });
    found.iter().cloned().chain(repeated).take(CANDIDATES_MAX + 1).collect()
}

fn select_routes(
    cx: &mut Context,
    candidates: &[Candidate<'_>],
    explicit: &[&Route],
) -> Vec<Route> {
    let competitors: Vec<&Candidate<'_>> =
        candidates.iter().filter(|it| !is_replaced_by_https(it, candidates)).collect();
    let (mut accepted, mut rejected) = (Vec::<Route>::new(), Vec::new());
    for candidate in competitors
        .iter()
        .filter(|candidate| !explicit.iter().any(|route| candidate.has_address_of(route)))
    {
        match decide(candidate, &competitors) {
            Decision::Accepted(_)
                if accepted.iter().any(|route| candidate.has_address_of(route)) => {}
            Decision::Accepted(route) => {
                candidate.report_translated(cx, &route);
                accepted.push(*route);
            }
            Decision::Shadowed(reason) => candidate.report_skipped(cx, &reason),
            Decision::Rejected(reason) => {
                candidate.report_skipped(cx, &reason);
                rejected.push(candidate);
            }
        }
    }
    // Requests for a rejected candidate could fall through to a broader route that lacks its
    // guards, so they are blocked with 403.
    for candidate in rejected {
        let all = || accepted.iter().chain(explicit.iter().copied());
        let is_exposed = all().any(|route| would_match(route, candidate));
        let is_taken = all().any(|route| candidate.has_address_of(route));
        if is_exposed && !is_taken {
            let message =
                format!("{} gets 403, so that no other route serves it", candidate.address());
            cx.notice(&candidate.service.location, &message);
            accepted.extend(candidate.deny_route());
        }
    }
    for route in &mut accepted {
        resolve_tls(route, &competitors, explicit);
    }
    accepted
}

/// Returns true if an HTTPS candidate with the same host and path replaces this one; its route
/// redirects plain HTTP. A guarded candidate for both schemes is kept, because its guard may have
/// applied to HTTPS too.
fn is_replaced_by_https(candidate: &Candidate<'_>, candidates: &[Candidate<'_>]) -> bool {
    let mut secure = candidates.iter().filter(|it| it.scheme == Scheme::Https && !it.is_implied);
    let is_replaceable = match candidate.scheme {
        Scheme::Http => true,
        Scheme::Any => candidate.route().is_ok_and(|route| !route.options.has_guards()),
        Scheme::Https => false,
    };
    is_replaceable && secure.any(|it| it.host == candidate.host && it.path == candidate.path)
}

enum Decision {
    Accepted(Box<Route>),
    /// Another candidate received all of its requests and still does.
    Shadowed(String),
    /// The candidate cannot be translated, so its requests must not reach any service.
    Rejected(String),
}

/// Decides whether a candidate becomes a route. JACO selects the longest path and Traefik the
/// highest priority, so a candidate is accepted only if both rules agree.
fn decide(candidate: &Candidate<'_>, competitors: &[&Candidate<'_>]) -> Decision {
    let stronger =
        competitors.iter().filter(|it| it.outranks(candidate)).max_by_key(|it| it.priority);
    let route = candidate.route();
    let Some(other) = stronger else {
        return route.map_or_else(Decision::Rejected, |route| Decision::Accepted(Box::new(route)));
    };
    let is_harmless =
        candidate.is_implied || route.as_ref().is_ok_and(|it| !it.options.has_guards());
    let reason = route.err().unwrap_or_else(|| {
        format!("{} of {} matches the same requests", other.label, other.service.name)
    });
    if is_harmless && other.priority > candidate.priority && other.route().is_ok() {
        Decision::Shadowed(reason)
    } else {
        Decision::Rejected(reason)
    }
}

/// Returns true if `route` would receive the requests of a candidate that has no route.
fn would_match(route: &Route, candidate: &Candidate<'_>) -> bool {
    let domain = &route.domain.value;
    let serves =
        |host: &String| host == domain || domain == ANY_HOST || is_under_wildcard(host, domain);
    candidate.host.as_ref().is_some_and(serves) && candidate.path.starts_with(&route.path.value)
}

/// Sets the TLS mode, which must be uniform per domain: the mode of the domain's explicit routes,
/// or `off` if all its candidates are HTTP-only.
fn resolve_tls(route: &mut Route, competitors: &[&Candidate<'_>], explicit: &[&Route]) {
    let domain = &route.domain;
    let mut own =
        competitors.iter().filter(|it| !it.is_implied && it.host.as_ref() == Some(&domain.value));
    if let Some(other) = explicit.iter().find(|it| it.domain.value == domain.value) {
        route.tls.clone_from(&other.tls);
        route.challenge.clone_from(&other.challenge);
    } else if own.all(|it| it.scheme == Scheme::Http) {
        route.tls = Some(Spanned::new("off".to_owned(), &domain.location));
    }
}
