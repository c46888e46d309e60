//! [`LinkSocket`]: asks and tells one link about one address, by ARP or NDP.

use crate::Error;
use jaco_entry_core::{Interface, Mac, Packet, arp, ndp};
use nix::ifaddrs::getifaddrs;
use socket2::{Domain, Protocol, SockFilter, SockRef, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::AsRawFd;
use tokio::net::UdpSocket;

/// Enough for an advertisement with several options.
const READ_MAX: usize = 256;

/// `BPF_LD | BPF_B | BPF_ABS`, `BPF_JMP | BPF_JEQ | BPF_K` and `BPF_RET | BPF_K` of linux/filter.h.
const LOAD_BYTE: u16 = 0x30;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

/// A socket for the packets about one address.
#[derive(Debug)]
pub(crate) struct LinkSocket {
    /// The type only polls it, as it can any socket for datagrams.
    socket: UdpSocket,
    address: IpAddr,
    interface: u32,
}

impl LinkSocket {
    pub(crate) fn open(interface: &Interface, address: IpAddr) -> Result<LinkSocket, Error> {
        let socket = match address {
            IpAddr::V4(_) => open_arp(interface.index).map_err(Error::io("open a socket for ARP")),
            IpAddr::V6(_) => open_ndp(&interface.name).map_err(Error::io("open a socket for NDP")),
        };
        let socket = UdpSocket::from_std(socket?.into()).map_err(Error::io("poll a socket"))?;
        Ok(LinkSocket { socket, address, interface: interface.index })
    }

    /// Waits for the next claim to the address.
    pub(crate) async fn receive(&self) -> Packet {
        let mut buffer = [0; READ_MAX];
        loop {
            // An interface that goes down fails one read.
            let Ok(length) = self.socket.recv(&mut buffer).await else { continue };
            let packet = match self.address {
                IpAddr::V4(address) => arp::parse(&buffer[..length], address),
                IpAddr::V6(address) => ndp::parse(&buffer[..length], address),
            };
            if let Some(packet) = packet {
                return packet;
            }
        }
    }

    /// Asks who has the address. `sender` is that of [`arp::request`].
    pub(crate) fn ask(&self, from: Mac, sender: Option<Ipv4Addr>) -> Result<(), Error> {
        let sent = match self.address {
            IpAddr::V4(address) => self.send_arp(&arp::request(from, sender, address)),
            IpAddr::V6(address) => self.send_ndp(ndp::solicitation(from, address)),
        };
        sent.map(drop).map_err(Error::io("ask the link for the address"))
    }

    pub(crate) fn announce(&self, from: Mac) -> Result<(), Error> {
        let sent = match self.address {
            IpAddr::V4(address) => self.send_arp(&arp::announcement(from, address)),
            IpAddr::V6(address) => self.send_ndp(ndp::announcement(from, address)),
        };
        sent.map(drop).map_err(Error::io("announce the address"))
    }

    fn send_arp(&self, frame: &[u8]) -> io::Result<usize> {
        SockRef::from(&self.socket).send(frame)
    }

    fn send_ndp(&self, (group, message): (Ipv6Addr, Vec<u8>)) -> io::Result<usize> {
        let to = SocketAddrV6::new(group, 0, 0, self.interface);
        SockRef::from(&self.socket).send_to(&message, &to.into())
    }
}

fn open_arp(interface: u32) -> io::Result<Socket> {
    // Only `getifaddrs` yields a link's address without unsafe code. Its protocol is 0, with which
    // the socket keeps its own (packet(7)).
    let mut links = getifaddrs()?.filter_map(|entry| entry.address?.as_link_addr().copied());
    let link = links.find(|link| link.ifindex() == interface as usize);
    let link = link.ok_or(io::ErrorKind::NotFound)?;
    let protocol = Protocol::from(i32::from(arp::PROTOCOL.to_be()));
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(protocol))?;
    nix::sys::socket::bind(socket.as_raw_fd(), &link)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn open_ndp(interface: &str) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6))?;
    // Anybody on the internet can send other ICMPv6 messages.
    socket.attach_filter(&[
        SockFilter::new(LOAD_BYTE, 0, 0, 0),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, ndp::ADVERTISEMENT.into()),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ])?;
    socket.bind_device(Some(interface.as_bytes()))?;
    socket.set_multicast_hops_v6(ndp::HOP_LIMIT)?;
    socket.set_multicast_loop_v6(false)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
