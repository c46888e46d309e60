//! The messages and hints about ports that are not open.

use super::{Claim, Finding, Purpose};
use crate::listener::{BindFailure, Listener, ListenerStatus};
use jaco_model::entity::Node;
use jaco_model::prose::list;
use jaco_model::spec::{PortSpec, Protocol};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Returns the error for `count` consecutive ports, of which `first` is the lowest.
pub(super) fn fault(first: &Finding<'_>, count: usize) -> Fault {
    let Claim { deployment, purpose, .. } = first.claim;
    let closed_port = first.closed_socket().map(|socket| socket.address.port());
    let (port, owner, alternative) = match purpose {
        Purpose::Published { service, port } => {
            (range(port, count), format!("{deployment}/{service}"), "publish another port")
        }
        Purpose::Routes | Purpose::Redirects => (
            format!("{}/tcp", closed_port.unwrap_or_default()),
            format!("the routes of {deployment}"),
            "set `ingress.http_addr` and `ingress.https_addr`",
        ),
    };
    let cause = &first.cause;
    let message = if first.is_fatal {
        format!("no node can listen on port {port} for {owner}: {cause}")
    } else {
        format!("not every node can listen on port {port} for {owner}: {cause}")
    };
    let hint = match (closed_port, first.claim.listener) {
        (Some(number), _) => format!(
            "free the port, which the node then opens within 5 s, or {alternative}; \
             `sudo ss -lntup 'sport = :{number}'` there shows its process"
        ),
        (None, Listener::Port(..)) => {
            "publish the port at an address of a node, or on all".to_owned()
        }
        (None, Listener::Http | Listener::Https) => {
            format!("turn on `ingress.enabled` on a node, or {alternative}")
        }
    };
    let fault = Fault::new(ErrorCode::PortConflict, message).with_port(port).with("hint", hint);
    match purpose {
        Purpose::Published { service, .. } => fault.with_service(service),
        Purpose::Routes | Purpose::Redirects => fault,
    }
}

/// Returns the name of a claim in [`super::PortProblem::ports`].
pub(super) fn key(claim: &Claim) -> String {
    match (&claim.purpose, claim.listener) {
        (Purpose::Published { port, .. }, _) => range(port, 1),
        (_, Listener::Https) => "https".to_owned(),
        (_, Listener::Http | Listener::Port(..)) => "http".to_owned(),
    }
}

/// Formats `count` ports from `port` on, as in `127.0.0.1:8000-8002/tcp`.
fn range(port: &PortSpec, count: usize) -> String {
    let address = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    let first = usize::from(port.published.unwrap_or_default());
    let last = if count > 1 { format!("-{}", first + count - 1) } else { String::new() };
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    format!("{address}{first}{last}/{protocol}")
}

/// Returns the cause for a listener that no node has.
pub(super) fn absence(claim: &Claim) -> String {
    match claim.listener {
        Listener::Port(_, address) => format!("none has the address {}", address.ip()),
        Listener::Http | Listener::Https => "none runs the ingress, which serves it".to_owned(),
    }
}

/// Lists each obstacle with its nodes. A token for some deployments gets no names, which may be
/// those of other tenants.
pub(super) fn obstacles(statuses: &[(&Node, &ListenerStatus)], hides_names: bool) -> String {
    let mut hosts: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, status) in statuses {
        let Some(socket) = status.closed_socket() else { continue };
        let obstacle = match &socket.cause {
            BindFailure::Program(name) if !hides_names => format!("{name} holds it"),
            BindFailure::Container(name) if !hides_names => {
                format!("the container {name} holds it")
            }
            BindFailure::Program(_) | BindFailure::Container(_) | BindFailure::InUse => {
                "another program holds it".to_owned()
            }
            BindFailure::Other(error) => error.clone(),
        };
        let part = match (status, socket.address.ip()) {
            (ListenerStatus::Closed(_), _) => String::new(),
            (_, IpAddr::V6(ip)) if ip.is_unspecified() => " for IPv6".to_owned(),
            (_, ip) => format!(" at {ip}"),
        };
        hosts.entry(obstacle + &part).or_default().push(node.name.as_str());
    }
    let causes =
        hosts.into_iter().map(|(obstacle, hosts)| format!("{obstacle} on {}", list(hosts)));
    Vec::from_iter(causes).join("; ")
}
