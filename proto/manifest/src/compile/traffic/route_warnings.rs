//! Warns about route options that are valid but have no effect or fail at request time.
//!
//! These are not errors, because existing manifests must stay valid and some of the options work in
//! part.

use super::domain;
use super::route_access::is_truncated;
use super::routes::Route;
use crate::Reason;
use crate::compile::decode::context::Context;
use jaco_model::spec::{RouteSpec, SameSite, Sticky, TlsMode, UpstreamProtocol, hidden_wildcard};
use std::collections::{BTreeMap, BTreeSet};

/// Error statuses that the proxy generates itself, apart from the maintenance status.
const PROXY_ERRORS: [u16; 12] = [400, 401, 403, 405, 408, 413, 417, 429, 501, 502, 503, 504];

/// Maximum length of a redirect path that is checked for loops. The check costs one lookup per
/// character.
const TARGET_MAX: usize = 1024;

/// Adds the warnings for `route`, which was compiled to `spec`.
pub(crate) fn check(cx: &mut Context, route: &Route, spec: &RouteSpec) {
    for (key, is_ineffective, why) in ineffective_options(spec) {
        if is_ineffective && let Some(location) = route.written.get(key) {
            cx.warn(location, why);
        }
    }
    check_users(cx, route, spec);
    check_pages(cx, route, spec);
}

/// Returns `(key, has no effect, warning)` for each option that depends on other options.
fn ineffective_options(spec: &RouteSpec) -> [(&'static str, bool, &'static str); 7] {
    let options = &spec.options;
    let is_plain = spec.tls == TlsMode::Off;
    let is_own = spec.tls != TlsMode::Auto && spec.path.is_empty();
    let is_https =
        spec.target.as_ref().is_some_and(|target| target.protocol == UpstreamProtocol::Https);
    let is_verified = spec.target.as_ref().is_some_and(|target| target.verify);
    let is_cross_site = |sticky: &Sticky| sticky.same_site == SameSite::None;
    let has_bypass = options.maintenance.as_ref().is_some_and(|page| !page.allow.is_empty());
    [
        (
            "acme_passthrough",
            options.acme_passthrough && !is_own,
            "has no effect: it needs a route without a path, with tls set to off or a secret",
        ),
        ("hsts", is_plain && options.hsts.is_some(), "has no effect: the route has no HTTPS"),
        (
            "https_redirect",
            is_plain && options.https_redirect,
            "has no effect: the route has no HTTPS",
        ),
        (
            "maintenance",
            has_bypass && spec.target.is_none() && options.redirect.is_none(),
            "allow has no effect: the route has no service",
        ),
        (
            "sticky",
            is_plain && options.sticky.as_ref().is_some_and(is_cross_site),
            "has no effect: browsers ignore a cookie with same_site: none over plain HTTP",
        ),
        (
            "tls_pending",
            is_plain && options.tls_pending_refuse,
            "has no effect: the route has no HTTPS",
        ),
        ("verify", is_verified && !is_https, "has no effect: it needs upstream_protocol: https"),
    ]
}

/// Warns about users who can never log in.
fn check_users(cx: &mut Context, route: &Route, spec: &RouteSpec) {
    let Some(auth) = &spec.options.basic_auth else { return };
    let Some(location) = route.written.get("basic_auth") else { return };
    // A password file that has not been read yet also yields no users.
    if auth.users.is_empty() && route.password_file.is_none() {
        cx.warn(location, "no users are defined, so nobody can log in");
    }
    for (name, _) in auth.users.iter().filter(|(_, hash)| is_truncated(hash)) {
        cx.warn(
            location,
            format!("the hash of user \"{name}\" is truncated: no password matches it"),
        );
    }
}

/// Warns about error pages that are never sent. Pages replace only the proxy's own errors.
fn check_pages(cx: &mut Context, route: &Route, spec: &RouteSpec) {
    let Some(location) = route.written.get("error_pages") else { return };
    let own = spec.options.maintenance.as_ref().map(|page| page.status);
    let is_own = |status: u16| PROXY_ERRORS.contains(&status) || own == Some(status);
    let is_error = |status: u16| (400..=599).contains(&status);
    for (status, _) in &route.pages {
        if is_own(*status) || !is_error(*status) {
            continue;
        }
        let message = format!(
            "the page for {status} is never sent: the proxy does not respond with {status} itself, \
             and forwards the service's errors unchanged"
        );
        cx.warn(location, message);
    }
}

