//! Decodes and validates the options of a route. The schemas are in `route_keys.rs`.

use super::route_access as access;
use super::route_headers as headers;
use super::route_keys::{BODY, LB, MAINTENANCE, REDIRECT, STICKY, TIMEOUTS};
use super::{domain, route_forward_auth, route_path};
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use jaco_model::Millis;
use jaco_model::spec::{
    AccessLog, HostHeader, LbPolicy, LoadBalancing, Maintenance, Redirect, RouteOptions,
    RouteTimeouts, SameSite, Sticky, UpstreamProtocol,
};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Maximum size of an error or maintenance page, in bytes.
pub(crate) const PAGE_MAX: usize = 64 << 10;

/// The decoded options and the secrets and configs that they refer to.
#[derive(Debug, Default)]
pub(crate) struct Decoded {
    pub(crate) options: RouteOptions,
    /// True if the proxy responds itself, with a redirect or a maintenance page.
    pub(crate) responds_locally: bool,
    /// `upstream_protocol`, if set.
    pub(crate) protocol: Option<UpstreamProtocol>,
    /// Verify the certificate of an HTTPS upstream.
    pub(crate) verify: bool,
    /// Name of the secret that holds the htpasswd file.
    pub(crate) password_file: Option<Spanned<String>>,
    /// Status and config name of each error page.
    pub(crate) pages: Vec<(u16, Spanned<String>)>,
}

pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Decoded {
    let mut decoded = Decoded::default();
    if let Some(item) = fields.get("redirect") {
        decoded.responds_locally = true;
        decoded.options.redirect = redirect(cx, &item);
    }
    if let Some(item) = fields.get("maintenance") {
        decoded.options.maintenance = maintenance(cx, &item);
        decoded.responds_locally |= decoded.options.maintenance.is_some();
    }
    if let Some(item) = fields.get("basic_auth") {
        let (auth, secret) = access::basic_auth(cx, &item);
        decoded.options.basic_auth = Some(auth);
        decoded.password_file = secret;
    }
    decoded.pages = error_pages(cx, fields);
    decode_traffic_options(cx, fields, &mut decoded.options);
    decode_scalar_options(cx, fields, &mut decoded);
    decoded
}

fn decode_traffic_options(cx: &mut Context, fields: &Fields<'_>, options: &mut RouteOptions) {
    (options.request_headers, options.response_headers) = headers::decode(cx, fields);
    options.forward_auth =
        fields.get("forward_auth").and_then(|item| route_forward_auth::decode(cx, &item));
    options.ip_allow = access::networks(cx, fields, "ip_allow");
    options.ip_deny = access::networks(cx, fields, "ip_deny");
    options.rate_limit = fields.get("rate_limit").and_then(|item| access::rate_limit(cx, &item));
    options.sticky = fields.get("sticky").and_then(|item| sticky(cx, &item));
    if let Some(item) = fields.get("lb") {
        options.lb = load_balancer(cx, &item);
    }
    options.timeouts = timeouts(cx, fields);
    options.methods = methods(cx, fields);
}

fn decode_scalar_options(cx: &mut Context, fields: &Fields<'_>, decoded: &mut Decoded) {
    let protocols = [
        ("http", UpstreamProtocol::Http),
        ("h2c", UpstreamProtocol::H2c),
        // The spelling used by `app_protocol`.
        ("http2", UpstreamProtocol::H2c),
        ("https", UpstreamProtocol::Https),
        ("grpc", UpstreamProtocol::Grpc),
    ];
    decoded.protocol = fields.choice(cx, "upstream_protocol", &protocols);
    decoded.verify = fields.boolean(cx, "verify").unwrap_or_default();
    let options = &mut decoded.options;
    options.strip_path = fields.boolean(cx, "strip_path").unwrap_or_default();
    let matchers =
        [("segments", (false, false)), ("characters", (true, false)), ("exact", (false, true))];
    (options.matches_characters, options.matches_exactly) =
        fields.choice(cx, "path_match", &matchers).unwrap_or_default();
    options.https_redirect = fields.boolean(cx, "https_redirect").unwrap_or(true);
    options.acme_passthrough = fields.boolean(cx, "acme_passthrough").unwrap_or_default();
    options.compress = fields.boolean(cx, "compress").unwrap_or_default();
    options.body_limit =
        fields.size(cx, "body_limit").and_then(|n| u64::try_from(n).ok()).filter(|n| *n > 0);
    // YAML 1.1 tools read an unquoted `off` as a boolean and may write it back as `false`.
    let logs = [
        ("off", AccessLog::Off),
        ("false", AccessLog::Off),
        ("errors", AccessLog::Errors),
        ("all", AccessLog::All),
    ];
    options.access_log = fields.choice(cx, "access_log", &logs);
    let hsts = fields.get("hsts").and_then(|item| whole_seconds(cx, &item));
    options.hsts = hsts.map(|age| age.0 / 1_000).filter(|age| *age > 0);
    options.host_header =
        fields.get("host_header").map(|item| host_header(cx, &item)).unwrap_or_default();
    options.max_concurrent = fields.count(cx, "max_concurrent", 1);
    let pending = fields.choice(cx, "tls_pending", &[("serve", false), ("refuse", true)]);
    options.tls_pending_refuse = pending.unwrap_or_default();
}

