//! Gives each request of the earlier routes the access rules that it has under the later ones.
//!
//! The two revisions may divide a domain differently. A later route such as a guarded `/admin` is
//! therefore first cut out of the earlier route that would take its requests. Each route is then
//! restricted by the later ones that share requests with it.

use super::route_options;
use crate::rules::traffic::route::{own_routes_of_host, route_for};
use jaco_model::Millis;
use jaco_model::spec::{DeploymentSpec, Maintenance, RouteOptions, RouteSpec, TlsMode};
use std::collections::BTreeSet;

/// Restricts the routes of `spec` by those of `later`.
pub(super) fn restrict(spec: &mut DeploymentSpec, later: &DeploymentSpec) {
    // A wildcard of `later` may serve a domain that has routes of its own in `spec`.
    let mut later = later.clone();
    for route in &spec.routes {
        let copies = wildcard_copies(&later, &route.domain);
        later.routes.extend(copies);
    }
    let later = &later;
    for route in &later.routes {
        let copies = wildcard_copies(spec, &route.domain);
        if copies.iter().any(|copy| restricted(copy, spec, later) != *copy) {
            spec.routes.extend(copies);
        }
        if is_stricter(route, later, spec) || is_exception(route, spec, later) {
            let copies = wildcard_copies(spec, &route.domain);
            spec.routes.extend(copies);
            separate_path(spec, route);
        }
    }
    spec.routes = spec.routes.iter().map(|route| restricted(route, spec, later)).collect();
    for route in later.routes.iter().filter(|route| route.options.basic_auth.is_some()) {
        keep_tls(spec, later, route);
    }
    spec.routes.sort_by(|a, b| (&a.domain, &a.path).cmp(&(&b.domain, &b.path)));
}

/// Returns true if `earlier` would take some requests of a route of `later`, and refuse fewer of them.
fn is_stricter(route: &RouteSpec, later: &DeploymentSpec, earlier: &DeploymentSpec) -> bool {
    counterparts(route, later, earlier).any(|other| restricted_by(other, route) != *other)
}

/// Returns true if a route of `later` exempts a part of a wider one from its new rules, as an open
/// `/webhook` below a new password does. Both revisions admit those requests.
fn is_exception(route: &RouteSpec, earlier: &DeploymentSpec, later: &DeploymentSpec) -> bool {
    let Some(wider) = route_for(earlier, &route.domain, &route.path) else { return false };
    if wider.has_address_of(route) || wider.service() != route.service() || uses_its_path(wider) {
        return false;
    }
    restricted(wider, earlier, later) != restricted_by(wider, route)
}

/// Returns the routes of `other` that take the requests which `route` gets in its `own` revision.
fn counterparts<'a>(
    route: &RouteSpec,
    own: &DeploymentSpec,
    other: &'a DeploymentSpec,
) -> impl Iterator<Item = &'a RouteSpec> {
    let is_its_path = |path: &String| {
        route_for(own, &route.domain, path).is_some_and(|taker| taker.path == route.path)
    };
    let paths = route.sample_paths().filter(is_its_path);
    paths.filter_map(|path| route_for(other, &route.domain, &path))
}

/// Returns a copy for `domain` of each route of the wildcard that serves it. A domain needs all or none
/// of them, because with one route of its own it uses none of the wildcard's.
fn wildcard_copies(spec: &DeploymentSpec, domain: &str) -> Vec<RouteSpec> {
    let serving = own_routes_of_host(spec, domain).into_iter().map(|(_, route)| route);
    let wildcards = serving.filter(|route| route.domain != domain);
    let copy = |route: &RouteSpec| RouteSpec { domain: domain.to_owned(), ..route.clone() };
    wildcards.map(copy).collect()
}

/// Makes sure that one route of `spec` takes all requests of `part`, which is a later route, and
/// no others if possible.
fn separate_path(spec: &mut DeploymentSpec, part: &RouteSpec) {
    if let Some(index) = spec.routes.iter().position(|route| route.has_address_of(part)) {
        // A domain has only one route for a path. It must match as much as `part`, and so needs the
        // rules of the routes from which it takes requests.
        let takers = part.sample_paths().filter_map(|path| route_for(spec, &part.domain, &path));
        let mut same = takers
            .filter(|other| other.path.len() < part.path.len())
            .fold(spec.routes[index].clone(), |same, other| restricted_by(&same, other));
        same.options.matches_characters |= part.options.matches_characters;
        same.options.matches_exactly &= part.options.matches_exactly;
        spec.routes[index] = same;
        return;
    }
    let Some(wider) = route_for(spec, &part.domain, &part.path) else { return };
    let mut route = RouteSpec { path: part.path.clone(), ..wider.clone() };
    route.options.matches_characters = part.options.matches_characters;
    route.options.matches_exactly = part.options.matches_exactly;
    if uses_its_path(wider) {
        block(&mut route);
    }
    route.options.strip_path = false;
    spec.routes.push(route);
}

