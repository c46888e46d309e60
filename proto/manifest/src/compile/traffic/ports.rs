//! Decodes `ports` of a service, in short and long form, and expands ranges.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::decode::schema::{Schema, closed, compose, honoured};
use crate::compile::decode::units::split_port;
use jaco_model::Millis;
use jaco_model::spec::{PortMode, PortOptions, PortPolicy, PortSpec, Protocol, ProxyVersion};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

const PORT: Schema = compose(&[
    honoured("app_protocol"),
    honoured("host_ip"),
    honoured("mode"),
    honoured("name"),
    honoured("protocol"),
    honoured("published"),
    honoured("target"),
    honoured("x-jaco"),
]);
const EXTENSION: Schema = closed(&[
    honoured("idle_timeout"),
    honoured("lb"),
    honoured("max_connections"),
    honoured("proxy_protocol"),
]);
/// Maximum size of a port range. Larger ranges are assumed to be mistakes.
const RANGE_MAX: usize = 1_024;

type Range = RangeInclusive<u16>;

/// Decodes `ports`.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Vec<Spanned<PortSpec>> {
    let mut ports = Vec::new();
    for entry in fields.list(cx, "ports") {
        let expanded =
            if entry.is_map() { decode_long(cx, &entry) } else { decode_short(cx, &entry) };
        ports.extend(expanded.unwrap_or_default().into_iter().map(|port| entry.spanned(port)));
    }
    // Drop repeated entries, which would otherwise be reported as a port conflict.
    let mut seen = BTreeSet::new();
    ports.retain(|Spanned { value: port, .. }| {
        port.published.is_none()
            || seen.insert((port.host_ip, port.published, port.target, port.protocol))
    });
    ports
}

/// `[HOST_IP:][PUBLISHED:]TARGET[/tcp|udp]`.
fn decode_short(cx: &mut Context, item: &Item<'_>) -> Option<Vec<PortSpec>> {
    let text = item.non_blank(cx)?;
    let [host_ip, published, target, protocol] = split_port(&text);
    let protocol = protocol_of(cx, item, protocol)?;
    let host_ip = match host_ip {
        "" => None,
        text => Some(address(cx, item, text)?),
    };
    let target = range(cx, item, target)?;
    let published = match published {
        "" | "0" => None,
        text => Some(range(cx, item, text)?),
    };
    let template = PortSpec {
        name: None,
        target: 0,
        published: None,
        protocol,
        host_ip,
        mode: PortMode::Ingress,
        app_protocol: None,
        options: Default::default(),
    };
    expand(cx, item, &template, target, published)
}

fn decode_long(cx: &mut Context, item: &Item<'_>) -> Option<Vec<PortSpec>> {
    let fields = item.map(cx, &PORT);
    let target = fields.require(cx, "target")?.port(cx)?;
    let mut protocol = Protocol::Tcp;
    let mut host_ip = None;
    let mut published = None;
    if let Some(item) = fields.unless_empty(cx, "protocol") {
        let text = item.text(cx)?;
        protocol = protocol_of(cx, &item, text)?;
    }
    if let Some(item) = fields.get("host_ip") {
        let text = item.text(cx)?;
        host_ip = Some(address(cx, &item, text)?);
    }
    if let Some(item) =
        fields.get("published").filter(|published| !matches!(published.node.text(), Some("" | "0")))
    {
        let text = item.text(cx)?;
        published = Some(range(cx, &item, text)?);
    }
    let modes = [("ingress", PortMode::Ingress), ("host", PortMode::Host)];
    let template = PortSpec {
        name: fields.unless_empty(cx, "name").and_then(|item| name(cx, &item)),
        target,
        published: None,
        protocol,
        host_ip,
        mode: fields.choice_unless_empty(cx, "mode", &modes).unwrap_or(PortMode::Ingress),
        app_protocol: fields.string_unless_empty(cx, "app_protocol"),
        options: options(cx, &fields, protocol),
    };
    expand(cx, item, &template, target..=target, published)
}

