//! ICMP echo over a raw socket.

use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, ipproto, socket_with};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV6};
use tokio::net::UdpSocket;

/// An ICMP echo request (RFC 792): type, code, checksum, identifier and sequence number.
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xf7, 0xfd, 0, 1, 0, 1];

/// The same for ICMPv6 (RFC 4443), whose checksum the kernel computes.
const ECHO_REQUEST_V6: [u8; 8] = [128, 0, 0, 0, 0, 1, 0, 1];

const ECHO_REPLY: u8 = 0;

/// The type of an ICMPv6 echo reply.
const ECHO_REPLY_V6: u8 = 129;

/// A socket for one ping. `UdpSocket` serves only as an async wrapper around the raw socket.
pub(crate) struct Pinger(UdpSocket);

impl Pinger {
    pub(crate) fn open() -> io::Result<Pinger> {
        raw_socket(AddressFamily::INET, ipproto::ICMP).map(Pinger)
    }

    /// Waits for a reply without a time limit.
    pub(crate) async fn ping(self, address: Ipv4Addr) -> io::Result<()> {
        self.0.connect((address, 0)).await?;
        self.0.send(&ECHO_REQUEST).await?;
        // The socket is connected, so whatever it receives comes from that address.
        self.0.recv(&mut [0; 64]).await.map(drop)
    }

    /// Like [`Pinger::ping`], but ignores the errors and the pings that the other host sends. Those
    /// also arrive over a path that works in only one direction.
    pub(crate) async fn await_echo(self, address: Ipv4Addr) -> io::Result<()> {
        self.0.connect((address, 0)).await?;
        self.0.send(&ECHO_REQUEST).await?;
        let mut packet = [0; 64];
        loop {
            self.0.recv(&mut packet).await?;
            if packet[ipv4_header_len(packet[0])] == ECHO_REPLY {
                return Ok(());
            }
        }
    }
}

/// Returns the length of the IPv4 header that begins with this byte, which is at most 60.
pub(crate) fn ipv4_header_len(first_byte: u8) -> usize {
    usize::from(first_byte & 0x0f) * 4
}

/// Pings an IPv6 address, and waits for the reply without a time limit.
pub(crate) async fn ping_ipv6(address: SocketAddrV6) -> io::Result<()> {
    let socket = raw_socket(AddressFamily::INET6, ipproto::ICMPV6)?;
    socket.connect(address).await?;
    socket.send(&ECHO_REQUEST_V6).await?;
    // The socket also receives the messages of neighbour discovery.
    let mut message = [0; 64];
    while message[0] != ECHO_REPLY_V6 {
        socket.recv(&mut message).await?;
    }
    Ok(())
}

fn raw_socket(family: AddressFamily, protocol: Protocol) -> io::Result<UdpSocket> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    UdpSocket::from_std(socket_with(family, SocketType::RAW, flags, Some(protocol))?.into())
}
