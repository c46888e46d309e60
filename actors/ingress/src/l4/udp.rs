//! UDP sessions of one listener.

use super::copy::wait_idle;
use super::counters::add;
use super::listener::Listener;
use super::proxy_protocol::encode_header;
use super::sessions::{Session, SessionKey, Sessions};
use jaco_ingress_core::idle_timeout;
use jaco_model::spec::{Protocol, ProxyVersion};
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{Domain, SockRef, Socket, Type};
use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;

const PACKET_MAX: usize = 65_536;
const SESSIONS_MAX: u32 = 65_536;
const PER_SOURCE_MAX: u32 = 1_024;
/// Datagrams after which the task yields.
const YIELD_AFTER: usize = 32;
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Opens a socket that reports the destination address of each datagram (`IP_PKTINFO`).
///
/// # Errors
/// Fails if the address is not local or is in use.
pub(super) fn open(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        // IPv4 has a socket of its own.
        socket.set_only_v6(true)?;
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    } else {
        setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
    }
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

struct Port {
    listener: Rc<Listener>,
    socket: UdpSocket,
    sessions: RefCell<Sessions>,
}

/// Forwards until it is aborted; its sessions end with it.
pub(super) async fn serve(listener: Rc<Listener>, socket: UdpSocket) {
    let port = Rc::new(Port { listener, socket, sessions: RefCell::default() });
    let mut packet = vec![0; PACKET_MAX];
    loop {
        if port.socket.readable().await.is_err() {
            tokio::time::sleep(ERROR_DELAY).await;
        }
        for _ in 0..YIELD_AFTER {
            match port.receive(&mut packet) {
                Ok((length, Some(addrs))) => port.forward(addrs, &packet[..length]),
                Ok((_, None)) => {}
                Err(_) => break,
            }
        }
        tokio::task::yield_now().await;
    }
}

