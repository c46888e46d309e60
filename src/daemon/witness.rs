//! Probes the witness (tie-breaker) of a two-node cluster: the configured addresses by TCP, or else
//! the default gateway by ping.

use crate::ping::Pinger;
use futures_util::future::select_ok;
use std::io;
use std::net::Ipv4Addr;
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
    let gateway = default_gateway(&routes).ok_or(io::ErrorKind::NetworkUnreachable)?;
    Pinger::open()?.ping(gateway).await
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
