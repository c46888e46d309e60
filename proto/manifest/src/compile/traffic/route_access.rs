//! Decodes the access control of a route: basic auth, IP allow and deny lists, and rate limits.

use super::route_headers::is_token;
use super::route_keys::{AUTH, RATE_LIMIT, USER};
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};

use crate::Reason;
use crate::node::Value;
use ipnet::{IpNet, Ipv4Net};
use jaco_model::Millis;
use jaco_model::spec::{BasicAuth, RateKey, RateLimit};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Decodes `basic_auth`. Also returns the name of the secret with the password file, if any.
pub(crate) fn basic_auth(
    cx: &mut Context,
    item: &Item<'_>,
) -> (BasicAuth, Option<Spanned<String>>) {
    let fields = item.map(cx, &AUTH);
    let realm = fields.non_blank(cx, "realm").unwrap_or_default();
    // The realm is sent as a quoted string in `WWW-Authenticate`.
    if realm.chars().any(|c| c.is_control() || c == '"' || c == '\\' || !c.is_ascii()) {
        let message = "a realm must be printable ASCII without quotes or backslashes";
        cx.fail(&item.location, Reason::Format, message);
    }
    let forward = fields.boolean(cx, "forward").unwrap_or_default();
    if fields.has("users") == fields.has("secret") {
        cx.fail(&item.location, Reason::Conflict, "needs exactly one of users and secret");
    }
    let users = fields.get("users").map(|item| users(cx, &item)).unwrap_or_default();
    let forward_preflights = fields.boolean(cx, "forward_preflights").unwrap_or_default();
    (BasicAuth { realm, users, forward, forward_preflights }, fields.spanned(cx, "secret"))
}

/// Decodes a list of `{name, hash}` or `name:hash`, or a map from name to hash.
fn users(cx: &mut Context, item: &Item<'_>) -> BTreeMap<String, String> {
    let mut users = BTreeMap::new();
    if item.is_map() && !is_single_user(item) {
        for (name, location, value) in item.entries(cx) {
            let name = user_name(cx, &location, name);
            let hash = hash(cx, &value);
            users.extend(name.zip(hash));
        }
        return users;
    }
    for item in item.one_or_many() {
        let Some((name, hash)) = user(cx, &item) else { continue };
        if users.insert(name.clone(), hash).is_some() {
            cx.warn(
                &item.location,
                format!("user \"{name}\" is listed twice; the last hash is used"),
            );
        }
    }
    users
}

/// Returns true if the map is a single `{name, hash}` entry rather than two users called `name` and
/// `hash`.
fn is_single_user(item: &Item<'_>) -> bool {
    let name = item.node.get("name").map(|node| &node.value);
    item.node.get("hash").is_some()
        && matches!(name, Some(Value::Scalar { text, .. }) if !is_hash(text))
}

fn user(cx: &mut Context, item: &Item<'_>) -> Option<(String, String)> {
    if item.is_scalar() {
        let text = item.non_blank(cx)?;
        let Some((name, hash)) = text.split_once(':') else {
            let message = "expected a map with name and hash, or name:hash";
            return cx.reject(&item.location, Reason::Format, message);
        };
        check_hash(cx, &item.location, hash);
        return Some((user_name(cx, &item.location, name)?, hash.to_owned()));
    }
    let fields = item.map(cx, &USER);
    let name = fields.require(cx, "name").and_then(|item| {
        let name = item.non_blank(cx)?;
        user_name(cx, &item.location, &name)
    });
    let hash = fields.require(cx, "hash").and_then(|item| hash(cx, &item));
    name.zip(hash)
}

fn user_name(cx: &mut Context, location: &Location, name: &str) -> Option<String> {
    if name.trim().is_empty() || name.contains(':') {
        let message = "a user name must not be empty or contain a colon";
        return cx.reject(location, Reason::Format, message);
    }
    Some(name.to_owned())
}

fn hash(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let hash = item.non_blank(cx)?;
    check_hash(cx, &item.location, &hash);
    Some(hash)
}

