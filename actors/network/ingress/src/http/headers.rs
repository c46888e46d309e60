//! Header handling: `Host`, hop-by-hop headers, `X-Forwarded-*` and the header rules of routes.

use super::body::Body;
use super::local_reply::LocalReply;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, FORWARDED, HOST, HeaderMap, HeaderName, HeaderValue,
};
use hyper::{Method, Request, Version};
use ipnet::IpNet;
use jaco_ingress_core::request::header_values::{self, Origin};
use jaco_model::spec::HeaderRules;
use std::borrow::Cow;
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;

pub(crate) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub(crate) const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const EMPTY: HeaderValue = HeaderValue::from_static("");
pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Returns the request's host in lower case, without port and trailing dot (RFC 9112, 3.2).
/// HTTP/1.0 without a host defaults to the local address.
pub(crate) fn host(request: &Request<Body>, local: IpAddr) -> Result<String, LocalReply> {
    let bad_host = || LocalReply::bad_request("bad_host");
    let mut hosts = request.headers().get_all(HOST).iter();
    let given = hosts.next().map(HeaderValue::to_str).transpose().map_err(|_| bad_host())?;
    if hosts.next().is_some() {
        return Err(bad_host());
    }
    let read = |text| header_values::host_of(text).ok_or_else(bad_host);
    let authority = request.uri().authority().map(|authority| authority.as_str());
    let host = match (authority, given) {
        (Some(authority), None) => read(authority)?,
        (Some(authority), Some(given)) => {
            // Reject a mismatch, because other hops might route by the other value.
            Some(read(authority)?)
                .filter(|host| read(given).ok().as_ref() == Some(host))
                .ok_or_else(bad_host)?
        }
        (None, Some(given)) => read(given)?,
        (None, None) if request.version() == Version::HTTP_10 => {
            Cow::Owned(match local.to_canonical() {
                IpAddr::V4(address) => address.to_string(),
                IpAddr::V6(address) => format!("[{address}]"),
            })
        }
        (None, None) => return Err(bad_host()),
    };
    Ok(host.into_owned())
}

/// Removes hop-by-hop headers (RFC 9110, 7.6.1), and those in `also`.
pub(crate) fn strip_hop_by_hop(headers: &mut HeaderMap, also: &[&str]) {
    // Usually none is present, and one scan is cheaper than seven lookups.
    let mut names = names_where(headers, |name| is_hop_by_hop(name) || also.contains(&name));
    if names.contains(&CONNECTION) {
        let listed = text_values(headers, CONNECTION).flat_map(|value| value.split(','));
        let listed = listed
            .map(str::trim)
            // `Keep-Alive` is removed anyway; skipping it here avoids an allocation.
            .filter(|name| !name.eq_ignore_ascii_case("keep-alive"))
            .filter_map(|name| name.parse::<HeaderName>().ok());
        // `Connection` must not be able to remove routing or framing headers.
        names.extend(listed.filter(|name| name != HOST && name != CONTENT_LENGTH));
    }
    for name in names {
        headers.remove(name);
    }
}

fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "transfer-encoding"
            | "upgrade"
    )
}

fn names_where(headers: &HeaderMap, select: impl Fn(&str) -> bool) -> Vec<HeaderName> {
    let mut names = Vec::new();
    for name in headers.keys() {
        if select(name.as_str()) {
            names.push(name.clone());
        }
    }
    names
}

/// Returns the client address, honouring `X-Forwarded-For` from trusted proxies.
pub(crate) fn client(headers: &HeaderMap, peer: IpAddr, trusted: &[IpNet]) -> IpAddr {
    header_values::client(forwarded_for(headers), peer, trusted)
}

/// Returns the entries of `X-Forwarded-For`. A proxy appends to the client's line, so bytes that
/// are no text must spoil only their own entry.
pub(crate) fn forwarded_for(headers: &HeaderMap) -> impl DoubleEndedIterator<Item = &str> {
    let lines = headers.get_all(X_FORWARDED_FOR).into_iter();
    let entries = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    entries.map(|entry| match str::from_utf8(entry) {
        Ok(text) if text.is_ascii() => text.trim(),
        Ok(_) | Err(_) => "unknown",
    })
}

/// The scheme and port that the client itself connected to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entrypoint {
    pub(crate) is_https: bool,
    pub(crate) port: u16,
}