/// Returns true if the route removes its path from requests. A copy with a longer path would send
/// them to another place.
fn uses_its_path(route: &RouteSpec) -> bool {
    route.options.redirect.is_some() || (route.options.strip_path && !route.path.is_empty())
}

/// Returns a route of `earlier` with the rules of its counterparts in `later`.
fn restricted(route: &RouteSpec, earlier: &DeploymentSpec, later: &DeploymentSpec) -> RouteSpec {
    let is_to_service =
        |other: &&RouteSpec| route.target.is_some() && other.service() == route.service();
    let to_service = Vec::from_iter(later.routes.iter().filter(is_to_service));
    // A wider route to another service says nothing about who may reach this one.
    let is_relevant = |other: &&RouteSpec| {
        other.has_address_of(route) || other.is_blocked() || is_to_service(other)
    };
    let relevant = Vec::from_iter(counterparts(route, earlier, later).filter(is_relevant));
    let mut route =
        relevant.iter().fold(route.clone(), |route, other| restricted_by(&route, other));
    if relevant.is_empty()
        && let Some(common) = common_rules(&to_service)
    {
        route_options::restrict(&mut route.options, &common);
    }
    let vouched = to_service.iter().flat_map(|other| &other.options.vouched_headers);
    let vouched = BTreeSet::from_iter(vouched.chain(&route.options.vouched_headers).cloned());
    route.options.vouched_headers = Vec::from_iter(vouched);
    route
}

fn restricted_by(route: &RouteSpec, later: &RouteSpec) -> RouteSpec {
    let mut route = route.clone();
    if later.is_blocked() && !route.is_blocked() {
        block(&mut route);
    }
    route_options::restrict(&mut route.options, &later.options);
    route
}

/// Returns the rules of the first route that decide who gets in, if all others have them too. A route
/// that the later revision lacks, such as its former domain, must not lead around those.
fn common_rules(routes: &[&RouteSpec]) -> Option<RouteOptions> {
    let first = &routes.first()?.options;
    let all_have =
        |guard| routes.iter().all(|route| route.options.guards().any(|name| name == guard));
    let mut common = RouteOptions::default();
    if all_have("ip_allow") {
        common.ip_allow.clone_from(&first.ip_allow);
    }
    if all_have("basic_auth") {
        common.basic_auth.clone_from(&first.basic_auth);
        common.tls_pending_refuse = first.tls_pending_refuse;
        common.https_redirect = first.https_redirect;
    }
    if all_have("forward_auth") {
        common.forward_auth.clone_from(&first.forward_auth);
    }
    Some(common)
}

fn block(route: &mut RouteSpec) {
    route.target = None;
    route.options.redirect = None;
    route.options.maintenance =
        Some(Maintenance { status: 403, retry_after: Millis(0), body: None, allow: Vec::new() });
}

/// Keeps HTTPS for the domain of a route with a password, which would else travel in plain text.
fn keep_tls(spec: &mut DeploymentSpec, later: &DeploymentSpec, guarded: &RouteSpec) {
    let is_plain = |route: &RouteSpec| route.domain == guarded.domain && route.tls == TlsMode::Off;
    if guarded.tls == TlsMode::Off || !spec.routes.iter().any(is_plain) {
        return;
    }
    for route in spec.routes.iter_mut().filter(|route| is_plain(route)) {
        route.tls = guarded.tls.clone();
        route.challenge = guarded.challenge.clone();
    }
    // The certificate comes from one of these secrets or providers.
    for (name, secret) in &later.secrets {
        spec.secrets.entry(name.clone()).or_insert_with(|| secret.clone());
    }
    for (name, provider) in &later.acme_dns {
        spec.acme_dns.entry(name.clone()).or_insert_with(|| provider.clone());
    }
}
