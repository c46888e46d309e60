//! Translates labels and variables for Traefik, caddy-docker-proxy and nginx-proxy into routes.
//!
//! One reader per proxy produces candidates, expressed in ordinary route keys. This module selects
//! the candidates that become routes. No request may bypass a guard that the original proxy
//! enforced. Tested in `actors/network/ingress/core/tests/request/labels.rs`.

mod caddy;
mod candidate;
mod forward_auth;
mod https;
mod image_port;
mod labelled;
mod middleware;
mod nginx;
mod removed_proxy;
mod rule;
mod traefik;
mod traefik_config;

pub use image_port::{DefaultPort, ImagePort};
pub use removed_proxy::check_removed_proxy;

use super::route_checks::Source;
use super::routes::Route;
use crate::Reason;
use crate::compile::Input;
use crate::compile::decode::context::Context;
use crate::compile::deploy::service_index::Services;
use candidate::Candidate;
use jaco_model::name::{ANY_HOST, is_under_wildcard};
use jaco_model::spec::TlsMode;
use labelled::LabelledService;
use std::collections::BTreeSet;

/// Maximum number of candidates per deployment, because comparing them is quadratic.
const CANDIDATES_MAX: usize = 1_000;

/// Appends the routes from labels as the source with the lowest precedence. If the translation is
/// not enabled, only adds a notice that suggests it.
pub(crate) fn add(
    cx: &mut Context,
    mut sources: Vec<Source>,
    is_enabled: bool,
    services: &Services<'_>,
    input: &Input<'_>,
    acme: bool,
) -> Vec<Source> {
    let explicit: Vec<&Route> = sources.iter().flatten().collect();
    let all = LabelledService::all(services, input.compose);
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
    let routes = select_routes(cx, &merge_exact_paths(&candidates), &explicit, acme);
    sources.push(routes);
    sources
}

/// Resolves the cases in which a path is both exact and a prefix, because it can have one route.
fn merge_exact_paths<'d>(candidates: &[Candidate<'d>]) -> Vec<Candidate<'d>> {
    let merged = |candidate: &Candidate<'d>| {
        let mut merged = candidate.clone();
        if !candidate.is_exact {
            return Some(merged);
        }
        let mut prefixes = candidates.iter().filter(|other| !other.is_exact);
        match prefixes
            .find(|other| (&other.host, &other.path) == (&candidate.host, &candidate.path))
        {
            Some(prefix) if prefix.is_same(candidate) => return None,
            Some(prefix) => merged.reject(format!("{} has its path as a prefix", prefix.label)),
            None => {}
        }
        Some(merged)
    };
    candidates.iter().filter_map(merged).collect()
}

fn suggest_translation(cx: &mut Context, all: &[LabelledService<'_>], explicit: &[&Route]) {
    let routed: BTreeSet<_> =
        explicit.iter().flat_map(|route| &route.service).map(|service| &service.value).collect();
    let has_proxy_labels = |service: &&LabelledService<'_>| {
        traefik::is_used(service) || caddy::is_used(service) || nginx::is_used(service)
    };
    let is_unrouted = |service: &&LabelledService<'_>| !routed.contains(&service.draft.name);
    for service in all.iter().filter(has_proxy_labels).filter(is_unrouted) {
        let message = "has routes for another proxy; to serve them, add `x-jaco: {routes_from: \
                       labels}` at the top level";
        cx.notice(&service.draft.location, message);
    }
}

/// Adds a copy of each host-less candidate for every host that another candidate names.
fn expand_hostless<'d>(found: &[Candidate<'d>]) -> Vec<Candidate<'d>> {
    let hosts: BTreeSet<&String> = found.iter().flat_map(|candidate| &candidate.host).collect();
    let repeated = found.iter().filter(|candidate| candidate.host.is_none()).flat_map(|hostless| {
        hosts.iter().map(|host| Candidate {
            host: Some((*host).clone()),
            is_implied: true,
            ..hostless.clone()
        })
    });
    found.iter().cloned().chain(repeated).take(CANDIDATES_MAX + 1).collect()
}

fn select_routes(
    cx: &mut Context,
    candidates: &[Candidate<'_>],
    explicit: &[&Route],
    acme: bool,
) -> Vec<Route> {
    let competitors: Vec<&Candidate<'_>> =
        candidates.iter().filter(|candidate| !https::is_replaced(candidate, candidates)).collect();
    let mut accepted = Vec::<Route>::new();
    let mut rejected = Vec::new();
    for candidate in &competitors {
        if let Some(route) = explicit.iter().find(|route| candidate.has_address_of(route)) {
            candidate.report_overridden(cx, route);
            continue;
        }
        match decide(candidate, &competitors) {
            Decision::Accepted(_)
                if accepted.iter().any(|route| candidate.has_address_of(route)) => {}
            Decision::Accepted(mut route) => {
                https::resolve(&mut route, &competitors, explicit);
                let mut doubt = candidate.doubt.as_deref();
                let needs_https = https::is_required(candidate, candidates);
                if route.spec(acme).tls != TlsMode::Off {
                    route.options.tls_pending_refuse = needs_https;
                    https::check_certificate(cx, candidate, &route, explicit);
                } else if needs_https {
                    doubt = Some("it was served only over HTTPS, and its domain has tls: off");
                }
                candidate.report_translated(cx, &route, doubt);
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
            accepted.extend(candidate.deny_route().map(|mut route| {
                https::resolve(&mut route, &competitors, explicit);
                route
            }));
        }
    }
    accepted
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
    let stronger = competitors
        .iter()
        .filter(|other| other.outranks(candidate))
        .max_by_key(|other| other.priority);
    let route = candidate.route();
    let Some(other) = stronger else {
        return route.map_or_else(Decision::Rejected, |route| Decision::Accepted(Box::new(route)));
    };
    let is_harmless = candidate.is_implied || candidate.is_unguarded();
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
