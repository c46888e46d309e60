//! The TCP sockets of the TLS port: that of `listen_addr`, and those of `api.listen`.

use socket2::{Domain, Socket, Type};
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, TcpListener};

/// Removes repeated addresses, and those that a wildcard address covers, which could not be bound.
pub(crate) fn distinct(addresses: &BTreeSet<SocketAddr>) -> Vec<SocketAddr> {
    let covers = |wide: &SocketAddr, at: &SocketAddr| {
        wide != at
            && wide.ip().is_unspecified()
            && (wide.is_ipv4(), wide.port()) == (at.is_ipv4(), at.port())
    };
    let is_needed = |at: &&SocketAddr| !addresses.iter().any(|wide| covers(wide, at));
    addresses.iter().filter(is_needed).copied().collect()
}

pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    jaco_peers::transport::listen_with(socket, address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_replaces_the_addresses_of_its_port_and_family() {
        let parse = |text: &str| {
            text.split(' ').map(|address| address.parse().unwrap()).collect::<Vec<_>>()
        };
        let all = parse("10.0.0.5:7000 0.0.0.0:7000 10.0.0.5:7443 [fd00::1]:7000");
        let kept = distinct(&all.into_iter().collect());
        assert_eq!(kept, parse("0.0.0.0:7000 10.0.0.5:7443 [fd00::1]:7000"));
    }
}
