//! Dials another node, to tell a dead daemon or host from a cut in the network.
//!
//! A filter that rejects a connection causes the same errors as those two. Only its ICMP message
//! differs, so a raw socket collects these messages during the attempt.

use crate::ping::ipv4_header_len;
use jaco_entry_core::HostNetwork;
use jaco_ingress_core::Dialed;
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Longer than the 3 s after which the kernel gives up on a neighbour.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Enough of an ICMP packet for its own headers and the quoted addresses.
type Packet = [u8; 96];

/// Bounds the reading during a flood of ICMP.
const PACKETS_MAX: usize = 1_000;

/// The ICMP type "destination unreachable", and its code for a missing neighbour (RFC 792).
const UNREACHABLE: u8 = 3;
const NO_HOST: u8 = 1;

/// The same for ICMPv6 (RFC 4443).
const UNREACHABLE_V6: u8 = 1;
const NO_HOST_V6: u8 = 3;

const TCP: u8 = 6;

/// Connects to the `host:port` of a node.
pub(crate) async fn dial(host: &HostNetwork, address: &str) -> Dialed {
    timeout(DIAL_TIMEOUT, connect(host, address)).await.unwrap_or(Dialed::Silent)
}

async fn connect(host: &HostNetwork, address: &str) -> Dialed {
    let Ok(mut resolved) = lookup_host(address).await else { return Dialed::Silent };
    let Some(peer) = resolved.next() else { return Dialed::Silent };
    let icmp = listen_for_icmp(peer.ip());
    let Err(error) = TcpStream::connect(peer).await else { return Dialed::Answers };
    if icmp.is_ok_and(|socket| has_rejection(&socket, peer.ip())) {
        return Dialed::Silent;
    }
    result_of(error.kind(), host, peer.ip())
}

fn listen_for_icmp(peer: IpAddr) -> io::Result<UdpSocket> {
    let (family, protocol) = match peer {
        IpAddr::V4(_) => (AddressFamily::INET, ipproto::ICMP),
        IpAddr::V6(_) => (AddressFamily::INET6, ipproto::ICMPV6),
    };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    Ok(socket_with(family, SocketType::RAW, flags, Some(protocol))?.into())
}

/// The kernel passes a message to raw sockets before it fails the connection.
fn has_rejection(socket: &UdpSocket, peer: IpAddr) -> bool {
    let receive = || {
        let mut packet = [0; size_of::<Packet>()];
        socket.recv(&mut packet).ok()?;
        Some(packet)
    };
    std::iter::from_fn(receive).take(PACKETS_MAX).any(|packet| is_rejection(&packet, peer))
}

/// Returns true if the packet rejects TCP to `peer`. Only that of IPv4 includes its IP header.
fn is_rejection(packet: &Packet, peer: IpAddr) -> bool {
    match peer {
        IpAddr::V4(peer) => {
            let (icmp, quoted) = packet[ipv4_header_len(packet[0])..].split_at(8);
            let is_about_peer = quoted[9] == TCP && quoted[16..20] == peer.octets();
            icmp[0] == UNREACHABLE && icmp[1] != NO_HOST && is_about_peer
        }
        IpAddr::V6(peer) => {
            let (icmp, quoted) = packet.split_at(8);
            let is_about_peer = quoted[6] == TCP && quoted[24..40] == peer.octets();
            icmp[0] == UNREACHABLE_V6 && icmp[1] != NO_HOST_V6 && is_about_peer
        }
    }
}

fn result_of(error: ErrorKind, host: &HostNetwork, peer: IpAddr) -> Dialed {
    let is_neighbour = host.interfaces.iter().any(|interface| {
        interface.has_carrier
            && interface.mac.is_some()
            && interface.addresses.iter().any(|own| own.contains(&peer))
    });
    match error {
        ErrorKind::ConnectionRefused => Dialed::Answers,
        ErrorKind::HostUnreachable if is_neighbour => Dialed::Absent,
        _ => Dialed::Silent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_entry_core::{Interface, Mac};

    #[test]
    fn a_peer_is_absent_only_from_a_link_with_carrier() {
        for (error, has_carrier, peer, result) in [
            (ErrorKind::ConnectionRefused, true, "192.0.2.2", Dialed::Answers),
            (ErrorKind::HostUnreachable, true, "192.0.2.2", Dialed::Absent),
            (ErrorKind::HostUnreachable, false, "192.0.2.2", Dialed::Silent),
            (ErrorKind::HostUnreachable, true, "198.51.100.2", Dialed::Silent),
            (ErrorKind::NetworkUnreachable, true, "192.0.2.2", Dialed::Silent),
        ] {
            let addresses = vec!["192.0.2.1/24".parse().unwrap()];
            let link = Interface {
                has_carrier,
                addresses,
                mac: Some(Mac::default()),
                ..Interface::default()
            };
            let host = HostNetwork { interfaces: vec![link], ..HostNetwork::default() };
            assert_eq!(result_of(error, &host, peer.parse().unwrap()), result, "{error} {peer}");
        }
    }

    #[test]
    fn only_a_filter_rejects_a_connection() {
        for (case, code, protocol, target, is_rejected) in [
            ("port unreachable", 3, 6, 2, true),
            ("prohibited", 13, 6, 2, true),
            ("a host that is off", 1, 6, 2, false),
            ("the closed UDP port of a dead daemon", 3, 17, 2, false),
            ("another host", 3, 6, 9, false),
        ] {
            let mut packet = [0; size_of::<Packet>()];
            packet[0] = 0x45;
            packet[20..22].copy_from_slice(&[3, code]);
            packet[37] = protocol;
            packet[44..48].copy_from_slice(&[192, 0, 2, target]);
            assert_eq!(is_rejection(&packet, "192.0.2.2".parse().unwrap()), is_rejected, "{case}");
        }
    }
}