impl Entrypoint {
    /// Overrides scheme and port with the headers of a trusted proxy. Each proxy in a chain may
    /// append a value, so the first is the client's.
    pub(crate) fn forwarded(self, headers: &HeaderMap) -> Entrypoint {
        let first = |name| Some(headers.get(name)?.to_str().ok()?.split(',').next()?.trim());
        let Some(scheme) = first(X_FORWARDED_PROTO) else { return self };
        let is_https = ["https", "wss"].iter().any(|secure| scheme.eq_ignore_ascii_case(secure));
        let port = first(X_FORWARDED_PORT).and_then(|port| port.parse().ok());
        Entrypoint { is_https, port: port.unwrap_or(if is_https { 443 } else { 80 }) }
    }
}

/// Forwarding header lines in HTTP/1 wire format, split at each place of the host.
pub(crate) type ForwardingTemplate = Rc<[Vec<u8>]>;

/// The forwarding headers of a request that are not in its header map.
#[derive(Debug)]
pub(crate) struct EncodedForwardingHeaders<'a> {
    pub(crate) template: ForwardingTemplate,
    /// Validated by [`host`].
    pub(crate) host: &'a str,
    pub(crate) id: &'a HeaderValue,
}

impl EncodedForwardingHeaders<'_> {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        for (at, part) in self.template.iter().enumerate() {
            if at > 0 {
                out.extend_from_slice(self.host.as_bytes());
            }
            out.extend_from_slice(part);
        }
        write_line(out, &X_REQUEST_ID, self.id);
    }
}

/// Replaces the forwarding headers of a request.
///
/// With `may_pre_encode` they are returned in wire format instead of being inserted, unless the
/// request came through a trusted proxy. Inserting and encoding them for every request costs about
/// as much as the rest of the request.
pub(crate) fn forwarded(
    headers: &mut HeaderMap,
    origin: &Origin<'_>,
    id: &HeaderValue,
    cache: &RefCell<Option<ForwardingCache>>,
    may_pre_encode: bool,
) -> Option<ForwardingTemplate> {
    let chain = chain(headers, origin);
    for name in names_where(headers, header_values::is_reserved) {
        headers.remove(name);
    }
    let mut cache = cache.borrow_mut();
    cache.take_if(|cache| !cache.is_for(origin));
    let cache = cache.get_or_insert_with(|| ForwardingCache::new(origin));
    if may_pre_encode && chain.is_none() {
        return Some(cache.template(origin));
    }
    // Space for the headers below and one that a route may set.
    headers.reserve(8);
    match chain {
        Some(chain) => set(headers, X_FORWARDED_FOR, &chain),
        None => drop(headers.insert(X_FORWARDED_FOR, cache.peer.clone())),
    }
    for (name, value) in cache.headers(origin) {
        headers.insert(name, value);
    }
    headers.insert(X_REQUEST_ID, id.clone());
    None
}

/// Per-connection cache of forwarding headers. The client rarely changes within a connection.
#[derive(Debug)]
pub(crate) struct ForwardingCache {
    client: IpAddr,
    entrypoint: (&'static str, u16),
    peer: HeaderValue,
    host_value: HeaderValue,
    port: HeaderValue,
    client_value: HeaderValue,
    forwarded: HeaderValue,
    /// Encoded on first use.
    template: Option<ForwardingTemplate>,
}

impl ForwardingCache {
    fn new(origin: &Origin<'_>) -> ForwardingCache {
        ForwardingCache {
            client: origin.client,
            entrypoint: (origin.scheme, origin.port),
            peer: value(origin.peer.to_string()),
            host_value: EMPTY,
            port: value(origin.port.to_string()),
            forwarded: EMPTY,
            client_value: value(origin.client.to_string()),
            template: None,
        }
    }

    fn is_for(&self, origin: &Origin<'_>) -> bool {
        self.client == origin.client && self.entrypoint == (origin.scheme, origin.port)
    }

    /// Returns the headers other than `X-Forwarded-For`.
    fn headers(&mut self, origin: &Origin<'_>) -> [(HeaderName, HeaderValue); 5] {
        if self.host_value != *origin.host {
            let client = self.client_value.to_str().unwrap_or_default();
            self.forwarded = value(header_values::forwarded(origin, client));
            self.host_value = value(origin.host.to_owned());
        }
        [
            (X_FORWARDED_PROTO, HeaderValue::from_static(origin.scheme)),
            (X_FORWARDED_HOST, self.host_value.clone()),
            (X_FORWARDED_PORT, self.port.clone()),
            (X_REAL_IP, self.client_value.clone()),
            (FORWARDED, self.forwarded.clone()),
        ]
    }

