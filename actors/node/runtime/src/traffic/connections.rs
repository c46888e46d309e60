//! Connections and open ports of a container, from the kernel's table of its network namespace.

use crate::engine::Engine;
use crate::error::fault;
use jaco_runtime_core::{Connections, EngineFault};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The address of Docker's resolver, which listens in the namespace of each container.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// `TCP_LISTEN`, and `TCP_ESTABLISHED` and `TCP_SYN_RECV`, of linux/net/tcp_states.h.
const LISTEN: &[&str] = &["0A"];
const OPEN: &[&str] = &["01", "03"];
/// Prefix of an IPv4-mapped IPv6 address (RFC 4291, 2.5.5.2) in the table's notation, on
/// little-endian and on big-endian machines.
const MAPPED: [&str; 2] = ["0000000000000000FFFF0000", "00000000000000000000FFFF"];

impl Engine {
    /// Counts open TCP connections from matching addresses to `ports`, or to all listening ports if
    /// `ports` is empty.
    pub(crate) async fn connections(
        &self,
        container: &str,
        ports: &BTreeSet<u16>,
        from: impl Fn(Ipv4Addr) -> bool,
    ) -> Result<Connections, EngineFault> {
        // The counter comes last, so that it includes a connection that the tables have missed.
        let table = self.network_tables(container, &["tcp", "tcp6", "snmp"]).await?;
        let ports = if ports.is_empty() { &listening(&table) } else { ports };
        let accepted = passive_opens(&table).unwrap_or_default();
        Ok(Connections { open: open(&table, ports, from), accepted })
    }

    /// The TCP ports that a container listens on, without those on loopback.
    pub(crate) async fn open_ports(&self, container: &str) -> Result<BTreeSet<u16>, EngineFault> {
        Ok(listening(&self.network_tables(container, &["tcp", "tcp6"]).await?))
    }

    /// The addresses on which the programs of a container listen for TCP.
    pub(crate) async fn listeners(
        &self,
        container: &str,
    ) -> Result<BTreeSet<SocketAddr>, EngineFault> {
        Ok(listeners(&self.network_tables(container, &["tcp", "tcp6"]).await?))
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
        let table = self.network_tables(container, &["tcp", "tcp6"]).await?;
        if !sockets(&table, LISTEN).any(|(_, listed, _)| listed == port) {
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

    /// Concatenates files of proc_pid_net(5).
    async fn network_tables(&self, container: &str, names: &[&str]) -> Result<String, EngineFault> {
        const OP: &str = "read sockets";
        let found = self.inspect_container(container).await;
        let found = found.map_err(|error| fault(OP, &error))?;
        let pid = found.state.and_then(|state| state.pid).unwrap_or_default();
        let mut lines = String::new();
        for &table in names {
            let path = format!("/proc/{pid}/net/{table}");
            match tokio::fs::read_to_string(&path).await {
                Ok(text) => lines += &text,
                // A kernel without IPv6 has no second table.
                Err(error) if table == "tcp6" && error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => {
                    let reason = format!("{path}: {error}");
                    return Err(EngineFault { op: OP, reason, retry: true });
                }
            }
        }
        Ok(lines)
    }
}

/// The sockets of a table in these states: local address, local port and peer address.
fn sockets<'a>(
    table: &'a str,
    states: &'a [&str],
) -> impl Iterator<Item = (&'a str, u16, &'a str)> {
    table.lines().filter_map(move |line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let (local, port) = fields.next()?.rsplit_once(':')?;
        let (peer, _) = fields.next()?.rsplit_once(':')?;
        if !states.contains(&fields.next()?) {
            return None;
        }
        Some((local, u16::from_str_radix(port, 16).ok()?, peer))
    })
}

fn open(table: &str, ports: &BTreeSet<u16>, from: impl Fn(Ipv4Addr) -> bool) -> u32 {
    let counted = sockets(table, OPEN)
        .filter(|(_, port, peer)| ports.contains(port) && address(peer).is_some_and(&from));
    u32::try_from(counted.count()).unwrap_or(u32::MAX)
}

/// Reads `tcpPassiveOpens` (RFC 4022) from a line of names and a line of values.
fn passive_opens(table: &str) -> Option<u64> {
    let mut lines =
        table.lines().filter(|line| line.starts_with("Tcp:")).map(|line| line.split(' '));
    let mut counters = lines.next()?.zip(lines.next()?);
    counters.find(|(name, _)| *name == "PassiveOpens")?.1.parse().ok()
}

/// The listening ports that are reachable over IPv4. Of IPv6 sockets, only those on `::` qualify.
fn listening(table: &str) -> BTreeSet<u16> {
    let is_reachable = |local: &str| match address(local) {
        Some(address) => !address.is_loopback(),
        None => local.bytes().all(|digit| digit == b'0'),
    };
    sockets(table, LISTEN)
        .filter(|(local, _, _)| is_reachable(local))
        .map(|(_, port, _)| port)
        .collect()
}

