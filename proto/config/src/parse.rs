//! Parses and validates single configuration values. Errors are messages for the user.

use crate::keys::Kind;
use figment::value::{Dict, Value};
use ipnet::IpNet;
use jaco_manifest::parse_duration;
use jaco_model::ByteSize;
use jaco_model::entity::Ipam;
use jaco_model::name::is_dns_label;
use jaco_model::spec::parse_host_address;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Parses a scalar, or the comma-separated form of a list or map that environment variables and
/// defaults use.
pub(crate) fn text(kind: Kind, text: &str) -> Result<Value, String> {
    match kind {
        Kind::Bool => boolean(text),
        Kind::Int(low, high) => int(text, low, high),
        Kind::Number(low, high) => number(text, low, high),
        Kind::Enum(words) => word(text, words),
        Kind::Duration(low, high) => duration(text, low, high),
        Kind::Size => size(text),
        Kind::Path => path(text, usize::MAX),
        // `sun_path` holds 108 bytes, including the terminating NUL.
        Kind::Socket => path(text, 107),
        Kind::UnixUrl => unix_url(text),
        Kind::Name => name(text),
        Kind::Domain => domain(text),
        Kind::HostPort => host_port(text),
        Kind::PrivatePort => private_port(text),
        Kind::Cidr(low, high) => cidr(text, low, high).and_then(|_| pool(text)),
        Kind::Text | Kind::Entry => Ok(Value::from(text)),
        Kind::Listeners
        | Kind::Cidrs
        | Kind::Addresses
        | Kind::Ports
        | Kind::BindPaths
        | Kind::HostAddresses
        | Kind::Command
        | Kind::List => {
            let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
            list(kind, items)
        }
        Kind::Map => pairs(text),
        Kind::Levels => levels(text),
        Kind::Providers | Kind::Channels => Ok(Value::from(Dict::new())),
    }
}

/// Parses the items of a list.
pub(crate) fn list<'a>(kind: Kind, items: impl Iterator<Item = &'a str>) -> Result<Value, String> {
    let mut items = items.peekable();
    if kind == Kind::Command && items.peek().is_some_and(|program| !program.starts_with('/')) {
        return Err("expected a list that begins with a program's absolute path".to_owned());
    }
    let read = |item: &'a str| match kind {
        Kind::Listeners => listener(item),
        Kind::Cidrs => network(item),
        Kind::BindPaths => bind_path(item),
        Kind::Addresses => forwarder(item),
        Kind::Ports => port(item),
        Kind::HostAddresses => parse_host_address(item).map(|_| Value::from(item)),
        _ => Ok(Value::from(item)),
    };
    items.map(read).collect::<Result<Vec<Value>, String>>().map(Value::from)
}

/// Returns `true` or `false` for the other spellings that YAML 1.1 has for them.
pub(crate) fn plain_boolean(text: &str) -> &str {
    match text {
        "True" | "TRUE" | "yes" | "Yes" | "YES" | "y" | "Y" | "on" | "On" | "ON" => "true",
        "False" | "FALSE" | "no" | "No" | "NO" | "n" | "N" | "off" | "Off" | "OFF" => "false",
        _ => text,
    }
}

/// Parses a log level.
pub(crate) fn level(text: &str) -> Result<Value, String> {
    word(text, &["debug", "info", "warn", "error"])
}

fn boolean(text: &str) -> Result<Value, String> {
    text.parse::<bool>().map(Value::from).map_err(|_| "expected true or false".to_owned())
}

fn int(text: &str, low: u64, high: u64) -> Result<Value, String> {
    let fits = text.parse().ok().filter(|number| (low..=high).contains(number));
    fits.map(Value::from).ok_or_else(|| format!("expected a whole number from {low} to {high}"))
}

fn number(text: &str, low: f64, high: f64) -> Result<Value, String> {
    let fits = text.parse::<f64>().ok().filter(|number| (low..=high).contains(number));
    fits.map(Value::from).ok_or_else(|| format!("expected a number from {low} to {high}"))
}

fn word(text: &str, words: &[&str]) -> Result<Value, String> {
    if words.contains(&text) {
        return Ok(Value::from(text));
    }
    let hint = jaco_model::suggest::closest(text, words.iter().copied());
    let hint = hint.map(|word| format!(" (did you mean \"{word}\"?)")).unwrap_or_default();
    Err(format!("expected one of {}{hint}", words.join(", ")))
}

/// Parses a duration into milliseconds.
fn duration(text: &str, low: u64, high: u64) -> Result<Value, String> {
    let Some(found) = parse_duration(text) else {
        return Err("expected a duration such as 500ms, 30s or 1h30m".to_owned());
    };
    if (low..=high).contains(&found.0) {
        return Ok(Value::from(found.0));
    }
    let low = jaco_model::Millis(low);
    let high = jaco_model::Millis(high);
    Err(format!("expected a duration from {low} to {high}"))
}

