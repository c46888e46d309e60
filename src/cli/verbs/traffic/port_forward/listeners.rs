//! The local ports of `jaco port-forward`.

use futures_util::future::select_all;
use jaco_model::{ErrorCode, Fault};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const FREE_PORT_RETRIES: usize = 8;

/// A local port, which is 0 for a free one, and the container's port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    local: u16,
    remote: u16,
}

impl FromStr for Mapping {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Mapping, &'static str> {
        if text.ends_with("/udp") {
            return Err("only TCP can be forwarded");
        }
        let text = text.trim_end_matches("/tcp");
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        let local = if local.is_empty() { Ok(0) } else { local.parse() };
        match (local, remote.parse()) {
            (Ok(local), Ok(remote @ 1..)) => Ok(Mapping { local, remote }),
            _ => Err("expected PORT, LOCAL:PORT or :PORT, with ports up to 65535"),
        }
    }
}

/// The listeners, each with its address and the container's port.
pub(super) struct Listeners(Vec<(TcpListener, SocketAddr, u16)>);

impl Listeners {
    /// Without an address, takes both loopback addresses: `localhost` may mean either, and must not
    /// lead to another program.
    pub(super) async fn bind(
        address: Option<IpAddr>,
        mappings: &[Mapping],
    ) -> Result<Listeners, Fault> {
        let mut listeners = Vec::new();
        for &mapping in mappings {
            let mut bound = bind_mapping(address, mapping).await;
            // The port that is free on 127.0.0.1 may be in use on ::1.
            for _ in 0..FREE_PORT_RETRIES {
                if mapping.local == 0 && bound.is_err() {
                    bound = bind_mapping(address, mapping).await;
                }
            }
            listeners.extend(bound?);
        }
        Ok(Listeners(listeners))
    }

    /// Returns the first address of each mapping, and the container's port.
    pub(super) fn mappings(&self) -> impl Iterator<Item = (SocketAddr, u16)> {
        self.0.chunk_by(|a, b| a.1.port() == b.1.port()).map(|same| (same[0].1, same[0].2))
    }

    /// Returns the next connection, and the container's port. Cancel safe.
    pub(super) async fn accept(&self) -> (TcpStream, u16) {
        loop {
            match select_all(self.0.iter().map(|(listener, ..)| Box::pin(listener.accept()))).await
            {
                (Ok((socket, _)), at, _) => return (socket, self.0[at].2),
                // The client has left, or descriptors are short for the moment.
                (Err(_), ..) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }
}

async fn bind_mapping(
    address: Option<IpAddr>,
    Mapping { local, remote }: Mapping,
) -> Result<Vec<(TcpListener, SocketAddr, u16)>, Fault> {
    let first = SocketAddr::new(address.unwrap_or(Ipv4Addr::LOCALHOST.into()), local);
    let bound =
        TcpListener::bind(first).await.and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (first, listener) = bound.map_err(|error| refusal(first, remote, &error))?;
    let mut listeners = vec![(listener, first, remote)];
    let second = SocketAddr::new(Ipv6Addr::LOCALHOST.into(), first.port());
    if address.is_none() {
        match TcpListener::bind(second).await {
            Ok(listener) => listeners.push((listener, second, remote)),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                return Err(refusal(second, remote, &error));
            }
            // This host has no IPv6.
            Err(_) => {}
        }
    }
    Ok(listeners)
}

fn refusal(address: SocketAddr, remote: u16, error: &io::Error) -> Fault {
    let code = match error.kind() {
        ErrorKind::AddrInUse => ErrorCode::PortConflict,
        ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
        _ => ErrorCode::Usage,
    };
    Fault::new(code, format!("cannot listen on {address}: {error}"))
        .with("hint", format!("name another port as LOCAL:{remote}, or a free one as :{remote}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_has_three_forms() {
        let parse = |text: &str| text.parse().ok().map(|Mapping { local, remote }| (local, remote));
        let expected = [(80, 80), (8080, 80), (0, 80), (80, 80)].map(Some);
        assert_eq!(["80", "8080:80", ":80", "80/tcp"].map(parse), expected);
        for bad in ["", "0", "80:", "70000", "a:80", "1:2:3", "53/udp"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[tokio::test]
    async fn a_port_in_use_is_refused() {
        let free = Listeners::bind(None, &[Mapping { local: 0, remote: 80 }]).await.unwrap();
        let [(taken, 80)] = free.mappings().collect::<Vec<_>>()[..] else { panic!() };
        let again = Listeners::bind(None, &[Mapping { local: taken.port(), remote: 80 }]).await;
        assert_eq!(again.err().unwrap().code, ErrorCode::PortConflict);
    }
}