fn listeners(table: &str) -> BTreeSet<SocketAddr> {
    sockets(table, LISTEN)
        .filter_map(|(local, port, _)| Some(SocketAddr::new(any_address(local)?, port)))
        .filter(|listener| listener.ip() != RESOLVER)
        .collect()
}

/// Parses an address of either family. One of IPv6 is printed like four of IPv4.
fn any_address(text: &str) -> Option<IpAddr> {
    if let Some(address) = address(text) {
        return Some(address.into());
    }
    let mut octets = [0_u8; 16];
    for (index, word) in octets.chunks_mut(4).enumerate() {
        word.copy_from_slice(&address(text.get(index * 8..(index + 1) * 8)?)?.octets());
    }
    Some(octets.into())
}

/// Parses an IPv4 address that the kernel printed as a hex number in native byte order.
fn address(text: &str) -> Option<Ipv4Addr> {
    let word = MAPPED.iter().find_map(|mapped| text.strip_prefix(mapped)).unwrap_or(text);
    if word.len() != 8 {
        return None;
    }
    let number = u32::from_str_radix(word, 16).ok()?;
    Some(Ipv4Addr::from(number.to_ne_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when
   0: 00000000:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 1
   1: 0220500A:1F90 0120500A:C350 01 00000000:00000000 00:00000000 00000000 0 0 2
   2: 0220500A:1F90 0120500A:C351 06 00000000:00000000 00:00000000 00000000 0 0 3
   3: 0220500A:1F91 0120500A:C352 01 00000000:00000000 00:00000000 00000000 0 0 4
   4: 0220500A:1F90 0320500A:C353 01 00000000:00000000 00:00000000 00000000 0 0 5
";
    const TABLE6: &str =
        "  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A 0
   1: 0000000000000000FFFF00000220500A:1F90 0000000000000000FFFF00000120500A:C350 01 0
   2: 000080FE00000000FF9B3C02D4E1B5FE:1F90 000080FE00000000FF9B3C02D4E1B5FE:C350 01 0
";

    #[test]
    #[cfg(target_endian = "little")]
    fn the_engines_resolver_and_other_ports_on_loopback_do_not_count() {
        assert_eq!((listening(TABLE), listening(TABLE6)), ([8080].into(), [8080].into()));
        let local = "0: 0B00007F:9C41 0:0 0A\n1: 00000000000000000000000001000000:0050 0:0 0A\n";
        assert_eq!(listening(local), BTreeSet::new());
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn established_connections_from_the_ingress_are_counted() {
        let gateway = BTreeSet::from([Ipv4Addr::new(10, 80, 32, 1)]);
        let ports = BTreeSet::from([8080]);
        assert_eq!(open(TABLE, &ports, |peer| gateway.contains(&peer)), 1);
        assert_eq!(open(TABLE6, &ports, |peer| gateway.contains(&peer)), 1);
        let both = BTreeSet::from([Ipv4Addr::new(10, 80, 32, 1), Ipv4Addr::new(10, 80, 32, 3)]);
        assert_eq!(open(TABLE, &BTreeSet::from([8080, 8081]), |peer| both.contains(&peer)), 3);
        assert_eq!(open(TABLE, &ports, |_| false), 0);
        assert_eq!(open("nonsense\n\n: : 01", &ports, |peer| gateway.contains(&peer)), 0);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn listeners_of_both_families_are_named_without_the_engines_resolver() {
        let local = "0: 0B00007F:9C41 0:0 0A\n1: 0100007F:0050 0:0 0A\n\
                     2: 00000000000000000000000001000000:0050 0:0 0A\n";
        let found = listeners(&[TABLE, TABLE6, local].concat());
        let found = Vec::from_iter(found.iter().map(SocketAddr::to_string));
        assert_eq!(found, ["0.0.0.0:8080", "127.0.0.1:80", "[::]:8080", "[::1]:80"]);
    }

    #[test]
    fn a_connection_in_its_handshake_is_open() {
        let table = "0: 0220500A:1F90 0120500A:C350 03\n";
        assert_eq!(open(table, &[8080].into(), |_| true), 1);
    }

    #[test]
    fn the_counter_of_accepted_connections_is_found_after_the_sockets() {
        let snmp = "Ip: Forwarding DefaultTTL\nIp: 1 64\n\
                    Tcp: RtoAlgorithm MaxConn ActiveOpens PassiveOpens AttemptFails\n\
                    Tcp: 1 -1 7 475 0\n";
        let table = [TABLE, TABLE6, snmp].concat();
        assert_eq!((passive_opens(&table), passive_opens(TABLE)), (Some(475), None));
        assert_eq!(listening(&table), [8080].into());
    }
}