fn size(text: &str) -> Result<Value, String> {
    let expected = "expected a size such as 10MB or 2GiB; the units are kB, MB, GB, TB, KiB, MiB, \
                    GiB and TiB, in exactly this letter case";
    let size = ByteSize::parse(text).ok_or(expected)?;
    Ok(Value::from(size.0))
}

/// Empty means not set.
fn path(text: &str, longest: usize) -> Result<Value, String> {
    if !text.is_empty() && !text.starts_with('/') {
        return Err("expected an absolute path".to_owned());
    }
    if text.len() > longest {
        return Err(format!("the path is longer than {longest} bytes"));
    }
    Ok(Value::from(text))
}

fn bind_path(text: &str) -> Result<Value, String> {
    const SYSTEM: [&str; 9] =
        ["/", "/proc", "/sys", "/dev", "/etc", "/root", "/boot", "/run", "/usr"];
    if SYSTEM.contains(&text.trim_end_matches('/')) || text == "/" {
        return Err(format!("{text} is a system directory and cannot be an allowed bind path"));
    }
    path(text, usize::MAX)
}

fn unix_url(text: &str) -> Result<Value, String> {
    match text.strip_prefix("unix://") {
        Some(rest) if rest.starts_with('/') => Ok(Value::from(text)),
        _ => Err("expected unix:// and an absolute path; a remote Docker is not supported".into()),
    }
}

/// Parses a node name; empty means the hostname.
fn name(text: &str) -> Result<Value, String> {
    if text.is_empty() || is_dns_label(text) {
        return Ok(Value::from(text));
    }
    Err("expected lower-case letters, digits and inner hyphens, at most 63".to_owned())
}

/// Empty means not set.
fn domain(text: &str) -> Result<Value, String> {
    if text.is_empty() || is_domain(text) && text.parse::<IpAddr>().is_err() {
        return Ok(Value::from(text));
    }
    Err("expected a domain in lower case, such as jaco.example.com".to_owned())
}

/// Returns true for a host name of RFC 1123 in lower case.
pub(crate) fn is_domain(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(|label| !label.is_empty() && name(label).is_ok())
}

/// Empty means not set.
fn host_port(text: &str) -> Result<Value, String> {
    let port = text.rsplit_once(':').and_then(|(host, port)| {
        port.parse::<u16>().ok().filter(|port| *port > 0 && !host.is_empty())
    });
    if text.is_empty() || port.is_some() {
        return Ok(Value::from(text));
    }
    Err("expected host:port".to_owned())
}

/// Empty means not set.
fn private_port(text: &str) -> Result<Value, String> {
    let is_private = |address: IpAddr| match address {
        IpAddr::V4(address) => address.is_loopback() || address.is_private(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unique_local(),
    };
    match text.parse::<SocketAddr>() {
        _ if text.is_empty() => Ok(Value::from(text)),
        Ok(address) if is_private(address.ip()) && address.port() > 0 => Ok(Value::from(text)),
        Ok(_) => Err("expected a loopback or private address: it has no authentication".to_owned()),
        Err(_) => Err("expected an address and a port, such as 127.0.0.1:9464".to_owned()),
    }
}

/// Parses a listen address. Hostnames are rejected, because they would be resolved only once,
/// possibly before the network is up.
fn listener(text: &str) -> Result<Value, String> {
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() > 0 => Ok(Value::from(text)),
        _ => Err(format!(
            "\"{text}\" is not a listen address: write an IP address and a port, such as \
             0.0.0.0:80 for all interfaces or [::]:80 with IPv6; names are not looked up"
        )),
    }
}

/// Parses an upstream resolver. The engine's embedded resolver is rejected because it would loop.
fn forwarder(text: &str) -> Result<Value, String> {
    let address = text.parse::<SocketAddr>().map(|at| at.ip()).or_else(|_| text.parse::<IpAddr>());
    match address {
        Ok(address) if address == IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)) => {
            Err("127.0.0.11 is Docker's resolver, which would cause a loop".to_owned())
        }
        Ok(address) if address.is_unspecified() => Err("0.0.0.0 is not a name server".to_owned()),
        Ok(_) => Ok(Value::from(text)),
        Err(_) => {
            Err("expected an address such as 10.0.0.53, 10.0.0.53:53 or [fd00::53]:53".into())
        }
    }
}

fn port(text: &str) -> Result<Value, String> {
    match text.parse::<u16>() {
        Ok(port) if port > 0 => Ok(Value::from(port)),
        _ => Err("expected a port between 1 and 65535, which is opened for TCP and UDP".to_owned()),
    }
}

