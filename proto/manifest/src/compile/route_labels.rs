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

use super::cx::{Cx, Spot};
use super::route_checks::Source;
use super::routes::Route;
use super::service_index::Services;
use crate::Reason;
use crate::node::Node;
use candidate::{Candidate, Labelled, Scheme};
use jaco_model::name::{ANY_HOST, is_under_wildcard};
use std::collections::BTreeSet;

/// Maximum number of candidates per deployment, because comparing them is quadratic.
const CANDIDATES_MAX: usize = 1_000;

/// Appends the routes from labels as the source with the lowest precedence. If the translation is
/// not enabled, only adds a notice that suggests it.
pub(super) fn add(
    cx: &mut Cx,
    mut sources: Vec<Source>,
    is_wanted: bool,
    services: &Services<'_>,
    compose: &Node,
) -> Vec<Source> {
    let written: Vec<&Route> = sources.iter().flatten().collect();
    let all = Labelled::all(services, compose);
    if !is_wanted {
        offer(cx, &all, &written);
        return sources;
    }
    let proxy = traefik::Traefik::new(&all);
    let found = all.iter().flat_map(|service| proxy.read(cx, service));
    let found = found.chain(caddy::read(&all)).chain(nginx::read(&all));
    let candidates = with_hosts(&found.take(CANDIDATES_MAX + 1).collect::<Vec<_>>());
    if let Some(last) = candidates.get(CANDIDATES_MAX) {
        let message = format!("labels make more than {CANDIDATES_MAX} routes");
        cx.fail(&last.service.place, Reason::Range, message);
        return sources;
    }
    let routes = settle(cx, &candidates, &written);
    sources.push(routes);
    sources
}

fn offer(cx: &mut Cx, all: &[Labelled<'_>], written: &[&Route]) {
    let routed: BTreeSet<_> =
        written.iter().flat_map(|it| &it.service).map(|it| &it.value).collect();
    let speaks =
        |it: &&Labelled<'_>| traefik::is_used(it) || caddy::is_used(it) || nginx::is_used(it);
    for service in all.iter().filter(speaks).filter(|it| !routed.contains(&it.draft.name)) {
        let message = "has routes for another proxy; to serve them, add `x-jaco: {routes_from: \
                       labels}` at the top level";
        cx.notice(&service.draft.place, message);
    }
}

/// Adds a copy of each host-less candidate for every host that another candidate names.
fn with_hosts<'d>(found: &[Candidate<'d>]) -> Vec<Candidate<'d>> {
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

fn settle(cx: &mut Cx, candidates: &[Candidate<'_>], written: &[&Route]) -> Vec<Route> {
    let rivals: Vec<&Candidate<'_>> =
        candidates.iter().filter(|it| !has_secure_twin(it, candidates)).collect();
    let (mut made, mut refused) = (Vec::<Route>::new(), Vec::new());
    for one in rivals.iter().filter(|one| !written.iter().any(|route| one.is_at(route))) {
        match judge(one, &rivals) {
            Verdict::Made(_) if made.iter().any(|route| one.is_at(route)) => {}
            Verdict::Made(route) => {
                one.announce(cx, &route);
                made.push(*route);
            }
            Verdict::Unreachable(why) => one.explain(cx, &why),
            Verdict::Refused(why) => {
                one.explain(cx, &why);
                refused.push(one);
            }
        }
    }
    // Requests for a rejected candidate could fall through to a broader route that lacks its
    // guards, so they are blocked with 403.
    for one in refused {
        let all = || made.iter().chain(written.iter().copied());
        let is_exposed = all().any(|route| would_take(route, one));
        let is_taken = all().any(|route| one.is_at(route));
        if is_exposed && !is_taken {
            let message = format!("{} gets 403, so that no other route takes it", one.address());
            cx.notice(&one.service.place, &message);
            made.extend(one.barrier());
        }
    }
    for route in &mut made {
        settle_tls(route, &rivals, written);
    }
    made
}

/// Returns true if an HTTPS candidate with the same host and path replaces this one; its route
/// redirects plain HTTP. A guarded candidate for both schemes is kept, because its guard may have
/// applied to HTTPS too.
fn has_secure_twin(one: &Candidate<'_>, candidates: &[Candidate<'_>]) -> bool {
    let mut secure = candidates.iter().filter(|it| it.scheme == Scheme::Https && !it.is_implied);
    let yields = match one.scheme {
        Scheme::Http => true,
        Scheme::Any => one.route().is_ok_and(|route| !route.options.has_guards()),
        Scheme::Https => false,
    };
    yields && secure.any(|it| it.host == one.host && it.path == one.path)
}

enum Verdict {
    Made(Box<Route>),
    /// Another candidate received all of its requests and still does.
    Unreachable(String),
    /// The candidate cannot be translated, so its requests must not reach any service.
    Refused(String),
}

/// Decides whether a candidate becomes a route. JACO selects the longest path and Traefik the
/// highest priority, so a candidate is accepted only if both rules agree.
fn judge(one: &Candidate<'_>, rivals: &[&Candidate<'_>]) -> Verdict {
    let stronger = rivals.iter().filter(|it| it.outranks(one)).max_by_key(|it| it.priority);
    let route = one.route();
    let Some(other) = stronger else {
        return route.map_or_else(Verdict::Refused, |route| Verdict::Made(Box::new(route)));
    };
    let is_harmless = one.is_implied || route.as_ref().is_ok_and(|it| !it.options.has_guards());
    let why = route.err().unwrap_or_else(|| {
        format!("{} of {} takes the same requests", other.label, other.service.name)
    });
    if is_harmless && other.priority > one.priority && other.route().is_ok() {
        Verdict::Unreachable(why)
    } else {
        Verdict::Refused(why)
    }
}

/// Returns true if `route` would receive the requests of a candidate that has no route.
fn would_take(route: &Route, one: &Candidate<'_>) -> bool {
    let domain = &route.domain.value;
    let serves =
        |host: &String| host == domain || domain == ANY_HOST || is_under_wildcard(host, domain);
    one.host.as_ref().is_some_and(serves) && one.path.starts_with(&route.path.value)
}

/// Sets the TLS mode, which must be uniform per domain: the mode of the domain's explicit routes,
/// or `off` if all its candidates are HTTP-only.
fn settle_tls(route: &mut Route, rivals: &[&Candidate<'_>], written: &[&Route]) {
    let domain = &route.domain;
    let mut own =
        rivals.iter().filter(|it| !it.is_implied && it.host.as_ref() == Some(&domain.value));
    if let Some(other) = written.iter().find(|it| it.domain.value == domain.value) {
        route.tls.clone_from(&other.tls);
        route.challenge.clone_from(&other.challenge);
    } else if own.all(|it| it.scheme == Scheme::Http) {
        route.tls = Some(Spot::new("off".to_owned(), &domain.place));
    }
}
