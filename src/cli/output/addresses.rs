//! Prints the addresses at which a deployment answers.

use crate::connect::client::Client;
use crate::output::{list, notice};
use crate::{Format, Globals};
use jaco_endpoints::view::{AddressRow, NodeView, StatusView};
use jaco_endpoints::{GetStatus, ListNodes, StatusQuery};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Prints the addresses for a person. A failure prints nothing, because the command has succeeded.
pub fn print(globals: &Globals, client: &Client, deployment: &str) {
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
    let rows = status.addresses(nodes);
    let width = rows.iter().map(|row| row.address.len()).max().unwrap_or_default();
    let line = |AddressRow { address, service, notes, .. }| {
        let notes: String = notes.iter().flat_map(|note| [" (", note.as_str(), ")"]).collect();
        format!("{address:width$}  {service}{notes}").trim_end().to_owned()
    };
    rows.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{CertificateView, ClosedPortRow, ReplicaRow, RouteRow};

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
