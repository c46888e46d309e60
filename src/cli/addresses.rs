//! The addresses at which a deployment answers: its routes and published ports. One at which
//! another program would answer is left out.

use crate::client::Client;
use crate::output::{list, notice};
use crate::{Format, Globals};
use jaco_endpoints::view::{ClosedPortRow, NodeView, ReplicaRow, RouteRow, StatusView};
use jaco_endpoints::{GetStatus, ListNodes, StatusQuery};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Prints the addresses for a person. A failure prints nothing, because the command has succeeded.
pub(crate) fn print(globals: &Globals, client: &Client, deployment: &str) {
    if globals.quiet || globals.output != Format::Table {
        return;
    }
    // A consistent read has the ports of every node checked.
    let target = Some(deployment.to_owned());
    let query = StatusQuery { target, consistent: true, ..StatusQuery::default() };
    let Some(status) = client.call_within(TIMEOUT, GetStatus { query }) else { return };
    let has_ports = status.replicas.iter().any(|replica| !replica.ports.is_empty());
    let nodes = if has_ports { client.call_within(TIMEOUT, ListNodes {}) } else { None };
    let lines = lines(&status, &nodes.map(|view| view.nodes).unwrap_or_default());
    if !lines.is_empty() {
        notice(globals, list("Addresses", lines).trim_end());
    }
}

/// Returns one line for each route and port that has a ready replica.
fn lines(status: &StatusView, nodes: &[NodeView]) -> Vec<String> {
    // The proxy itself answers a route without a service.
    let routes =
        status.routes.iter().filter(|row| row.ready_replicas > 0 || row.service.is_empty());
    let mut found: Vec<_> = routes.filter_map(|row| route(row, status)).collect();
    let mut ports = BTreeMap::new();
    for replica in status.replicas.iter().filter(|replica| replica.ready) {
        for published in &replica.ports {
            ports.entry((&replica.service, published)).or_insert(replica);
        }
    }
    found.extend(
        ports
            .into_iter()
            .filter_map(|((_, published), replica)| port(published, replica, status, nodes)),
    );
    let width = found.iter().map(|(address, _)| address.len()).max().unwrap_or_default();
    let line = |(address, what)| format!("{address:width$}  {what}").trim_end().to_owned();
    found.into_iter().map(line).collect()
}

fn closed_port<'a>(status: &'a StatusView, port: &str) -> Option<&'a ClosedPortRow> {
    status.closed_ports.iter().find(|row| row.port == port)
}

/// Returns the URL of a route and what answers there, unless no node serves it.
fn route(route: &RouteRow, status: &StatusView) -> Option<(String, String)> {
    let RouteRow { domain, path, service, .. } = route;
    let certificate = status.certs.iter().find(|certificate| certificate.domain == *domain);
    let (scheme, note) = match (route.tls.as_str(), certificate) {
        ("auto", Some(certificate))
            if certificate.not_after.is_none() && certificate.served_by.is_none() =>
        {
            ("http", " (no certificate yet)")
        }
        ("off", _) | ("auto", None) => ("http", ""),
        _ => ("https", ""),
    };
    let exception = match closed_port(status, scheme) {
        Some(row) if row.open_on.is_empty() => return None,
        Some(row) if !row.closed_on.is_empty() => format!(" (not on {})", row.closed_on.join(", ")),
        Some(_) | None => String::new(),
    };
    Some((format!("{scheme}://{domain}{path}"), format!("{service}{note}{exception}")))
}

