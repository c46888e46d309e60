//! Connections and open ports of a container, from the kernel's table of its network namespace.

use crate::engine::Engine;
use crate::error::fault;
use jaco_runtime_core::{Connections, EngineFault};
use procfs::FromBufReadSI;
use procfs::net::{TcpNetEntries, TcpState};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpStream;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const READ_SOCKETS: &str = "read sockets";

/// The address of Docker's resolver, which listens in the namespace of each container.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// A TCP socket of either family.
#[derive(Debug)]
struct Socket {
    local: SocketAddr,
    peer: IpAddr,
    state: TcpState,
}

impl Engine {
    /// Counts open TCP connections from matching addresses to `ports`, or to all listening ports if
    /// `ports` is empty.
    pub(crate) async fn connections(
        &self,
        container: &str,
        ports: &BTreeSet<u16>,
        from: impl Fn(Ipv4Addr) -> bool,
    ) -> Result<Connections, EngineFault> {
        let directory = self.network_directory(container).await?;
        let table = read_sockets(&directory).await?;
        // The counter comes last, so that it includes a connection that the tables have missed.
        let snmp = directory.join("snmp");
        let counters = tokio::fs::read_to_string(&snmp).await;
        let counters = counters.map_err(|error| unreadable(&snmp, &error))?;
        let ports = if ports.is_empty() { &listening(&table) } else { ports };
        let accepted = passive_opens(&counters).unwrap_or_default();
        Ok(Connections { open: open(&table, ports, from), accepted })
    }

    /// The TCP ports that a container listens on, without those on loopback.
    pub(crate) async fn open_ports(&self, container: &str) -> Result<BTreeSet<u16>, EngineFault> {
        Ok(listening(&self.sockets(container).await?))
    }

    /// The addresses on which the programs of a container listen for TCP.
    pub(crate) async fn listeners(
        &self,
        container: &str,
    ) -> Result<BTreeSet<SocketAddr>, EngineFault> {
        Ok(listeners(&self.sockets(container).await?))
    }

    /// Connects from the host to a TCP port of a container.
    pub async fn connect_to_port(
        &self,
        container: &str,
        port: u16,
    ) -> Result<TcpStream, EngineFault> {
        let failed = |reason| EngineFault { op: "connect", reason, retry: true };
        let mut refusal = "it has no network".to_owned();
        // The addresses are read for each connection: another container may have them by now.
        for address in self.addresses(container).await? {
            match tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect((address, port))).await {
                Ok(Ok(socket)) => return Ok(socket),
                Ok(Err(error)) => refusal = format!("cannot connect to port {port}: {error}"),
                Err(_) => refusal = format!("port {port} does not answer"),
            }
        }
        let table = self.sockets(container).await?;
        if !listen_addresses(&table).any(|address| address.port() == port) {
            return Err(failed(format!("nothing listens on port {port}")));
        }
        if listening(&table).contains(&port) {
            return Err(failed(refusal));
        }
        Err(failed(format!(
            "port {port} listens only on the container's loopback; have it listen on 0.0.0.0"
        )))
    }

    /// The addresses under which the host reaches a running container.
    async fn addresses(&self, container: &str) -> Result<Vec<Ipv4Addr>, EngineFault> {
        let found = self.inspect_container(container).await;
        let found = found.map_err(|error| fault("inspect", &error))?;
        if found.state.and_then(|state| state.running) != Some(true) {
            return Err(EngineFault {
                op: "connect",
                reason: "it has stopped".into(),
                retry: true,
            });
        }
        let mode = found.host_config.and_then(|host| host.network_mode).unwrap_or_default();
        if let Some(owner) = mode.strip_prefix("container:") {
            return Box::pin(self.addresses(owner)).await;
        }
        let networks =
            found.network_settings.and_then(|settings| settings.networks).unwrap_or_default();
        let mut own: Vec<Ipv4Addr> = networks
            .into_values()
            .filter_map(|endpoint| endpoint.ip_address?.parse().ok())
            .collect();
        if mode == "host" {
            own.push(Ipv4Addr::LOCALHOST);
        }
        Ok(own)
    }

    async fn sockets(&self, container: &str) -> Result<Vec<Socket>, EngineFault> {
        read_sockets(&self.network_directory(container).await?).await
    }

    /// Returns the directory of proc_pid_net(5) that shows the namespace of a container.
    async fn network_directory(&self, container: &str) -> Result<PathBuf, EngineFault> {
        let found = self.inspect_container(container).await;
        let found = found.map_err(|error| fault(READ_SOCKETS, &error))?;
        let pid = found.state.and_then(|state| state.pid).unwrap_or_default();
        Ok(format!("/proc/{pid}/net").into())
    }
}