    fn template(&mut self, origin: &Origin<'_>) -> ForwardingTemplate {
        if let Some(template) = &self.template {
            return template.clone();
        }
        // No address, port or scheme contains this placeholder.
        let origin = Origin { host: "*", ..*origin };
        let mut lines = Vec::new();
        for (name, value) in self.headers(&origin) {
            write_line(&mut lines, &name, &value);
        }
        write_line(&mut lines, &X_FORWARDED_FOR, &self.peer);
        let parts = lines.split(|byte| *byte == b'*').map(<[u8]>::to_vec);
        self.template.insert(parts.collect()).clone()
    }
}

/// Appends an HTTP/1 header line.
pub(crate) fn write_line(out: &mut Vec<u8>, name: &HeaderName, value: &HeaderValue) {
    for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
        out.extend_from_slice(part);
    }
}

/// Returns true if an empty request needs `Content-Length: 0`, which some servers require (RFC
/// 9110, 8.6).
pub(crate) fn needs_zero_length(method: &Method) -> bool {
    [Method::POST, Method::PUT, Method::PATCH].contains(method)
}

/// Converts text that is known to be a valid header value, such as an address or a validated host.
pub(crate) fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or(EMPTY)
}

/// Returns a trusted proxy's `X-Forwarded-For` with its address appended, or `None` for other
/// clients.
fn chain(headers: &HeaderMap, origin: &Origin<'_>) -> Option<String> {
    if !origin.is_trusted {
        return None;
    }
    let mut chain = String::new();
    for value in forwarded_for(headers) {
        chain.push_str(value);
        chain.push_str(", ");
    }
    chain.push_str(&origin.peer.to_string());
    Some(chain)
}

/// Returns true if the rules change any header.
pub(crate) fn has_rules(HeaderRules { remove, set, add }: &HeaderRules) -> bool {
    !(remove.is_empty() && set.is_empty() && add.is_empty())
}

/// Applies a route's header rules in the order remove, set, add.
pub(crate) fn apply(headers: &mut HeaderMap, rules: &HeaderRules, origin: &Origin<'_>) {
    for name in &rules.remove {
        headers.remove(name);
    }
    for (name, value) in &rules.set {
        if let Ok(name) = name.parse() {
            set(headers, name, &header_values::expand_placeholders(value, origin));
        }
    }
    for (name, value) in &rules.add {
        if let (Ok(name), Ok(value)) = (
            name.parse::<HeaderName>(),
            HeaderValue::from_str(&header_values::expand_placeholders(value, origin)),
        ) {
            headers.append(name, value);
        }
    }
}

/// Joins multiple `Cookie` fields into one, as HTTP/1 requires (RFC 9113, 8.2.3).
pub(crate) fn join_cookies(headers: &mut HeaderMap) {
    let repeats_a_name = headers.len() > headers.keys_len();
    if !repeats_a_name {
        return;
    }
    let mut lines = headers.get_all(COOKIE).iter();
    let (Some(first), Some(second)) = (lines.next(), lines.next()) else { return };
    let mut joined = first.as_bytes().to_vec();
    for line in std::iter::once(second).chain(lines) {
        joined.extend_from_slice(b"; ");
        joined.extend_from_slice(line.as_bytes());
    }
    if let Ok(joined) = HeaderValue::from_bytes(&joined) {
        headers.insert(COOKIE, joined);
    }
}

/// Sets a header. An invalid value is ignored.
pub(crate) fn set(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns true if `address` is in one of the networks.
pub(crate) fn in_networks(nets: &[IpNet], address: IpAddr) -> bool {
    nets.iter().any(|net| net.contains(&address))
}

/// Returns the value of a header, or an empty string if it is absent or not ASCII.
pub(crate) fn header_str<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
}

/// Returns the values of a header that are visible ASCII.
pub(crate) fn text_values(
    headers: &HeaderMap,
    name: HeaderName,
) -> impl DoubleEndedIterator<Item = &str> {
    headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_and_inserted_headers_agree_while_the_host_changes() {
        let cache = RefCell::default();
        let id = HeaderValue::from_static("1");
        let peer = "2001:db8::1".parse().unwrap();
        for host in ["a.test", "b.test", "a.test"] {
            let origin = Origin {
                peer,
                client: peer,
                is_trusted: false,
                host,
                scheme: "http",
                port: 80,
                id: "1",
            };
            let mut headers = HeaderMap::new();
            let mut lines = Vec::new();
            let template = forwarded(&mut headers, &origin, &id, &cache, true).unwrap();
            EncodedForwardingHeaders { template, host, id: &id }.write(&mut lines);
            forwarded(&mut headers, &origin, &id, &cache, false);
            assert_eq!(headers[X_FORWARDED_HOST], host);
            for line in String::from_utf8(lines).unwrap().lines() {
                let (name, value) = line.split_once(": ").unwrap();
                assert_eq!(headers.remove(name).unwrap(), value);
            }
            assert!(headers.is_empty(), "{headers:?}");
        }
    }
}
