//! Probes the witness (tie-breaker) of a two-node cluster: the configured addresses by TCP, or else
//! the default gateway by ping.

use crate::ping::{Pinger, ping_ipv6};
use futures_util::future::select_ok;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::time::Duration;
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_millis(900);

/// Returns true if any witness responds in time.
pub(crate) async fn probe(addresses: &[String]) -> bool {
    let response = async {
        if addresses.is_empty() {
            return ping_gateway().await;
        }
        select_ok(addresses.iter().map(|address| Box::pin(connect(address)))).await.map(drop)
    };
    matches!(tokio::time::timeout(TIMEOUT, response).await, Ok(Ok(())))
}

async fn connect(address: &str) -> io::Result<()> {
    match TcpStream::connect(address).await {
        // A refused connection also proves that the network works.
        Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => Err(error),
        _ => Ok(()),
    }
}

async fn ping_gateway() -> io::Result<()> {
    let routes = tokio::fs::read_to_string("/proc/net/route").await?;
    if let Some(gateway) = default_gateway(&routes) {
        return Pinger::open()?.ping(gateway).await;
    }
    let routes = tokio::fs::read_to_string("/proc/net/ipv6_route").await?;
    let (gateway, interface) = ipv6_gateway(&routes).ok_or(io::ErrorKind::NetworkUnreachable)?;
    // A gateway usually has a link-local address, which needs its interface.
    let link = jaco_netmesh::link(interface).await.ok().flatten();
    let scope = link.ok_or(io::ErrorKind::NetworkUnreachable)?.index;
    ping_ipv6(SocketAddrV6::new(gateway, 0, 0, scope)).await
}

/// Returns the gateway of the first default route in `/proc/net/route`, which has the lowest
/// metric.
fn default_gateway(routes: &str) -> Option<Ipv4Addr> {
    routes.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_, "00000000", gateway, _, _, _, _, "00000000", ..] = columns[..] else { return None };
        let gateway = u32::from_str_radix(gateway, 16).ok().filter(|gateway| *gateway != 0)?;
        Some(Ipv4Addr::from(gateway.to_ne_bytes()))
    })
}

/// Returns the gateway and the interface of the first default route in `/proc/net/ipv6_route`.
fn ipv6_gateway(routes: &str) -> Option<(Ipv6Addr, &str)> {
    routes.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_, "00", _, _, gateway, .., interface] = columns[..] else { return None };
        let gateway = u128::from_str_radix(gateway, 16).ok().filter(|gateway| *gateway != 0)?;
        Some((Ipv6Addr::from(gateway), interface))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_default_route_with_a_gateway_counts() {
        let others = "tun0 00000000 0A01010A 0003 0 0 0 00000080 0 0 0\n\
                      ppp0 00000000 00000000 0001 0 0 0 00000000 0 0 0\n";
        assert_eq!(default_gateway(others), None);
        let routes = format!("{others}eth0 00000000 0A02020A 0003 0 0 100 00000000 0 0 0\n");
        assert_eq!(default_gateway(&routes), Some(Ipv4Addr::new(10, 2, 2, 10)));
    }

    #[test]
    fn an_ipv6_gateway_comes_with_its_interface() {
        let zero = "0".repeat(32);
        let route = |prefix, gateway: &str, interface| {
            format!("{zero} {prefix} {zero} 00 {gateway} 00000400 1 0 00000003 {interface}\n")
        };
        let gateway = "fe800000000000000000000000000001";
        let others = route("40", gateway, "eth1") + &route("00", &zero, "lo");
        assert_eq!(ipv6_gateway(&others), None);
        let routes = others + &route("00", gateway, "eth0");
        assert_eq!(ipv6_gateway(&routes), Some(("fe80::1".parse().unwrap(), "eth0")));
    }

    #[tokio::test]
    async fn one_witness_that_accepts_or_refuses_is_enough() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = ["no port".to_owned(), listener.local_addr().unwrap().to_string()];
        assert!(probe(&addresses).await);
        drop(listener);
        assert!(probe(&addresses).await);
        assert!(!probe(&addresses[..1]).await);
    }
}
