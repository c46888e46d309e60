//! [`Resets`]: the packets that end the TCP connections of local clients to a server that is gone.
//!
//! A client accepts a reset only with the exact sequence number that it expects (RFC 5961, 3.2),
//! and conntrack does not export that number. But a client answers any SYN on an open connection
//! with a *challenge ACK* (RFC 5961, 4.2), which has it. So each client gets a SYN in the server's
//! name, and then a reset with the number from its answer.
//!
//! Tested by `tests/firewall/resets.rs`, and against the kernel by the driver's tests.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

/// The flags of RFC 9293, 3.1.
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

const TCP: u8 = 6;

/// The length of an IPv4 or TCP header without options.
const HEADER_LEN: u8 = 20;

const TIME_TO_LIVE: u8 = 64;

/// A connection as its client sees it, which is before any NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TcpConnection {
    pub client: SocketAddrV4,
    pub server: SocketAddrV4,
}

/// An IPv4 packet for a raw socket. The kernel fills in the checksum of the IP header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    pub to: Ipv4Addr,
    pub bytes: Vec<u8>,
}

/// The connections whose clients have not answered yet.
#[derive(Debug)]
pub struct Resets {
    open: BTreeSet<TcpConnection>,
}

impl Resets {
    pub const fn new(open: BTreeSet<TcpConnection>) -> Resets {
        Resets { open }
    }

    pub fn remaining(&self) -> usize {
        self.open.len()
    }

    /// Returns the addresses to which the answers go.
    pub fn servers(&self) -> BTreeSet<Ipv4Addr> {
        self.open.iter().map(|connection| *connection.server.ip()).collect()
    }

    /// Returns a packet for each remaining client that makes it answer. With ACK beside SYN it opens
    /// no connection, neither at the client nor in conntrack.
    pub fn probes(&self) -> Vec<Packet> {
        self.open.iter().map(|connection| segment(*connection, SYN | ACK, 0)).collect()
    }

    /// Returns the reset for a captured IPv4 packet, if that comes from a remaining client.
    pub fn answer(&mut self, captured: &[u8]) -> Option<Packet> {
        let (connection, flags, expected) = parse(captured)?;
        let is_closed = flags & RST != 0;
        if !is_closed && flags & ACK == 0 {
            return None;
        }
        if !self.open.remove(&connection) || is_closed {
            return None;
        }
        Some(segment(connection, RST, expected))
    }
}

/// Returns the connection, flags and acknowledgment number of a client's segment.
fn parse(packet: &[u8]) -> Option<(TcpConnection, u8, u32)> {
    let ip: &[u8; 20] = packet.first_chunk()?;
    let is_later_fragment = u16::from_be_bytes([ip[6], ip[7]]) & 0x1fff != 0;
    if ip[0] >> 4 != 4 || ip[9] != TCP || is_later_fragment {
        return None;
    }
    let tcp: &[u8; 20] = packet.get(usize::from(ip[0] & 0x0f) * 4..)?.first_chunk()?;
    let end = |address: usize, port: usize| {
        let octets = [ip[address], ip[address + 1], ip[address + 2], ip[address + 3]];
        SocketAddrV4::new(octets.into(), u16::from_be_bytes([tcp[port], tcp[port + 1]]))
    };
    let connection = TcpConnection { client: end(12, 0), server: end(16, 2) };
    Some((connection, tcp[13], u32::from_be_bytes([tcp[8], tcp[9], tcp[10], tcp[11]])))
}

/// Builds an empty segment from the server to the client.
fn segment(connection: TcpConnection, flags: u8, sequence: u32) -> Packet {
    let TcpConnection { client, server } = connection;
    let addresses = [server.ip().octets(), client.ip().octets()].concat();
    let mut tcp = [server.port().to_be_bytes(), client.port().to_be_bytes()].concat();
    tcp.extend(sequence.to_be_bytes());
    // The acknowledgment number, the length in words, the flags, and the window.
    tcp.extend([0, 0, 0, 0, (HEADER_LEN / 4) << 4, flags, 0, 0]);
    let pseudo_header = [addresses.as_slice(), &[0, TCP, 0, HEADER_LEN]].concat();
    let sum = checksum(&[pseudo_header.as_slice(), tcp.as_slice()].concat());
    tcp.extend(sum.to_be_bytes());
    // The urgent pointer.
    tcp.extend([0, 0]);
    let ip = [0x45, 0, 0, 2 * HEADER_LEN, 0, 0, 0, 0, TIME_TO_LIVE, TCP, 0, 0];
    Packet { to: *client.ip(), bytes: [ip.to_vec(), addresses, tcp].concat() }
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
    !words.fold(0_u16, |sum, word| {
        let (sum, has_carry) = sum.overflowing_add(word);
        sum + u16::from(has_carry)
    })
}