fn expand(
    cx: &mut Context,
    item: &Item<'_>,
    template: &PortSpec,
    target: Range,
    published: Option<Range>,
) -> Option<Vec<PortSpec>> {
    if !cx.charge_expansion(&item.location, target.len()) {
        return None;
    }
    let Some(published) = published else {
        let port = |target| PortSpec { target, ..template.clone() };
        return Some(target.map(port).collect());
    };
    if target.len() == 1 && published.len() > 1 {
        let message = format!("published on {}, the first port of the range", published.start());
        cx.warn(&item.location, message);
    } else if target.len() != published.len() {
        let message = format!(
            "both ranges must have the same length, got {} host ports for {} targets",
            published.len(),
            target.len()
        );
        return cx.reject(&item.location, Reason::Conflict, message);
    }
    let port =
        |(target, published)| PortSpec { target, published: Some(published), ..template.clone() };
    Some(target.zip(published).map(port).collect())
}

fn range(cx: &mut Context, item: &Item<'_>, text: &str) -> Option<Range> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let parsed = from.parse::<u32>().ok().zip(to.parse::<u32>().ok());
    let Some((from, to)) = parsed else {
        let message =
            format!("expected [ip:][published:]target[/tcp|udp], \"{text}\" is not a port");
        return cx.reject(&item.location, Reason::Format, message);
    };
    let legal = 1..=65_535;
    let invalid = [from, to].into_iter().find(|port| !legal.contains(port));
    if let Some(port) = invalid {
        let message = format!("a port must be between 1 and 65535, got {port}");
        return cx.reject(&item.location, Reason::Range, message);
    }
    let range = u16::try_from(from).ok()?..=u16::try_from(to).ok()?;
    if range.is_empty() {
        let message = format!("a range must be ascending, got \"{text}\"");
        return cx.reject(&item.location, Reason::Range, message);
    }
    if range.len() > RANGE_MAX {
        let message = format!(
            "a range can have at most {RANGE_MAX} ports, got \"{text}\"; narrow it, or remove the \
             entry and set network_mode: host, with which the service binds any port of its node"
        );
        return cx.reject(&item.location, Reason::Range, message);
    }
    Some(range)
}

fn protocol_of(cx: &mut Context, item: &Item<'_>, text: &str) -> Option<Protocol> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        _ => {
            cx.unknown_value(&item.location, text, &["tcp", "udp"]);
            None
        }
    }
}

fn address(cx: &mut Context, item: &Item<'_>, text: &str) -> Option<Ipv4Addr> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    match bare.parse() {
        Ok(IpAddr::V4(address)) => Some(address),
        Ok(IpAddr::V6(_)) => {
            let message = "not supported: IPv6 host addresses; use an IPv4 address or none";
            cx.reject(&item.location, Reason::Unsupported, message)
        }
        Err(_) => {
            let message = format!("\"{text}\" is not a host address");
            cx.reject(&item.location, Reason::Format, message)
        }
    }
}

/// Decodes a port name, which becomes a label of an SRV record.
fn name(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    let legal = |c: char| c.is_ascii_alphanumeric() || c == '-';
    // The label's leading underscore takes one of its 63 bytes.
    if text.len() > 62 || !text.chars().all(legal) || text.starts_with('-') || text.ends_with('-') {
        cx.warn(
            &item.location,
            "ignored: an SRV record needs a name of letters, digits and dashes",
        );
        return None;
    }
    Some(text)
}

/// Decodes `x-jaco` of a port.
fn options(cx: &mut Context, fields: &Fields<'_>, protocol: Protocol) -> PortOptions {
    let fields = fields.section(cx, "x-jaco", &EXTENSION);
    let versions = [("off", None), ("v1", Some(ProxyVersion::V1)), ("v2", Some(ProxyVersion::V2))];
    let proxy_protocol = fields.choice(cx, "proxy_protocol", &versions).flatten();
    if proxy_protocol == Some(ProxyVersion::V1)
        && protocol == Protocol::Udp
        && let Some(item) = fields.get("proxy_protocol")
    {
        cx.fail(&item.location, Reason::Conflict, "v1 is for TCP only; use v2 with udp");
    }
    let max = match protocol {
        Protocol::Tcp => Millis::secs(24 * 3_600),
        Protocol::Udp => Millis::secs(3_600),
    };
    let idle = fields.get("idle_timeout");
    let policies = [
        ("least_connections", PortPolicy::LeastConnections),
        ("source_hash", PortPolicy::SourceHash),
    ];
    PortOptions {
        proxy_protocol,
        max_connections: fields.count(cx, "max_connections", 1),
        idle_timeout: idle.and_then(|item| item.duration_in(cx, Millis::secs(1)..=max)),
        lb: fields.choice(cx, "lb", &policies),
        is_private: false,
    }
}