fn check_hash(cx: &mut Context, location: &Location, hash: &str) {
    if !is_hash(hash) {
        let message = "expected a bcrypt, argon2id, apr1 or SHA-1 hash (write each $ twice)";
        cx.fail(location, Reason::Format, message);
    }
}

/// Parses an htpasswd file (`name:hash` lines). The error is the number of the first invalid line.
pub(crate) fn password_file(text: &str) -> Result<BTreeMap<String, String>, usize> {
    let mut users = BTreeMap::new();
    for (number, line) in jaco_text::lines(text) {
        let (name, hash) = line.split_once(':').filter(|(_, hash)| is_hash(hash)).ok_or(number)?;
        users.insert(name.to_owned(), hash.to_owned());
    }
    Ok(users)
}

fn is_hash(text: &str) -> bool {
    ["$2a$", "$2b$", "$2y$", "$argon2id$"].iter().any(|start| text.starts_with(start))
        || BasicAuth::is_legacy_hash(text)
}

/// Returns true if a hash is incomplete and therefore matches no password.
pub(crate) fn is_truncated(hash: &str) -> bool {
    let parts: Vec<&str> = hash.split('$').collect();
    is_hash(hash)
        && match parts.as_slice() {
            ["", "argon2id", .., salt, hash] => salt.is_empty() || hash.is_empty(),
            ["", "apr1", _, hash] => hash.len() != 22,
            // `{SHA}` and 28 characters of Base64.
            [whole] => whole.len() != 33,
            // bcrypt: algorithm, cost, then 22 characters of salt and 31 of hash.
            ["", _, _, rest] => rest.len() != 53,
            _ => true,
        }
}

/// Decodes one or more addresses or CIDR blocks.
pub(crate) fn networks(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Vec<IpNet> {
    let mut networks = Vec::new();
    for entry in fields.one_or_many(key) {
        let Some(text) = entry.non_blank(cx) else { continue };
        let parsed: Option<IpNet> =
            text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        let network = entry.parsed(cx, &text, parsed, "an address or a block such as 10.0.0.0/8");
        networks.extend(network.map(|network| unmapped(network.trunc())));
    }
    networks
}

/// Converts an IPv4-mapped block (`::ffff:10.0.0.0/104`) to IPv4, the form in which the proxy
/// compares client addresses.
fn unmapped(network: IpNet) -> IpNet {
    let IpNet::V6(v6) = network else { return network };
    let v4 = v6.addr().to_ipv4_mapped().zip(v6.prefix_len().checked_sub(96));
    let v4 = v4.and_then(|(address, length)| Ipv4Net::new(address, length).ok());
    v4.map_or(network, IpNet::V4)
}

pub(crate) fn rate_limit(cx: &mut Context, item: &Item<'_>) -> Option<RateLimit> {
    let fields = item.map(cx, &RATE_LIMIT);
    let requests = fields.require(cx, "requests").and_then(|item| item.count(cx, 1));
    let per =
        [("second", Millis::secs(1)), ("minute", Millis::secs(60)), ("hour", Millis::secs(3_600))];
    let per = fields.choice(cx, "per", &per).unwrap_or(Millis::secs(1));
    let burst = fields.count(cx, "burst", 1);
    let key = match fields.get("key") {
        Some(item) => rate_key(cx, &item)?,
        None => RateKey::Ip,
    };
    let requests = requests?;
    Some(RateLimit { requests, per, burst: burst.unwrap_or(requests), key })
}

fn rate_key(cx: &mut Context, item: &Item<'_>) -> Option<RateKey> {
    let text = item.non_blank(cx)?;
    if let Some(name) = text.strip_prefix("header:").filter(|name| is_token(name)) {
        return Some(RateKey::Header(name.to_ascii_lowercase()));
    }
    match text.as_str() {
        "ip" => Some(RateKey::Ip),
        "route" => Some(RateKey::Route),
        _ => {
            cx.unknown_value(&item.location, &text, &["ip", "route", "header:<name>"]);
            None
        }
    }
}