/// Returns the address of a port such as `8080->80/tcp` and what answers there. The replica's own
/// node has the port in every mode of publishing, unless it could not open it.
fn port(
    published: &str,
    replica: &ReplicaRow,
    status: &StatusView,
    nodes: &[NodeView],
) -> Option<(String, String)> {
    let ReplicaRow { service, host, .. } = replica;
    let (outer, inner) = published.split_once("->")?;
    let protocol = if inner.ends_with("/udp") { "/udp" } else { "" };
    let (_, transport) = inner.split_once('/')?;
    let host = match closed_port(status, &format!("{outer}/{transport}")) {
        Some(row) if !row.open_on.contains(host) => row.open_on.first()?,
        Some(_) | None => host,
    };
    let node = nodes.iter().find(|node| node.hostname == *host);
    let node = node.and_then(|node| node.address.parse::<SocketAddr>().ok());
    let (address, note) = match outer.trim_start_matches("0.0.0.0:").parse() {
        Ok(port) => match node.filter(|node| !node.ip().is_unspecified()) {
            Some(node) => (SocketAddr::new(node.ip(), port).to_string(), String::new()),
            None => (format!("{host}:{port}"), String::new()),
        },
        Err(_) if outer.starts_with("127.") => (outer.to_owned(), format!(" (on {host})")),
        Err(_) => (outer.to_owned(), String::new()),
    };
    Some((format!("{address}{protocol}"), format!("{service}{note}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::CertificateView;

    #[test]
    fn only_addresses_with_a_ready_replica_are_listed() {
        let route = |domain: &str, tls: &str, ready_replicas| RouteRow {
            domain: domain.to_owned(),
            service: "web".to_owned(),
            tls: tls.to_owned(),
            ready_replicas,
            ..RouteRow::default()
        };
        let certificate = |domain: &str, not_after: Option<&str>| CertificateView {
            domain: domain.to_owned(),
            not_after: not_after.map(str::to_owned),
            ..CertificateView::default()
        };
        let replica = |service: &str, host: &str, ready, port: &str| ReplicaRow {
            service: service.to_owned(),
            host: host.to_owned(),
            ready,
            ports: vec![port.to_owned()],
            ..ReplicaRow::default()
        };
        let status = StatusView {
            routes: vec![
                route("a.test", "auto", 1),
                route("b.test", "auto", 1),
                RouteRow { path: "/api".to_owned(), ..route("c.test", "off", 1) },
                route("d.test", "off", 0),
            ],
            certs: vec![certificate("a.test", Some("2030")), certificate("b.test", None)],
            replicas: vec![
                replica("db", "node-1", true, "127.0.0.1:5432->5432/tcp"),
                replica("dns", "node-2", true, "53->53/udp"),
                replica("mail", "node-1", false, "25->25/tcp"),
                replica("web", "node-1", true, "8080->80/tcp"),
                replica("web", "node-2", true, "8080->80/tcp"),
            ],
            ..StatusView::default()
        };
        let (hostname, address) = ("node-1".to_owned(), "10.0.0.1:7001".to_owned());
        let wanted = [
            "https://a.test     web",
            "http://b.test      web (no certificate yet)",
            "http://c.test/api  web",
            "127.0.0.1:5432     db (on node-1)",
            "node-2:53/udp      dns",
            "10.0.0.1:8080      web",
        ];
        assert_eq!(
            lines(&status, &[NodeView { hostname, address, ..NodeView::default() }]),
            wanted
        );
    }

    #[test]
    fn no_address_leads_to_another_program() {
        let names = |hosts: &[&str]| hosts.iter().map(|host| (*host).to_owned()).collect();
        let closed = |port: &str, open_on: &[&str], closed_on: &[&str]| ClosedPortRow {
            port: port.to_owned(),
            open_on: names(open_on),
            closed_on: names(closed_on),
            ..ClosedPortRow::default()
        };
        let route = |domain: &str, tls: &str| RouteRow {
            domain: domain.to_owned(),
            service: "web".to_owned(),
            tls: tls.to_owned(),
            ready_replicas: 1,
            ..RouteRow::default()
        };
        let replica = ReplicaRow {
            service: "web".to_owned(),
            host: "a".to_owned(),
            ready: true,
            ports: names(&["22->80/tcp", "22->80/udp", "25->25/tcp"]),
            ..ReplicaRow::default()
        };
        let status = StatusView {
            routes: vec![route("plain.test", "off"), route("safe.test", "own")],
            replicas: vec![replica],
            closed_ports: vec![
                closed("http", &[], &["a", "b"]),
                closed("https", &["a"], &["b"]),
                closed("22/tcp", &["b"], &["a"]),
                closed("25/tcp", &[], &["a", "b"]),
            ],
            ..StatusView::default()
        };
        let wanted = [
            "https://safe.test  web (not on b)",
            "b:22               web",
            "a:22/udp           web",
        ];
        assert_eq!(lines(&status, &[]), wanted);
    }
}
