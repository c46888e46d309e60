//! The addresses at which a deployment answers: its routes and published ports. One at which
//! another program would answer is left out.

use super::{ClosedPortRow, NodeView, ReplicaRow, RouteRow, StatusView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The usual ports of common programs that do not speak HTTP: FTP, SSH, mail, DNS, LDAP, databases,
/// caches and message brokers.
const NOT_HTTP: [u16; 25] = [
    21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1433, 1521, 1883, 3306, 4222, 5432,
    5672, 6379, 8883, 9042, 9092, 11211, 27017,
];

/// An address at which a deployment answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddressRow {
    /// The URL of a route, or a host and a published port.
    pub address: String,
    /// The URL for a browser. Omitted for a wildcard, and for a port that a browser cannot use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Empty if the proxy responds itself.
    pub service: String,
    /// Limits of the address, such as `no certificate yet`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl StatusView {
    /// Returns the routes and ports that have a ready replica. Ports get the entry's address, or
    /// else a public one, or else those of `nodes`.
    pub fn addresses(&self, nodes: &[NodeView]) -> Vec<AddressRow> {
        // The proxy itself answers a route without a service.
        let routes =
            self.routes.iter().filter(|row| row.ready_replicas > 0 || row.service.is_empty());
        let mut ports = BTreeMap::new();
        for replica in self.replicas.iter().filter(|replica| replica.ready) {
            for published in &replica.ports {
                ports.entry((&replica.service, published)).or_insert(replica);
            }
        }
        let ports = ports
            .into_iter()
            .filter_map(|((_, published), replica)| of_port(published, replica, self, nodes));
        routes.filter_map(|row| of_route(row, self)).chain(ports).collect()
    }
}

fn closed_port<'a>(status: &'a StatusView, port: &str) -> Option<&'a ClosedPortRow> {
    status.closed_ports.iter().find(|row| row.port == port)
}

/// Returns the address of a route, unless no node serves it.
fn of_route(route: &RouteRow, status: &StatusView) -> Option<AddressRow> {
    let RouteRow { domain, path, service, .. } = route;
    let certificate = status.certs.iter().find(|certificate| certificate.domain == *domain);
    let mut notes = Vec::new();
    let scheme = match (route.tls.as_str(), certificate) {
        ("auto", Some(certificate))
            if certificate.not_after.is_none() && certificate.served_by.is_none() =>
        {
            notes.push("no certificate yet".to_owned());
            "http"
        }
        ("off", _) | ("auto", None) => "http",
        _ => "https",
    };
    match closed_port(status, scheme) {
        Some(row) if row.open_on.is_empty() => return None,
        Some(row) if !row.closed_on.is_empty() => {
            notes.push(format!("not on {}", row.closed_on.join(", ")));
        }
        Some(_) | None => {}
    }
    let address = format!("{scheme}://{domain}{path}");
    let url = (!domain.contains('*')).then(|| address.clone());
    Some(AddressRow { address, url, service: service.clone(), notes })
}

/// Returns the address of a port such as `8080->80/tcp`. The replica's own node has the port in
/// every mode of publishing, unless it could not open it.
fn of_port(
    published: &str,
    replica: &ReplicaRow,
    status: &StatusView,
    nodes: &[NodeView],
) -> Option<AddressRow> {
    let (outer, inner) = published.split_once("->")?;
    let (inner_port, transport) = inner.split_once('/')?;
    let closed = closed_port(status, &format!("{outer}/{transport}"));
    let entry = status.entry.as_ref().filter(|entry| {
        entry.ports.iter().any(|port| port == published)
            && closed.is_none_or(|row| row.open_on.contains(&entry.host))
    });
    let host = match closed {
        Some(row) if !row.open_on.contains(&replica.host) => row.open_on.first()?,
        Some(_) | None => &replica.host,
    };
    let address = match (outer.trim_start_matches("0.0.0.0:").parse::<u16>(), entry) {
        (Ok(port), Some(entry)) => format!("{}:{port}", entry.address),
        (Ok(port), None) => match status.public_addresses.get(host) {
            Some(public) => format!("{public}:{port}"),
            None => on_node(host, port, nodes),
        },
        (Err(_), _) => outer.to_owned(),
    };
    let mut row = AddressRow { address, service: replica.service.clone(), ..AddressRow::default() };
    let is_loopback = outer.starts_with("127.") || outer.starts_with("[::1]");
    if is_loopback {
        row.notes.push(format!("on {host}"));
    }
    if transport == "udp" {
        row.address += "/udp";
    } else if !is_loopback {
        row.url = likely_scheme(inner_port).map(|scheme| format!("{scheme}://{}", row.address));
    }
    Some(row)
}

fn on_node(host: &str, port: u16, nodes: &[NodeView]) -> String {
    let node = nodes.iter().find(|node| node.hostname == host);
    let address = node.and_then(|node| node.address.parse::<SocketAddr>().ok());
    match address.filter(|address| !address.ip().is_unspecified()) {
        Some(address) => SocketAddr::new(address.ip(), port).to_string(),
        None => format!("{host}:{port}"),
    }
}

/// Guesses the protocol from a container's TCP port.
fn likely_scheme(port: &str) -> Option<&'static str> {
    match port.parse().ok()? {
        443 | 8443 | 9443 => Some("https"),
        port if NOT_HTTP.contains(&port) => None,
        _ => Some("http"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::EntryPortsView;

    #[test]
    fn a_port_has_the_address_of_the_entry_only_if_it_answers_there() {
        let texts = |items: &[&str]| Vec::from_iter(items.iter().copied().map(str::to_owned));
        let replica = ReplicaRow {
            host: "a".to_owned(),
            ready: true,
            ports: texts(&["21->21/tcp", "22->22/tcp", "23->23/tcp"]),
            ..ReplicaRow::default()
        };
        let closed_on_holder = ClosedPortRow {
            port: "22/tcp".to_owned(),
            open_on: texts(&["a"]),
            closed_on: texts(&["b"]),
            ..ClosedPortRow::default()
        };
        let entry = EntryPortsView {
            address: "192.0.2.50".to_owned(),
            host: "b".to_owned(),
            ports: texts(&["21->21/tcp", "22->22/tcp"]),
        };
        let status = StatusView {
            replicas: vec![replica],
            closed_ports: vec![closed_on_holder],
            entry: Some(entry),
            ..StatusView::default()
        };
        let addresses = Vec::from_iter(status.addresses(&[]).into_iter().map(|row| row.address));
        assert_eq!(addresses, ["192.0.2.50:21", "a:22", "a:23"]);
    }

    #[test]
    fn only_an_address_that_a_browser_can_open_has_a_url() {
        let route = |domain: &str| RouteRow {
            domain: domain.to_owned(),
            tls: "own".to_owned(),
            ..RouteRow::default()
        };
        let ports = [
            "127.0.0.1:81->80/tcp",
            "15432->5432/tcp",
            "4000->4000/udp",
            "4443->443/tcp",
            "8080->80/tcp",
        ];
        let replica = ReplicaRow {
            host: "a".to_owned(),
            ready: true,
            ports: ports.map(str::to_owned).into(),
            ..ReplicaRow::default()
        };
        let status = StatusView {
            routes: vec![route("shop.test"), route("*.shop.test")],
            replicas: vec![replica],
            ..StatusView::default()
        };
        let rows = status.addresses(&[]);
        assert_eq!(rows.len(), 7);
        let urls = Vec::from_iter(rows.into_iter().filter_map(|row| row.url));
        assert_eq!(urls, ["https://shop.test", "https://a:4443", "http://a:8080"]);
    }
}
