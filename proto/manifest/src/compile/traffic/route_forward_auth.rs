//! Decodes `forward_auth`, and gives each route the headers that clients may not set.

use super::route_headers::{RESERVED_HEADERS, is_token};
use super::route_path;
use super::routes::Route;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, closed, option, refused};
use jaco_model::spec::{ForwardAuth, RouteSpec, matches_header};
use jaco_model::{DeploymentName, Millis, ServiceName, name};
use std::collections::{BTreeMap, BTreeSet};

const NO_ADDRESS: &str =
    "the ingress asks only services of the cluster; set service, port and path";

pub(crate) const FORWARD_AUTH: Schema = Schema {
    synonyms: &[
        ("auth_request_headers", "send_headers"),
        ("auth_response_headers", "copy_headers"),
        ("uri", "path"),
    ],
    ..closed(&[
        refused("address", NO_ADDRESS),
        option(
            "copy_headers",
            "list of names",
            "none",
            "headers of the auth service's response that are set on the request",
        ),
        option("path", "absolute path", "`/`", "path and query that the ingress requests"),
        option("port", "1 to 65535", "required", "HTTP port in the auth service's container"),
        option("send_headers", "list of names", "all", "client headers that the auth service gets"),
        option("service", "`SERVICE`, `DEPLOYMENT/SERVICE`", "required", "the auth service"),
        option("timeout", "100ms to 5m", "`10s`", "time for the decision; 504 on expiry"),
        refused("url", NO_ADDRESS),
    ])
};

/// Request headers that only the ingress sets.
const FORWARDING_HEADERS: [&str; 10] = [
    "expect",
    "forwarded",
    "host",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-real-ip",
    "x-request-id",
];

/// Returns `None` only after reporting an error, so a guard is never dropped.
pub(crate) fn decode(cx: &mut Context, item: &Item<'_>) -> Option<Box<ForwardAuth>> {
    let fields = item.map(cx, &FORWARD_AUTH);
    let service = fields.require(cx, "service").and_then(|item| service(cx, &item));
    let port = fields.require(cx, "port").and_then(|item| item.port(cx));
    let path = fields.get("path").and_then(|item| path(cx, &item));
    let limits = Millis(100)..=Millis::secs(300);
    let timeout = fields.get("timeout").and_then(|item| item.duration_in(cx, limits));
    let managed = [RESERVED_HEADERS.as_slice(), &FORWARDING_HEADERS].concat();
    let copy_headers = patterns(cx, &fields, "copy_headers", &managed);
    let send_headers = patterns(cx, &fields, "send_headers", &[]);
    let ((deployment, service), port) = service.zip(port)?;
    Some(Box::new(ForwardAuth {
        deployment,
        service,
        port,
        path: path.unwrap_or_else(|| "/".to_owned()),
        copy_headers,
        send_headers,
        timeout: timeout.unwrap_or(Millis::secs(10)),
    }))
}

fn service(cx: &mut Context, item: &Item<'_>) -> Option<(Option<DeploymentName>, ServiceName)> {
    let text = item.non_blank(cx)?;
    if text.contains(':') {
        return cx.reject(&item.location, Reason::Format, NO_ADDRESS);
    }
    match text.split_once('/') {
        None => Some((None, ServiceName::new(text))),
        Some((deployment, service)) if name::is_deployment_name(deployment) => {
            Some((Some(DeploymentName::new(deployment)), ServiceName::new(service)))
        }
        Some(_) => item.parsed(cx, &text, None, "SERVICE or DEPLOYMENT/SERVICE"),
    }
}

fn path(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    let path = (text.starts_with('/') && !text.contains('#')).then(|| route_path::encoded(&text));
    item.parsed(cx, &text, path, "an absolute path, such as /api/verify?group=staff")
}

/// Decodes header names, each of which may end in `*`. None may match one of `managed`.
fn patterns(cx: &mut Context, fields: &Fields<'_>, key: &str, managed: &[&str]) -> Vec<String> {
    let mut patterns = Vec::new();
    for entry in fields.one_or_many(key) {
        let Some(text) = entry.non_blank(cx) else { continue };
        let pattern = text.to_ascii_lowercase();
        if !is_token(&text) || text.strip_suffix('*').unwrap_or(&text).contains('*') {
            let message = format!("expected a header name, or a prefix and *, got \"{text}\"");
            cx.fail(&entry.location, Reason::Format, message);
        } else if let Some(name) = managed.iter().find(|name| matches_header(&pattern, name)) {
            let message = format!("not supported: {text} matches {name}, which the proxy manages");
            cx.fail(&entry.location, Reason::Unsupported, message);
        }
        patterns.push(pattern);
    }
    patterns
}

/// Turns `OWN/SERVICE` into `SERVICE`, so that the service is checked and drained like any target.
pub(crate) fn drop_own_name(sources: &mut [Vec<Route>], own: &DeploymentName) {
    for route in sources.iter_mut().flatten() {
        if let Some(auth) = &mut route.options.forward_auth {
            auth.deployment.take_if(|name| name == own);
        }
    }
}

/// Sets `vouched_headers`. A service cannot tell which route a request took, so the headers of one
/// guarded route are reserved on all routes to that service.
pub(crate) fn reserve_headers(routes: &mut [RouteSpec]) {
    let mut by_service: BTreeMap<ServiceName, BTreeSet<String>> = BTreeMap::new();
    for route in routes.iter() {
        if let (Some(target), Some(auth)) = (&route.target, &route.options.forward_auth) {
            let vouched = by_service.entry(target.service.clone()).or_default();
            vouched.extend(auth.vouched_headers().cloned());
        }
    }
    for route in routes {
        if let Some(vouched) =
            route.target.as_ref().and_then(|target| by_service.get(&target.service))
        {
            route.options.vouched_headers = vouched.iter().cloned().collect();
        }
    }
}
