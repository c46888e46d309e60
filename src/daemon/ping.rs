//! ICMP echo over a raw socket.

use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use std::io;
use std::net::Ipv4Addr;
use tokio::net::UdpSocket;

/// An ICMP echo request (RFC 792): type, code, checksum, identifier and sequence number.
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xf7, 0xfd, 0, 1, 0, 1];

/// A socket for one ping. `UdpSocket` serves only as an async wrapper around the raw socket.
pub(crate) struct Pinger(UdpSocket);

impl Pinger {
    pub(crate) fn open() -> io::Result<Pinger> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let raw = socket_with(AddressFamily::INET, SocketType::RAW, flags, Some(ipproto::ICMP))?;
        UdpSocket::from_std(raw.into()).map(Pinger)
    }

    /// Waits for a reply without a time limit.
    pub(crate) async fn ping(self, address: Ipv4Addr) -> io::Result<()> {
        self.0.connect((address, 0)).await?;
        self.0.send(&ECHO_REQUEST).await?;
        // The socket is connected, so whatever it receives comes from that address.
        self.0.recv(&mut [0; 64]).await.map(drop)
    }
}