fn cidr(text: &str, low: u8, high: u8) -> Result<Value, String> {
    let (address, length) = text.split_once('/').unwrap_or((text, "32"));
    let address = address.parse::<Ipv4Addr>();
    let length = length.parse::<u8>().ok().filter(|length| (low..=high).contains(length));
    match (address, length) {
        (Ok(_), Some(_)) => Ok(Value::from(text)),
        _ => Err(format!("expected an IPv4 prefix from /{low} to /{high}")),
    }
}

fn network(text: &str) -> Result<Value, String> {
    if text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok() {
        return Ok(Value::from(text));
    }
    Err(format!(
        "\"{text}\" is not a network: write an address or a prefix, such as 10.0.0.0/8 or \
         2001:db8::/32"
    ))
}

/// Checks that a prefix is usable as the address pool.
fn pool(text: &str) -> Result<Value, String> {
    let pool = text.parse().map_err(|_| "expected an IPv4 prefix".to_owned())?;
    let plan = Ipam { pool, ..Ipam::default() };
    plan.check().map(|()| Value::from(text)).map_err(|fault| fault.message)
}

/// Parses `k=v,k=v` or `{}`.
fn pairs(text: &str) -> Result<Value, String> {
    let mut dict = Dict::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty() && *pair != "{}") {
        let (key, value) = pair.split_once('=').ok_or("expected key=value,key=value")?;
        dict.insert(key.to_owned(), Value::from(value));
    }
    Ok(Value::from(dict))
}

/// Parses `info` or `raft=debug,info`. A level without a subsystem is the default.
fn levels(text: &str) -> Result<Value, String> {
    let mut dict = Dict::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (subsystem, wanted) = part.split_once('=').unwrap_or(("default", part));
        dict.insert(subsystem.to_owned(), level(wanted)?);
    }
    Ok(Value::from(dict))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_out_of_range_say_what_is_expected() {
        for (kind, value, part) in [
            (Kind::Int(1, 50), "0", "from 1 to 50"),
            (Kind::Duration(50, 500), "2s", "from 50ms to 500ms"),
            (Kind::Enum(&["auto", "text"]), "txt", "did you mean \"text\""),
            (Kind::UnixUrl, "tcp://1.2.3.4:2375", "unix://"),
            (Kind::Cidr(8, 20), "10.0.0.0/24", "/8 to /20"),
            (Kind::Cidr(8, 20), "10.0.0.1/16", "write 10.0.0.0/16"),
            (Kind::Cidr(8, 20), "127.0.0.0/8", "loopback"),
            (Kind::BindPaths, "/srv,/etc", "system directory"),
            (Kind::Command, "assign-ip,--now", "absolute path"),
            (Kind::HostAddresses, "203.0.113.7/32", "without a prefix length"),
            (Kind::HostAddresses, "203.0.113.7,127.0.0.1", "loopback"),
            (Kind::Name, "Node_1", "lower-case"),
            (Kind::Domain, "https://jaco.example.com", "a domain in lower case"),
            (Kind::Domain, "*.example.com", "a domain in lower case"),
            (Kind::Domain, "192.0.2.1", "a domain in lower case"),
            (Kind::HostPort, "localhost", "host:port"),
            (
                Kind::Listeners,
                "0.0.0.0:80,lb.example:80",
                "\"lb.example:80\" is not a listen address",
            ),
            (Kind::Listeners, ":80", "write an IP address and a port, such as 0.0.0.0:80"),
            (Kind::Listeners, "::1:80", "or [::]:80"),
            (Kind::Listeners, "127.0.0.1:0", "not a listen address"),
            (Kind::Cidrs, "10.0.0.0/8,lb.example", "\"lb.example\" is not a network"),
            (Kind::Cidrs, "2001:db8::/129", "or 2001:db8::/32"),
            (Kind::PrivatePort, "0.0.0.0:9464", "private"),
            (Kind::PrivatePort, "localhost:9464", "127.0.0.1:9464"),
        ] {
            let error = text(kind, value).unwrap_err();
            assert!(error.contains(part), "{value}: {error}");
        }
    }

    #[test]
    fn sizes_know_both_families_of_units() {
        for (written, bytes) in [("10MB", 10_000_000_u64), ("2 GiB", 2 << 30), ("0", 0)] {
            assert_eq!(text(Kind::Size, written), Ok(Value::from(bytes)), "{written}");
        }
        assert!(text(Kind::Size, "10 apples").is_err());
    }

    #[test]
    fn every_default_passes_its_own_check() {
        for key in crate::keys::all() {
            assert!(text(key.kind, key.default).is_ok(), "{}: {}", key.path, key.default);
        }
    }
}