/// Decodes a duration that is sent in whole seconds, and warns if it rounds down to 0.
fn whole_seconds(cx: &mut Context, item: &Item<'_>) -> Option<Millis> {
    let duration = item.duration(cx)?;
    if (1..1_000).contains(&duration.0) {
        cx.warn(&item.location, format!("less than a second is rounded down to 0, got {duration}"));
    }
    Some(duration)
}

fn host_header(cx: &mut Context, item: &Item<'_>) -> HostHeader {
    let Some(text) = item.non_blank(cx) else { return HostHeader::Client };
    if text == "upstream" {
        return HostHeader::Upstream;
    }
    let host = domain::ascii(&text).map_or_else(|| text.clone(), Cow::into_owned);
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    if !host.chars().all(is_legal) {
        let message = format!("\"{text}\" is not a valid host[:port], but is sent unchanged");
        cx.warn(&item.location, message);
    }
    HostHeader::Literal(host)
}

fn redirect(cx: &mut Context, item: &Item<'_>) -> Option<Redirect> {
    let mut parsed = Redirect { to: String::new(), status: 308, keep_path: true, keep_query: true };
    let mut keep_path = None;
    let target = if item.is_map() {
        let fields = item.map(cx, &REDIRECT);
        keep_path = fields.boolean(cx, "keep_path");
        parsed.keep_query = fields.boolean(cx, "keep_query").unwrap_or(true);
        let statuses = [("301", 301), ("302", 302), ("303", 303), ("307", 307), ("308", 308)];
        parsed.status = fields.choice(cx, "status", &statuses).unwrap_or(308);
        fields.require(cx, "to")?
    } else {
        item.clone()
    };
    parsed.to = ascii_url(&target.non_blank(cx)?);
    let text = &parsed.to;
    if !["http://", "https://", "/", "{scheme}"].iter().any(|start| text.starts_with(start)) {
        let message = format!("expected a URL or an absolute path, got \"{text}\"");
        cx.fail(&target.location, Reason::Format, message);
    }
    headers::check_text(cx, &target, text);
    headers::check_placeholders(cx, &target, text, &["host", "path", "scheme"]);
    // If the target contains `{path}`, appending the path would duplicate it.
    parsed.keep_path = keep_path.unwrap_or(!text.contains("{path}"));
    if parsed.keep_path && text.contains("{path}") {
        let message = "both {path} and keep_path add the path; set keep_path: false";
        cx.warn(&target.location, message);
    } else if parsed.keep_path && text.contains(['?', '#']) {
        let message = "the request path would be appended after the query; set keep_path: false";
        cx.warn(&target.location, message);
    }
    Some(parsed)
}

/// Converts the host to ASCII and percent-encodes the rest, as the `Location` header requires.
fn ascii_url(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    let host_at = text.find("://").map_or(0, |at| at + 3);
    let (scheme, rest) = text.split_at(host_at);
    let path_at = if host_at == 0 { 0 } else { rest.find(['/', '?', '#']).unwrap_or(rest.len()) };
    let (host, path) = rest.split_at(path_at);
    let host = domain::ascii(host).unwrap_or(host.into());
    format!("{scheme}{host}{}", route_path::encoded(path))
}

/// Returns `None` if maintenance is disabled.
fn maintenance(cx: &mut Context, item: &Item<'_>) -> Option<Maintenance> {
    let mut parsed =
        Maintenance { status: 503, retry_after: Millis::secs(300), body: None, allow: Vec::new() };
    if !item.is_map() {
        return item.boolean(cx).unwrap_or_default().then_some(parsed);
    }
    let fields = item.map(cx, &MAINTENANCE);
    let status = fields.int(cx, "status", 400..=599).and_then(|n| u16::try_from(n).ok());
    parsed.status = status.unwrap_or(parsed.status);
    let retry_after = fields.get("retry_after").and_then(|item| whole_seconds(cx, &item));
    parsed.retry_after = retry_after.unwrap_or(parsed.retry_after);
    parsed.allow = access::networks(cx, &fields, "allow");
    if let Some(body) = fields.get("body") {
        if body.is_map() {
            body.map(cx, &BODY).require(cx, "file").and_then(|item| item.non_blank(cx));
            cx.not_implemented(&body.location, "a body from a file");
        } else {
            parsed.body = body.string(cx);
        }
        if parsed.body.as_ref().is_some_and(|text| text.len() > PAGE_MAX) {
            cx.fail(&body.location, Reason::Range, "the body must not exceed 64 KiB");
        }
    }
    fields.boolean(cx, "enabled").unwrap_or(true).then_some(parsed)
}

