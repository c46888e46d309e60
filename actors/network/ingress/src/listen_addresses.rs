//! Selects the HTTP proxy's listen addresses from the configured ones.
//!
//! By default each port is opened twice, on 0.0.0.0 and on `[::]`. One of the two is skipped if it
//! is unavailable or redundant, because a failed socket is reported as a node condition.

use socket2::Socket;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

const IPV4: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

/// Properties of the host that decide which wildcard addresses are opened.
#[derive(Debug)]
pub struct ListenHost {
    /// False if the kernel was booted with `ipv6.disable=1`.
    has_ipv6: bool,
    /// Ports of inherited sockets on `[::]` that accept IPv4 too, as with `ListenStream=80`.
    dual_stack: Vec<u16>,
}

impl ListenHost {
    /// Examines the kernel and the sockets that systemd has passed.
    pub fn new(inherited: &[Socket]) -> ListenHost {
        let dual_stack_port = |socket: &Socket| {
            let address = socket.local_addr().ok()?.as_socket()?;
            (address.ip() == IPV6 && !socket.only_v6().ok()?).then_some(address.port())
        };
        ListenHost {
            has_ipv6: UdpSocket::bind((IPV6, 0)).is_ok(),
            dual_stack: inherited.iter().filter_map(dual_stack_port).collect(),
        }
    }

    /// Drops each wildcard address that its counterpart makes unnecessary. An address without a
    /// counterpart is always kept, so that its failure is reported.
    pub fn addresses(&self, configured: &[SocketAddr]) -> Vec<SocketAddr> {
        let is_needed = |address: &&SocketAddr| {
            let has = |ip| configured.contains(&SocketAddr::new(ip, address.port()));
            match address.ip() {
                IPV6 => self.has_ipv6 || !has(IPV4),
                IPV4 => !self.dual_stack.contains(&address.port()) || !has(IPV6),
                _ => true,
            }
        };
        configured.iter().filter(is_needed).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn left(host: &ListenHost, configured: &[&str]) -> Vec<String> {
        let configured: Vec<_> = configured.iter().map(|text| text.parse().unwrap()).collect();
        host.addresses(&configured).iter().map(SocketAddr::to_string).collect()
    }

    #[test]
    fn a_host_without_ipv6_listens_on_ipv4_alone() {
        let both = ["0.0.0.0:80", "[::]:80"];
        let with = ListenHost { has_ipv6: true, dual_stack: Vec::new() };
        let without = ListenHost { has_ipv6: false, dual_stack: Vec::new() };
        assert_eq!(left(&with, &both), both);
        assert_eq!(left(&without, &both), ["0.0.0.0:80"]);
        for named in [&["[::]:80"][..], &["0.0.0.0:80", "[::]:81"], &["0.0.0.0:80", "[::1]:80"]] {
            assert_eq!(left(&without, named), named, "what was asked for is tried");
        }
    }

    #[test]
    fn an_inherited_socket_for_both_families_is_not_opened_twice() {
        let socket = |address: &str| Socket::from(TcpListener::bind(address).unwrap());
        // The standard library leaves IPV6_V6ONLY as the host has it, which is off by default.
        let inherited = [socket("[::]:0"), socket("127.0.0.1:0")];
        let port = inherited[0].local_addr().unwrap().as_socket().unwrap().port();
        let host = ListenHost::new(&inherited);
        let both = [format!("0.0.0.0:{port}"), format!("[::]:{port}")];
        assert_eq!(left(&host, &[&both[0], &both[1]]), [both[1].as_str()]);
        assert_eq!(left(&host, &[&both[0]]), [both[0].as_str()]);
        assert_eq!(left(&host, &["0.0.0.0:80", "[::]:80"]), ["0.0.0.0:80", "[::]:80"]);
    }
}