impl Port {
    fn receive(&self, packet: &mut [u8]) -> io::Result<(usize, Option<SessionKey>)> {
        self.socket.try_io(Interest::READABLE, || {
            // `in6_pktinfo` is larger than `in_pktinfo`, so either fits.
            let mut control = nix::cmsg_space!(in6_pktinfo);
            let mut slices = [IoSliceMut::new(packet)];
            let (fd, flags) = (self.socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
            let message = recvmsg::<SockaddrStorage>(fd, &mut slices, Some(&mut control), flags)?;
            let local = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    Some(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()).into())
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => {
                    Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into())
                }
                _ => None,
            });
            let client = message.address.as_ref().and_then(address_of).filter(|at| at.port() != 0);
            Ok((message.bytes, client.zip(local)))
        })
    }

    fn forward(self: &Rc<Self>, addrs: SessionKey, packet: &[u8]) {
        let counters = &self.listener.counters;
        let mut sessions = self.sessions.borrow_mut();
        let sent = if let Some(session) = sessions.resume(addrs) {
            session.activity.set(session.activity.get() + 1);
            SockRef::from(&*session.socket).send(packet)
        } else {
            match self.open_session(&mut sessions, addrs) {
                // Send directly, because the event loop has not yet seen the new socket as
                // writable.
                Some((session, header)) => {
                    SockRef::from(&*session).send(&[&header, packet].concat())
                }
                None => return,
            }
        };
        if sent.is_ok() {
            add(&counters.received, packet.len());
        }
    }

    /// Opens a session. Returns its upstream socket and the PROXY header, if any, for the first
    /// datagram.
    fn open_session(
        self: &Rc<Self>,
        sessions: &mut Sessions,
        addrs: SessionKey,
    ) -> Option<(Rc<UdpSocket>, Vec<u8>)> {
        let (client, local) = addrs;
        let counters = &self.listener.counters;
        let Some((target, service)) = self.listener.target() else {
            add(&counters.no_upstream, 1);
            return None;
        };
        let options = &target.options;
        let max = options.max_connections.unwrap_or(SESSIONS_MAX).min(SESSIONS_MAX);
        let source = client.ip();
        let has_room = (sessions.count_of(source) < PER_SOURCE_MAX
            || sessions.evict_oldest(Some(source)))
            && (!self.listener.is_full(Some(max)) || sessions.evict_oldest(None));
        if !has_room {
            add(&counters.refused, 1);
            return None;
        }
        let Some(endpoint) = self.listener.choose(&target, &service, source, &[]) else {
            add(&counters.no_upstream, 1);
            return None;
        };
        let Ok(socket) = connected(SocketAddrV4::new(endpoint.address, target.port)) else {
            add(&counters.no_upstream, 1);
            return None;
        };
        // The option stays set, because connection tracking expires a session sooner than we do.
        super::sys::set_client_option(&socket, &target.client_option(source, &endpoint));
        let (socket, activity) = (Rc::new(socket), Rc::new(Cell::new(0)));
        let permit = self.listener.acquire(&endpoint.instance);
        let idle = idle_timeout(Protocol::Udp, options);
        let replies =
            relay_replies(Rc::downgrade(self), addrs, socket.clone(), activity.clone(), idle);
        let replies = tokio::task::spawn_local(replies);
        let session = Session { socket: socket.clone(), permit, activity, replies };
        sessions.insert(addrs, session);
        add(&counters.connections, 1);
        let local = SocketAddr::new(local, self.listener.key.address.port());
        let header = options
            .proxy_protocol
            .map(|_| encode_header(ProxyVersion::V2, Protocol::Udp, client, local));
        Some((socket, header.unwrap_or_default()))
    }

    /// Sends a reply from the address that the client sent to. It is dropped if the socket buffer
    /// is full.
    fn reply(&self, (client, local): SessionKey, packet: &[u8]) {
        let (v4, v6);
        let control = match local {
            IpAddr::V4(local) => {
                let address = in_addr { s_addr: u32::from_ne_bytes(local.octets()) };
                let nowhere = in_addr { s_addr: 0 };
                v4 = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: address, ipi_addr: nowhere };
                ControlMessage::Ipv4PacketInfo(&v4)
            }
            IpAddr::V6(local) => {
                let address = in6_addr { s6_addr: local.octets() };
                // The scope id of a link-local client already selects the interface.
                v6 = in6_pktinfo { ipi6_addr: address, ipi6_ifindex: 0 };
                ControlMessage::Ipv6PacketInfo(&v6)
            }
        };
        let (fd, flags) = (self.socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
        let to = SockaddrStorage::from(client);
        if sendmsg(fd, &[IoSlice::new(packet)], &[control], flags, Some(&to)).is_ok() {
            add(&self.listener.counters.sent, packet.len());
        }
    }
}

fn address_of(from: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = from.as_sockaddr_in().map(|at| SocketAddrV4::from(*at).into());
    v4.or_else(|| from.as_sockaddr_in6().map(|at| SocketAddrV6::from(*at).into()))
}

fn connected(to: SocketAddrV4) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    // A connected socket drops datagrams from other senders.
    socket.connect(to)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

async fn relay_replies(
    port: std::rc::Weak<Port>,
    addrs: SessionKey,
    socket: Rc<UdpSocket>,
    activity: Rc<Cell<u64>>,
    idle: Option<Duration>,
) {
    let forward = async {
        let mut packet = Vec::with_capacity(2_048);
        loop {
            packet.clear();
            packet.reserve(PACKET_MAX);
            // Errors are ICMP reports about earlier datagrams.
            let Ok(_) = socket.recv_buf(&mut packet).await else { continue };
            packet.shrink_to(2_048);
            activity.set(activity.get() + 1);
            let Some(port) = port.upgrade() else { return };
            port.reply(addrs, &packet);
        }
    };
    tokio::select! {
        () = forward => {}
        () = wait_idle(&activity, idle) => {}
    }
    if let Some(port) = port.upgrade() {
        let gone = port.sessions.borrow_mut().remove(addrs);
        drop(gone);
    }
}
