//! Checks host ports: reserved ports, ports shared with the daemon, and conflicts.

use crate::Problem;
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::deploy::service_index::Services;
use jaco_model::ErrorCode;
use jaco_model::spec::{NetworkMode, PortMode, PortSpec, Protocol};

/// Default ports of the join API, the peer transport and WireGuard.
const RESERVED: [u16; 3] = [7000, 7001, 51820];

struct Claim<'d> {
    draft: &'d Draft,
    spanned: &'d Spanned<PortSpec>,
    port: u16,
}

/// Rewrites the ports that Docker cannot publish because the daemon listens on them.
pub(crate) fn share_with_daemon(cx: &mut Context, drafts: &mut [Draft]) {
    for draft in drafts {
        for Spanned { value: port, location } in &mut draft.ports {
            if draft.container.network_mode == NetworkMode::Host {
                share_in_host_network(cx, port, location);
            } else {
                share(cx, port, location);
            }
        }
    }
}

fn share(cx: &mut Context, port: &mut PortSpec, location: &Location) {
    let Some(number) = port.published else { return };
    if (number, port.protocol) == (PortSpec::HTTPS, Protocol::Udp) {
        port.published = None;
        cx.notice(
            location,
            "443/udp is not opened: the ingress has no HTTP/3, and clients use TCP",
        );
    }
    if port.is_shared() && port.mode == PortMode::Host {
        port.mode = PortMode::Ingress;
        let share =
            if port.is_fallback() { "traffic that matches no route" } else { "its traffic" };
        let message = format!(
            "port {number} is published with mode: ingress, because JACO listens on it too: every \
             node forwards {share}, and the service sees a node's address instead of the client's"
        );
        cx.warn(location, message);
    }
    if port.is_fallback() && number == PortSpec::HTTP && !port.options.is_default() {
        cx.warn(location, "x-jaco has no effect: port 80 is proxied as HTTP, with X-Forwarded-For");
    }
}

fn share_in_host_network(cx: &mut Context, port: &mut PortSpec, location: &Location) {
    let number = port.published.unwrap_or(port.target);
    let bound = PortSpec { published: Some(number), ..port.clone() };
    let condition = match number {
        PortSpec::HTTP | PortSpec::HTTPS => "on a node with ingress.enabled: false",
        _ if bound.is_shared() => "on specific addresses, not on 0.0.0.0",
        _ => return,
    };
    port.published = None;
    if bound.is_shared() {
        let message = format!(
            "JACO listens on port {number}: with network_mode: host the service can bind it only \
             {condition}; remove network_mode to share the port"
        );
        cx.warn(location, message);
    }
}

/// Checks the host ports of all enabled services. `freed` are reserved ports that no node uses.
pub(crate) fn check(cx: &mut Context, services: &Services<'_>, freed: &[u16]) {
    let claims: Vec<Claim<'_>> = services.iter().flat_map(claims_of).collect();
    let is_reserved = |port: u16| RESERVED.contains(&port) && !freed.contains(&port);
    for claim in claims.iter().filter(|claim| is_reserved(claim.port)) {
        cx.push(reserved(claim));
    }
    let mut by_port: Vec<&Claim<'_>> = claims.iter().collect();
    by_port.sort_by_key(|claim| (claim.port, claim.spanned.value.protocol));
    for same in by_port
        .chunk_by(|a, b| a.port == b.port && a.spanned.value.protocol == b.spanned.value.protocol)
    {
        for (index, claim) in same.iter().enumerate() {
            if let Some(owner) = same[..index].iter().find(|other| overlap(claim, other)) {
                cx.push(conflict(claim, owner));
            }
        }
    }
}

/// Returns the host ports that a service occupies. With `network_mode: host`, unpublished ports
/// count too.
fn claims_of(draft: &Draft) -> Vec<Claim<'_>> {
    let host = draft.container.network_mode == NetworkMode::Host;
    let port = |spanned: &Spanned<PortSpec>| {
        spanned.value.published.or(host.then_some(spanned.value.target))
    };
    draft
        .ports
        .iter()
        .filter_map(|spanned| Some(Claim { draft, spanned, port: port(spanned)? }))
        .collect()
}

/// Returns true if two claims of the same port and protocol conflict.
fn overlap(a: &Claim<'_>, b: &Claim<'_>) -> bool {
    let host = |claim: &Claim<'_>| claim.spanned.value.mode == PortMode::Host;
    // Different services with `mode: host` can be placed on different nodes.
    let apart = a.draft.name != b.draft.name && host(a) && host(b);
    let addresses = match (a.spanned.value.host_ip, b.spanned.value.host_ip) {
        (Some(a), Some(b)) => a == b || a.is_unspecified() || b.is_unspecified(),
        (None, _) | (_, None) => true,
    };
    !apart && addresses
}

fn protocol_name(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    }
}

fn reserved(claim: &Claim<'_>) -> Problem {
    let port = claim.port;
    let location = &claim.spanned.location;
    let (use_of, key) = match port {
        7000 => ("the join API", "listen_addr"),
        7001 => ("traffic between nodes", "cluster_addr"),
        _ => ("WireGuard", "wg_port"),
    };
    let message = format!(
        "host port {port} is reserved for {use_of}; use another host port, or move JACO's with {key} in jacod.yaml of every node"
    );
    location
        .problem(ErrorCode::ReservedPort, message)
        .with("service", &claim.draft.name)
        .with("port", port)
        .with("protocol", protocol_name(claim.spanned.value.protocol))
        .with("entry", &location.path)
}

fn conflict(claim: &Claim<'_>, owner: &Claim<'_>) -> Problem {
    let protocol = protocol_name(claim.spanned.value.protocol);
    let owner = &owner.draft.name;
    let location = &claim.spanned.location;
    let message = format!("host port {}/{protocol} is already taken by {owner}", claim.port);
    location
        .problem(ErrorCode::PortConflict, message)
        .with("port", claim.port)
        .with("protocol", protocol)
        .with("owner", owner)
}