/// Warns once for each domain that needs a certificate and cannot get one.
pub(crate) fn check_names(cx: &mut Context, routes: &[Route], specs: &[RouteSpec]) {
    let mut seen = BTreeSet::new();
    for (route, spec) in routes.iter().zip(specs) {
        if spec.tls != TlsMode::Auto || !seen.insert(&spec.domain) {
            continue;
        }
        if let Some(why) = domain::certificate_blocker(&spec.domain) {
            let message = format!(
                "{} cannot get a certificate: {why}; choose another name, or set tls: off",
                domain::display(&spec.domain)
            );
            cx.warn(&route.domain.location, message);
        }
    }
}

/// Indexes routes by domain and path.
fn by_address(specs: &[RouteSpec]) -> BTreeMap<(&str, &str), &RouteSpec> {
    let mut all = BTreeMap::new();
    for spec in specs {
        all.insert((spec.domain.as_str(), spec.path.as_str()), spec);
    }
    all
}

/// Warns once for each domain whose routes hide a path of its wildcard.
pub(crate) fn check_wildcards(cx: &mut Context, routes: &[Route], specs: &[RouteSpec]) {
    let all = by_address(specs);
    let of = |domain: &str| -> Vec<&RouteSpec> {
        let from = all.range((domain, "")..).map(|(_, spec)| *spec);
        from.take_while(|spec| spec.domain == domain).collect()
    };
    let mut seen = BTreeSet::new();
    for (route, spec) in routes.iter().zip(specs).filter(|(_, spec)| seen.insert(&spec.domain)) {
        let Some((_, parent)) = spec.domain.split_once('.') else { continue };
        if let Some(message) = hidden_wildcard(&of(&spec.domain), &of(&format!("*.{parent}"))) {
            cx.warn(&route.domain.location, message);
        }
    }
}

/// Warns about a cookie that two services of a domain would take from each other.
pub(crate) fn check_cookies(cx: &mut Context, routes: &[Route], specs: &[RouteSpec]) {
    let mut first = BTreeMap::new();
    for (route, spec) in routes.iter().zip(specs) {
        let Some((sticky, target)) = spec.options.sticky.as_ref().zip(spec.target.as_ref()) else {
            continue;
        };
        let known = *first.entry((spec.domain.as_str(), sticky.cookie.as_str())).or_insert(spec);
        if let Some(other) = known.target.as_ref().filter(|other| other.service != target.service)
            && let Some(location) = route.written.get("sticky")
        {
            let message = format!(
                "a route to {} overwrites the cookie {}; give each service its own name",
                other.service, sticky.cookie
            );
            cx.warn(location, message);
        }
    }
}

/// Reports redirect loops. A redirect to exactly the route's own address is an error; other loops
/// are warnings.
pub(crate) fn check_loops(cx: &mut Context, routes: &[Route], specs: &[RouteSpec]) {
    let all = by_address(specs);
    for (route, spec) in routes.iter().zip(specs) {
        let Some(redirect) = &spec.options.redirect else { continue };
        let Some(location) = route.written.get("redirect") else { continue };
        if !is_redirect_loop(spec, &all) {
            continue;
        }
        let here = format!("{}{}", spec.domain, spec.path);
        let message = format!("redirect loop: {} matches this route again", redirect.to);
        if redirect.to.trim_start_matches("https://").trim_end_matches('/') == here {
            cx.fail(location, Reason::Conflict, message);
        } else {
            cx.warn(location, message);
        }
    }
}

/// Returns true if the redirect target matches the same route again.
fn is_redirect_loop(spec: &RouteSpec, all: &BTreeMap<(&str, &str), &RouteSpec>) -> bool {
    let Some(redirect) = &spec.options.redirect else { return false };
    let to = redirect.to.replace("{path}", &spec.path).replace("{host}", &spec.domain);
    let to = to.split(['?', '#']).next().unwrap_or_default();
    let (scheme, rest) = to.split_once("://").unwrap_or(("{scheme}", to));
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let is_here = host.is_empty() || host == spec.domain;
    // If the route has no TLS, HTTPS must be served by an external proxy, so this is not a loop.
    let is_served = scheme != "https" || spec.tls != TlsMode::Off;
    if !is_here || !is_served || path.len() > TARGET_MAX {
        return false;
    }
    // The longest match wins, and an exact one is as long as the path.
    let path = if path.is_empty() { "/" } else { path };
    let mut prefixes = (0..=path.len()).rev().filter_map(|end| path.get(..end));
    let longest = prefixes.find(|prefix| {
        all.get(&(spec.domain.as_str(), *prefix))
            .is_some_and(|other| other.options.covers(prefix, path))
    });
    longest == Some(&spec.path)
}
