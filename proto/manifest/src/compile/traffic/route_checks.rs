//! Checks routes against services, secrets and each other.

use super::domain::display;
use super::route_forward_auth;
use super::route_secrets::RouteSecrets;
use super::route_warnings;
use super::routes::Route;
use crate::Reason;
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::compile::deploy::dependency_graph::unknown_service;
use crate::compile::deploy::secrets_configs::{Declared, Kind};
use crate::compile::deploy::service_index::Services;
use jaco_model::spec::{NetworkMode, RouteSpec, RouteTarget, TlsMode, UpstreamProtocol};
use jaco_model::{ErrorCode, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

/// The routes from one source, such as jaco.yaml.
pub(crate) type Source = Vec<Route>;

/// Merges `sources` (highest precedence first) by domain and path, checks the routes and returns
/// them sorted.
pub(crate) fn check(
    cx: &mut Context,
    sources: Vec<Source>,
    services: &Services<'_>,
    objects: &Declared,
    acme: bool,
    secrets: &mut RouteSecrets<'_>,
) -> Vec<RouteSpec> {
    let mut kept: Vec<Route> = Vec::new();
    for source in sources {
        // Only earlier sources override a route. Duplicates within a source are kept, so that
        // `check_unique` reports them.
        let overriding: BTreeSet<(String, String)> = kept.iter().map(key).collect();
        for route in source {
            if !overriding.contains(&key(&route)) {
                kept.push(route);
            }
        }
    }
    check_unique(cx, &kept);
    check_tls(cx, &kept, acme);
    let mut specs = Vec::new();
    for route in &kept {
        check_services(cx, route, services);
        let mut spec = route.spec(acme);
        if let Some(target) = &mut spec.target
            && route.protocol.is_none()
        {
            target.protocol = declared_protocol(services, target);
        }
        if let Some(secret) = route.certificate()
            && !reject_boolean_tls(cx, objects, secret)
        {
            secrets.certificate(cx, objects, secret, &route.domain.value);
        }
        if let Some(secret) = &route.password_file
            && let Some(users) = secrets.users(cx, objects, secret)
            && let Some(auth) = &mut spec.options.basic_auth
        {
            auth.users = users;
        }
        for (status, config) in &route.pages {
            let page = secrets.page(cx, objects, config);
            spec.options.error_pages.extend(page.map(|page| (*status, page)));
        }
        // A browser would send the password in plain text until the first certificate is there.
        let has_password = spec.options.basic_auth.is_some();
        if has_password && spec.tls == TlsMode::Auto && !route.written.contains_key("tls_pending") {
            spec.options.tls_pending_refuse = true;
        }
        route_warnings::check(cx, route, &spec);
        specs.push(spec);
    }
    route_warnings::check_names(cx, &kept, &specs);
    route_warnings::check_wildcards(cx, &kept, &specs);
    route_warnings::check_cookies(cx, &kept, &specs);
    route_warnings::check_loops(cx, &kept, &specs);
    route_forward_auth::reserve_headers(&mut specs);
    specs.sort_by(|a, b| (&a.domain, &a.path).cmp(&(&b.domain, &b.path)));
    specs
}

/// Reports a `tls` value that is a boolean rather than the name of a secret. Returns true if it
/// did.
fn reject_boolean_tls(cx: &mut Context, objects: &Declared, tls: &Spanned<String>) -> bool {
    let suggestion = match tls.value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => "auto",
        "false" | "no" => "off",
        _ => return false,
    };
    if objects.is_declared(Kind::Secret, &tls.value) {
        return false;
    }
    let message = format!("expected auto, off or the name of a secret, got \"{}\"", tls.value);
    cx.push(tls.location.invalid(Reason::Unknown, message).suggest(suggestion));
    true
}

fn key(route: &Route) -> (String, String) {
    (route.domain.value.clone(), route.path.value.clone())
}

fn check_unique(cx: &mut Context, routes: &[Route]) {
    let mut known: BTreeMap<(String, String), &Route> = BTreeMap::new();
    for route in routes {
        let Some(first) = known.get(&key(route)).copied() else {
            known.insert(key(route), route);
            continue;
        };
        let domain = &route.domain.value;
        let name = display(domain);
        if !route.path.value.is_empty() {
            let message = format!("{name}{} is routed twice", route.path.value);
            cx.fail(&route.path.location, Reason::Conflict, message);
            continue;
        }
        let message = format!("{name} has two routes without a path");
        let location = &route.domain.location;
        cx.push(
            location
                .problem(ErrorCode::RouteMultipleCatchall, message)
                .with("domain", domain)
                .with("services", services_of([first, route])),
        );
    }
}

fn services_of<'r>(routes: impl IntoIterator<Item = &'r Route>) -> String {
    let names = routes.into_iter().filter_map(|route| route.service.as_ref());
    names.map(|service| service.value.as_str()).collect::<Vec<_>>().join(", ")
}

fn check_tls(cx: &mut Context, routes: &[Route], acme: bool) {
    let default = if acme { "auto" } else { "off" };
    let mode = |route: &Route| {
        route.tls.as_ref().map_or_else(|| default.to_owned(), |tls| tls.value.clone())
    };
    let mut first: BTreeMap<&str, &Route> = BTreeMap::new();
    for route in routes {
        let domain = route.domain.value.as_str();
        let known = *first.entry(domain).or_insert(route);
        if mode(known) == mode(route) {
            continue;
        }
        let name = display(domain);
        let one = mode(known);
        let other = mode(route);
        let message = format!("{name} has two TLS modes: {one} and {other}");
        let location = route.tls.as_ref().map_or(&route.domain.location, |tls| &tls.location);
        cx.push(
            location
                .problem(ErrorCode::RouteTlsMixed, message)
                .with("domain", domain)
                .with("services", services_of([known, route])),
        );
    }
}

/// Returns the upstream protocol that the target port's `app_protocol` declares.
fn declared_protocol(services: &Services<'_>, target: &RouteTarget) -> UpstreamProtocol {
    let ports = services.enabled(&target.service).into_iter().flat_map(|draft| &draft.ports);
    let mut ports = ports.filter(|port| port.value.target == target.port);
    match ports.find_map(|port| port.value.app_protocol.as_deref()) {
        Some("https") => UpstreamProtocol::Https,
        Some("h2c" | "http2" | "kubernetes.io/h2c") => UpstreamProtocol::H2c,
        Some("grpc") => UpstreamProtocol::Grpc,
        _ => UpstreamProtocol::Http,
    }
}

/// Checks the route's service, and its auth service if that is in this deployment.
fn check_services(cx: &mut Context, route: &Route, services: &Services<'_>) {
    if let Some(Spanned { value: name, location }) = &route.service {
        check_service(cx, name, location, services);
    }
    if let Some(auth) = route.options.forward_auth.as_ref().filter(|auth| auth.deployment.is_none())
    {
        let location = route.written.get("forward_auth").unwrap_or(&route.domain.location);
        check_service(cx, &auth.service, location, services);
    }
}

fn check_service(
    cx: &mut Context,
    name: &ServiceName,
    location: &Location,
    services: &Services<'_>,
) {
    let Some(draft) = services.enabled(name) else {
        return unknown_service(cx, name.as_str(), location, services);
    };
    if draft.container.network_mode != NetworkMode::Networks {
        let message = format!("{name} sets network_mode, so a route cannot reach it");
        return cx.fail(location, Reason::Conflict, message);
    }
    if draft.job_at().is_some() {
        let message = format!("{name} is a job, so a route cannot reach it");
        cx.fail(location, Reason::Conflict, message);
    }
}