fn sticky(cx: &mut Context, item: &Item<'_>) -> Option<Sticky> {
    // `Route::spec` replaces an empty cookie name with one derived from the route.
    let mut parsed = Sticky { cookie: String::new(), ttl: Millis(0), same_site: SameSite::Lax };
    if !item.is_map() {
        return item.boolean(cx).unwrap_or_default().then_some(parsed);
    }
    let fields = item.map(cx, &STICKY);
    if let Some(item) = fields.get("cookie") {
        parsed.cookie = item.non_blank(cx)?;
        if !headers::is_token(&parsed.cookie) {
            let message = format!("\"{}\" is not a cookie name", parsed.cookie);
            cx.fail(&item.location, Reason::Format, message);
        }
    }
    parsed.ttl = fields.get("ttl").and_then(|item| whole_seconds(cx, &item)).unwrap_or_default();
    let sites = [("lax", SameSite::Lax), ("strict", SameSite::Strict), ("none", SameSite::None)];
    parsed.same_site = fields.choice(cx, "same_site", &sites).unwrap_or_default();
    Some(parsed)
}

/// Decodes `lb`: the name of a policy, or a map.
fn load_balancer(cx: &mut Context, item: &Item<'_>) -> LoadBalancing {
    let mut parsed = LoadBalancing::default();
    if !item.is_map() {
        parsed.policy = policy(cx, item).unwrap_or_default();
        return parsed;
    }
    let fields = item.map(cx, &LB);
    if let Some(item) = fields.get("policy") {
        parsed.policy = policy(cx, &item).unwrap_or_default();
    }
    parsed.prefer_local = fields.boolean(cx, "prefer_local").unwrap_or_default();
    let retries = fields.int(cx, "retries", 0..=10).and_then(|n| u8::try_from(n).ok());
    parsed.retries = retries.unwrap_or(parsed.retries);
    parsed.retry_for = fields.duration(cx, "retry_for").unwrap_or(parsed.retry_for);
    for entry in fields.one_or_many("retry_on") {
        parsed.retry_on.extend(entry.choice(cx, &[("502", 502), ("503", 503), ("504", 504)]));
    }
    parsed
}

fn policy(cx: &mut Context, item: &Item<'_>) -> Option<LbPolicy> {
    let text = item.non_blank(cx)?;
    if let Some(name) = text.strip_prefix("header_hash:").filter(|name| headers::is_token(name)) {
        return Some(LbPolicy::HeaderHash(name.to_ascii_lowercase()));
    }
    match text.as_str() {
        "least_requests" => Some(LbPolicy::LeastRequests),
        "random" => Some(LbPolicy::Random),
        "round_robin" => Some(LbPolicy::RoundRobin),
        "ip_hash" => Some(LbPolicy::IpHash),
        _ => {
            let words =
                ["least_requests", "random", "round_robin", "ip_hash", "header_hash:<name>"];
            cx.unknown_value(&item.location, &text, &words);
            None
        }
    }
}

fn timeouts(cx: &mut Context, route: &Fields<'_>) -> RouteTimeouts {
    let fields = route.section(cx, "timeouts", &TIMEOUTS);
    let mut parsed = RouteTimeouts::default();
    for (key, value) in [
        ("connect", &mut parsed.connect),
        ("response", &mut parsed.response),
        ("read", &mut parsed.read),
        ("stream_idle", &mut parsed.stream_idle),
        ("request", &mut parsed.request),
    ] {
        if let Some(written) = fields.duration(cx, key) {
            *value = written;
        }
    }
    let rate = fields.size(cx, "min_rate").and_then(|rate| u64::try_from(rate).ok());
    parsed.min_rate = rate.unwrap_or(parsed.min_rate);
    parsed
}

fn methods(cx: &mut Context, fields: &Fields<'_>) -> BTreeSet<String> {
    const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    let mut parsed = BTreeSet::new();
    for entry in fields.one_or_many("methods") {
        parsed.extend(entry.choice(cx, &METHODS.map(|m| (m, m))).map(str::to_owned));
    }
    parsed
}

/// Decodes a map from status to config name.
fn error_pages(cx: &mut Context, fields: &Fields<'_>) -> Vec<(u16, Spanned<String>)> {
    let mut pages = Vec::new();
    for (written, location, value) in fields.entries(cx, "error_pages") {
        let status = written.parse().unwrap_or(0);
        if !(400..=599).contains(&status) {
            let message = format!("expected a status from 400 to 599, got \"{written}\"");
            cx.fail(&location, Reason::Format, message);
        }
        pages.extend(value.non_blank(cx).map(|name| (status, value.spanned(name))));
    }
    pages
}
