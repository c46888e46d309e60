//! Parsing and formatting of header values: host, client address, `Forwarded`, placeholders and
//! request ids.

use ipnet::IpNet;
use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr};

/// The origin of a request, for forwarding headers and for placeholders in header rules.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The other end of the connection.
    pub peer: IpAddr,
    /// The client address. Differs from `peer` only behind a trusted proxy.
    pub client: IpAddr,
    /// True if `peer` is a trusted proxy.
    pub is_trusted: bool,
    pub host: &'a str,
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The port that the client connected to.
    pub port: u16,
    /// The request's id.
    pub id: &'a str,
}

/// Returns the host of a URI authority in lower case, without port and trailing dot (RFC 9110,
/// 7.2), or `None` if it is invalid.
pub fn host_of(authority: &str) -> Option<Cow<'_, str>> {
    let name = match authority.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => authority,
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_legal) {
        return None;
    }
    Some(if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    })
}

/// Returns the port of a URI authority, if it names one.
pub fn port_of(authority: &str) -> Option<u16> {
    authority.rsplit_once(':')?.1.parse().ok()
}

/// Returns true if `host` is an IP address. No route has such a domain, so it refers to this node.
pub fn is_address(host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host).parse::<IpAddr>().is_ok()
}

/// Returns the key for per-client limits: the IPv4 address, or the IPv6 /64, because a client
/// controls its whole /64.
pub fn client_network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from(u128::from(address) >> 64 << 64).into(),
    }
}

/// Returns the client address: the right-most untrusted address among the `X-Forwarded-For` values
/// in `forwarded`, followed by `peer`.
pub fn client<'a>(
    forwarded: impl DoubleEndedIterator<Item = &'a str>,
    peer: IpAddr,
    trusted: &[IpNet],
) -> IpAddr {
    hops(forwarded, peer, trusted).last().unwrap_or(peer)
}

/// Returns a value of `X-Forwarded-For` that begins with the [`client`]. The entries before it are
/// the client's own claims.
pub fn verified_chain<'a>(
    forwarded: impl DoubleEndedIterator<Item = &'a str>,
    peer: IpAddr,
    trusted: &[IpNet],
) -> String {
    let mut chain: Vec<String> =
        hops(forwarded, peer, trusted).map(|hop| hop.to_string()).collect();
    chain.reverse();
    chain.join(", ")
}

/// Returns `peer`, and then each address that a trusted proxy has named as its own peer.
fn hops<'a>(
    forwarded: impl DoubleEndedIterator<Item = &'a str>,
    peer: IpAddr,
    trusted: &[IpNet],
) -> impl Iterator<Item = IpAddr> {
    let mut entries = forwarded.rev().flat_map(|value| value.rsplit(','));
    std::iter::successors(Some(peer), move |hop| {
        if !trusted.iter().any(|network| network.contains(hop)) {
            return None;
        }
        address_in(entries.next()?.trim())
    })
}

/// Parses an address that may have brackets or a port.
fn address_in(text: &str) -> Option<IpAddr> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.to_canonical());
    }
    if let Ok(socket) = text.parse::<std::net::SocketAddr>() {
        return Some(socket.ip().to_canonical());
    }
    let bare = text.strip_prefix('[')?.strip_suffix(']')?;
    bare.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

/// Returns true for headers that only the ingress may set, and for `Proxy`, which CGI programs read
/// as `HTTP_PROXY` (httpoxy).
pub fn is_reserved(name: &str) -> bool {
    match name {
        "x-forwarded-for" | "x-forwarded-proto" | "x-forwarded-host" | "x-forwarded-port"
        | "x-forwarded-prefix" | "x-real-ip" | "forwarded" | "x-request-id" | "proxy" => true,
        _ => is_underscore_alias(name),
    }
}

/// Returns true if `name` spells a forwarding header with `_`, which some services treat as `-`.
pub fn is_underscore_alias(name: &str) -> bool {
    if !name.contains('_') {
        return false;
    }
    let dashed = name.replace('_', "-");
    dashed.starts_with("x-forwarded") || ["x-real-ip", "x-request-id"].contains(&dashed.as_str())
}

/// The value of `Forwarded` (RFC 7239, 4). `client` is the client's address as text.
pub fn forwarded(origin: &Origin<'_>, client: &str) -> String {
    let (before, after) = match origin.client {
        IpAddr::V4(_) => ("for=", ";host=\""),
        IpAddr::V6(_) => ("for=\"[", "]\";host=\""),
    };
    [before, client, after, origin.host, "\";proto=", origin.scheme].concat()
}

/// Expands the placeholders of a header rule in one pass, so that client input is never expanded.
pub fn expand_placeholders<'a>(value: &'a str, origin: &Origin<'_>) -> Cow<'a, str> {
    if !value.contains('{') {
        return Cow::Borrowed(value);
    }
    let mut out = String::with_capacity(value.len() + 32);
    let mut rest = value;
    while let Some(at) = rest.find('{') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let name = rest[1..].split_once('}').map_or("", |(name, _)| name);
        let known = match name {
            "client_ip" => Some(origin.client.to_string()),
            "host" => Some(origin.host.to_owned()),
            "scheme" => Some(origin.scheme.to_owned()),
            "request_id" => Some(origin.id.to_owned()),
            _ => None,
        };
        match known {
            Some(text) => {
                out.push_str(&text);
                rest = &rest[name.len() + 2..];
            }
            None => {
                out.push('{');
                rest = &rest[1..];
            }
        }
    }
    out.push_str(rest);
    Cow::Owned(out)
}

/// Formats a request id as a time-ordered UUIDv7 (RFC 9562, 5.7).
pub fn uuid(wall_millis: u64, one: u64, other: u64) -> String {
    let high = (wall_millis << 16) | 0x7000 | (one & 0xfff);
    let low = (1 << 63) | (((one >> 12) & 0x3fff) << 48) | (other & 0xffff_ffff_ffff);
    // `encode_lower` avoids the formatting machinery of `to_string`.
    uuid::Uuid::from_u64_pair(high, low).hyphenated().encode_lower(&mut [0; 36]).to_owned()
}

/// Returns true if a request id from a trusted proxy is acceptable.
pub fn is_valid_request_id(text: &str) -> bool {
    (1..=128).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Returns true if `client` passes the allow and deny lists. The deny list takes precedence.
pub fn is_ip_allowed(allowed: &[IpNet], denied: &[IpNet], client: IpAddr) -> bool {
    let is_in = |nets: &[IpNet]| nets.iter().any(|net| net.contains(&client));
    !is_in(denied) && (allowed.is_empty() || is_in(allowed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_its_time_in_front_and_its_version_in_the_middle() {
        let id = uuid(0x0123_4567_89ab, u64::MAX, 0xffff_0102_0304_0506);
        assert_eq!(id, "01234567-89ab-7fff-bfff-010203040506");
        assert_eq!(uuid(0, 0, 0), "00000000-0000-7000-8000-000000000000");
        assert!(is_valid_request_id(&id));
    }
}