async fn read_sockets(directory: &Path) -> Result<Vec<Socket>, EngineFault> {
    let mut sockets = Vec::new();
    for name in ["tcp", "tcp6"] {
        let path = directory.join(name);
        let table = match tokio::fs::read(&path).await {
            // A kernel without IPv6 has no second table.
            Err(error) if name == "tcp6" && error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(|error| unreadable(&path, &error))?,
        };
        let entries = TcpNetEntries::from_buf_read(&table[..], procfs::current_system_info());
        for entry in entries.map_err(|error| unreadable(&path, &error))?.0 {
            // A socket of IPv6 has IPv4 connections under mapped addresses (RFC 4291, 2.5.5.2).
            let local = (entry.local_address.ip().to_canonical(), entry.local_address.port());
            let peer = entry.remote_address.ip().to_canonical();
            sockets.push(Socket { local: local.into(), peer, state: entry.state });
        }
    }
    Ok(sockets)
}

fn unreadable(path: &Path, error: &impl Display) -> EngineFault {
    EngineFault { op: READ_SOCKETS, reason: format!("{}: {error}", path.display()), retry: true }
}

fn open(table: &[Socket], ports: &BTreeSet<u16>, from: impl Fn(Ipv4Addr) -> bool) -> u32 {
    let counted = table.iter().filter(|socket| {
        matches!(socket.state, TcpState::Established | TcpState::SynRecv)
            && ports.contains(&socket.local.port())
            && matches!(socket.peer, IpAddr::V4(peer) if from(peer))
    });
    u32::try_from(counted.count()).unwrap_or(u32::MAX)
}

/// Reads `tcpPassiveOpens` (RFC 4022) from a line of names and a line of values.
fn passive_opens(table: &str) -> Option<u64> {
    let mut lines =
        table.lines().filter(|line| line.starts_with("Tcp:")).map(|line| line.split(' '));
    let mut counters = lines.next()?.zip(lines.next()?);
    counters.find(|(name, _)| *name == "PassiveOpens")?.1.parse().ok()
}

fn listen_addresses(table: &[Socket]) -> impl Iterator<Item = SocketAddr> {
    table.iter().filter(|socket| socket.state == TcpState::Listen).map(|socket| socket.local)
}

/// The listening ports that are reachable over IPv4. Of IPv6 sockets, only those on `::` qualify.
fn listening(table: &[Socket]) -> BTreeSet<u16> {
    let is_reachable = |local: &SocketAddr| match local.ip() {
        IpAddr::V4(address) => !address.is_loopback(),
        IpAddr::V6(address) => address.is_unspecified(),
    };
    listen_addresses(table).filter(is_reachable).map(|local| local.port()).collect()
}

fn listeners(table: &[Socket]) -> BTreeSet<SocketAddr> {
    listen_addresses(table).filter(|listener| listener.ip() != RESOLVER).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn socket(local: &str, peer: &str, state: TcpState) -> Socket {
        Socket { local: local.parse().unwrap(), peer: peer.parse().unwrap(), state }
    }

    #[test]
    fn only_listeners_beyond_loopback_open_a_port() {
        let table = ["0.0.0.0:8080", "[::]:8081", "127.0.0.1:80", "[::1]:80", "127.0.0.11:40001"]
            .map(|local| socket(local, "0.0.0.0", TcpState::Listen));
        assert_eq!(listening(&table), [8080, 8081].into());
        let named = Vec::from_iter(listeners(&table).iter().map(SocketAddr::to_string));
        assert_eq!(named, ["0.0.0.0:8080", "127.0.0.1:80", "[::]:8081", "[::1]:80"]);
    }

    #[test]
    fn a_connection_is_open_from_its_handshake_until_it_closes() {
        let table = [
            socket("10.80.32.2:8080", "10.80.32.1", TcpState::SynRecv),
            socket("10.80.32.2:8080", "10.80.32.1", TcpState::Established),
            socket("10.80.32.2:8080", "10.80.32.1", TcpState::TimeWait),
            socket("10.80.32.2:8081", "10.80.32.1", TcpState::Established),
            socket("10.80.32.2:8080", "10.80.32.3", TcpState::Established),
            socket("[fe80::1]:8080", "fe80::2", TcpState::Established),
        ];
        let gateway = Ipv4Addr::new(10, 80, 32, 1);
        assert_eq!(open(&table, &[8080].into(), |peer| peer == gateway), 2);
        assert_eq!(open(&table, &[8080, 8081].into(), |_| true), 4);
    }

    #[tokio::test]
    async fn an_ipv4_connection_counts_in_the_table_of_either_family() {
        let mapped = Ipv4Addr::LOCALHOST.to_ipv6_mapped();
        let addresses = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(mapped)];
        // The second cannot be bound on a kernel without IPv6.
        for listener in addresses.into_iter().flat_map(|address| TcpListener::bind((address, 0))) {
            let port = listener.local_addr().unwrap().port();
            let _client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
            let table = read_sockets(Path::new("/proc/self/net")).await.unwrap();
            assert_eq!(open(&table, &[port].into(), |peer| peer.is_loopback()), 1);
        }
    }

    #[test]
    fn the_counter_of_accepted_connections_is_found_by_its_name() {
        let snmp = "Ip: Forwarding DefaultTTL\nIp: 1 64\n\
                    Tcp: RtoAlgorithm MaxConn ActiveOpens PassiveOpens AttemptFails\n\
                    Tcp: 1 -1 7 475 0\n";
        assert_eq!((passive_opens(snmp), passive_opens("")), (Some(475), None));
    }
}
