//! The listening sockets that belong to a table.

use jaco_ingress_core::{ListenKey, ListenKind, Table};
use jaco_model::spec::{PortSpec, Protocol};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Identifies a socket by its protocol and local address.
pub type SocketKey = (Protocol, SocketAddr);

/// Returns true if a published port of the table listens on this socket.
pub fn is_published(table: &Table, (protocol, address): SocketKey) -> bool {
    let has_port = |ip: IpAddr| {
        let address = SocketAddr::new(ip, address.port());
        let key = ListenKey { kind: ListenKind::Port(protocol), address };
        !key.is_fallback() && table.ports.contains_key(&key)
    };
    // A port on all addresses has a second socket for IPv6, and port 53 has one for each address.
    let may_be_part = address.ip() == Ipv6Addr::UNSPECIFIED || address.port() == PortSpec::DNS;
    has_port(address.ip()) || may_be_part && has_port(Ipv4Addr::UNSPECIFIED.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_ingress_core::PortTarget;
    use jaco_model::spec::PortOptions;
    use std::sync::Arc;

    #[test]
    fn a_socket_that_would_be_in_the_way_of_a_port_is_not_its_own() {
        let target = Arc::new(PortTarget {
            deployment: "a".into(),
            service: "b".into(),
            port: 80,
            options: PortOptions::default(),
            shows_client: true,
        });
        let kind = ListenKind::Port(Protocol::Tcp);
        let ports = ["0.0.0.0:1", "127.0.0.1:2", "0.0.0.0:53", "0.0.0.0:80"]
            .map(|address| (ListenKey { kind, address: address.parse().unwrap() }, target.clone()));
        let table = Table { ports: ports.into(), ..Table::default() };
        let has =
            |protocol, address: &str| is_published(&table, (protocol, address.parse().unwrap()));
        for address in ["0.0.0.0:1", "[::]:1", "127.0.0.1:2", "192.0.2.1:53"] {
            assert!(has(Protocol::Tcp, address) && !has(Protocol::Udp, address), "{address}");
        }
        for address in ["127.0.0.1:1", "0.0.0.0:2", "[::]:2", "0.0.0.0:3", "0.0.0.0:80"] {
            assert!(!has(Protocol::Tcp, address), "{address}");
        }
    }
}
