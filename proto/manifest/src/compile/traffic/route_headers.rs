//! Decodes the header rules of a route.

use super::route_keys::{HEADERS, RULES};
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location};
use jaco_model::spec::HeaderRules;

const PLACEHOLDERS: [&str; 4] = ["client_ip", "host", "scheme", "request_id"];

/// Hop-by-hop headers (RFC 9110, 7.6.1) and other headers that the proxy manages.
pub(crate) const RESERVED_HEADERS: [&str; 10] = [
    "connection",
    "content-length",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Returns the request rules and the response rules.
pub(crate) fn decode(cx: &mut Context, route: &Fields<'_>) -> (HeaderRules, HeaderRules) {
    let headers = route.section(cx, "headers", &HEADERS);
    (rules(cx, &headers, "request"), rules(cx, &headers, "response"))
}

fn rules(cx: &mut Context, headers: &Fields<'_>, side: &str) -> HeaderRules {
    let fields = headers.section(cx, side, &RULES);
    let is_response = side == "response";
    let mut rules = HeaderRules::default();
    for (action, values) in [("set", &mut rules.set), ("add", &mut rules.add)] {
        for (name, location, value) in fields.entries(cx, action) {
            check_name(cx, &location, name, is_response);
            let Some(text) = value.text(cx) else { continue };
            check_text(cx, &value, text);
            check_placeholders(cx, &value, text, &PLACEHOLDERS);
            values.insert(name.to_ascii_lowercase(), text.to_owned());
        }
    }
    for entry in fields.one_or_many("remove") {
        if let Some(name) = entry.non_blank(cx) {
            check_name(cx, &entry.location, &name, is_response);
            rules.remove.push(name.to_ascii_lowercase());
        }
    }
    rules
}

/// Rejects control characters, which could end the header, and non-ASCII characters.
pub(crate) fn check_text(cx: &mut Context, item: &Item<'_>, text: &str) {
    if text.chars().any(char::is_control) {
        cx.fail(&item.location, Reason::Format, "a header must not contain control characters");
    } else if !text.is_ascii() {
        cx.fail(&item.location, Reason::Format, "a header must contain only ASCII characters");
    }
}

/// Rejects unknown `{placeholder}` names. Other text in braces, such as JSON, is sent unchanged.
pub(crate) fn check_placeholders(cx: &mut Context, item: &Item<'_>, text: &str, known: &[&str]) {
    let names = text.split('{').skip(1).filter_map(|rest| rest.split_once('}'));
    let is_name =
        |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.$".contains(c));
    for (name, _) in names {
        if is_name(name) && !known.contains(&name) {
            cx.unknown_value(&item.location, name, known);
        }
    }
}

/// Returns true if `text` is an HTTP token (RFC 9110, 5.6.2).
pub(crate) fn is_token(text: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
    !text.is_empty() && text.chars().all(legal)
}

fn check_name(cx: &mut Context, location: &Location, name: &str, is_response: bool) {
    let lower = name.to_ascii_lowercase();
    if !is_token(name) {
        cx.fail(location, Reason::Format, format!("\"{name}\" is not a header name"));
    } else if lower == "host" && !is_response {
        let message = "not supported: use host_header to change the Host header";
        cx.fail(location, Reason::Unsupported, message);
    } else if RESERVED_HEADERS.contains(&lower.as_str()) || lower == "host" {
        cx.fail(
            location,
            Reason::Unsupported,
            format!("not supported: {name} is managed by the proxy"),
        );
    }
}
