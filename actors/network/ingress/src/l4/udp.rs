//! UDP sessions of one listener.

use super::counters::add;
use super::flow::Flow;
use super::listener::{ConnectionPermit, Listener};
use super::node::NodePorts;
use super::proxy_protocol::encode_header;
use super::traffic::Traffic;
use jaco_ingress_core::{SessionGroup, SessionKey, idle_timeout};
use jaco_kit::descriptors::Purpose;
use jaco_kit::task;
use jaco_model::InstanceId;
use jaco_model::spec::{PortOptions, Protocol, ProxyVersion};
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{SockRef, Socket, Type};
use std::cell::Cell;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, AsRawFd};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;

const PACKET_MAX: usize = 65_536;
const SESSIONS_MAX: u32 = 65_536;
const PER_SOURCE_MAX: usize = 1_024;
/// Sessions of all ports from which finished ones are evicted. Each occupies one of the host's
/// 28,000 ephemeral ports, which DNS look-ups need too.
const EVICT_FROM: usize = 16_384;
/// Size of the socket buffers. The kernel doubles it and charges 1 to 2 KiB for a small datagram, so
/// it holds a burst of several thousand. Memory is used only while datagrams wait.
const BUFFER_BYTES: usize = 4 << 20;
/// Datagrams after which the task yields.
const YIELD_AFTER: usize = 32;
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Opens a socket that reports the destination address of each datagram (`IP_PKTINFO`).
///
/// # Errors
/// Fails if the address is not local or is in use.
pub(super) fn open(listener: &Listener, address: SocketAddr) -> io::Result<UdpSocket> {
    let bind_new = || bind(listener.new_socket(Type::DGRAM, address)?, address);
    UdpSocket::from_std(listener.open_socket((Protocol::Udp, address), &bind_new)?.into())
}

fn bind(socket: Socket, address: SocketAddr) -> io::Result<Socket> {
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        // IPv4 has a socket of its own.
        socket.set_only_v6(true)?;
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    } else {
        setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
    }
    setsockopt(&socket, sockopt::RxqOvfl, &1)?;
    enlarge_buffers(&socket);
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Enlarges both buffers of a socket. Without `CAP_NET_ADMIN`, `net.core.rmem_max` and
/// `net.core.wmem_max` cap the size.
fn enlarge_buffers(socket: &impl AsFd) {
    let _ = setsockopt(socket, sockopt::RcvBufForce, &BUFFER_BYTES)
        .or_else(|_| setsockopt(socket, sockopt::RcvBuf, &BUFFER_BYTES));
    let _ = setsockopt(socket, sockopt::SndBufForce, &BUFFER_BYTES)
        .or_else(|_| setsockopt(socket, sockopt::SndBuf, &BUFFER_BYTES));
}

/// One listening socket.
#[derive(Debug)]
struct Port {
    listener: Rc<Listener>,
    socket: UdpSocket,
    /// The kernel's count of datagrams that it dropped, as of the last datagram. An inherited
    /// socket does not begin at 0.
    overflows: Cell<Option<u32>>,
}

impl Drop for Port {
    fn drop(&mut self) {
        self.listener.node.udp.borrow_mut().retain(|session| session.port.strong_count() > 0);
    }
}

/// The connection of one client to a replica.
#[derive(Debug)]
pub(super) struct Session {
    port: Weak<Port>,
    socket: Rc<UdpSocket>,
    replica: InstanceId,
    permit: ConnectionPermit,
    traffic: Rc<Traffic>,
    _replies: task::AbortOnDrop,
}

/// Forwards until it is aborted; its sessions end with it.
pub(super) async fn serve(listener: Rc<Listener>, socket: UdpSocket) {
    let port = Rc::new(Port { listener, socket, overflows: Cell::new(None) });
    port.resume_inherited();
    let mut packet = vec![0; PACKET_MAX];
    loop {
        if port.socket.readable().await.is_err() {
            tokio::time::sleep(ERROR_DELAY).await;
        }
        if port.listener.node.is_stopping.get() {
            return std::future::pending().await;
        }
        for _ in 0..YIELD_AFTER {
            match port.receive(&mut packet) {
                // The listener is essential, so a panic must cost only the datagram.
                Ok((length, Some(key))) => _ = task::catch(|| port.forward(key, &packet[..length])),
                Ok((_, None)) => {}
                Err(_) => break,
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Ends all sessions, and returns them with their sockets.
pub(super) fn take_flows(node: &NodePorts) -> Vec<Flow> {
    let sessions = node.udp.take();
    let flows = sessions.iter().filter_map(|(key, session)| {
        let socket = session.socket.as_fd().try_clone_to_owned().ok()?;
        Some(Flow { key, replica: session.replica.clone(), socket })
    });
    flows.collect()
}

impl Port {
    /// Continues the sessions of a retired proxy, except those whose replica has gone.
    fn resume_inherited(self: &Rc<Self>) {
        let listener = &self.listener;
        let Ok(bound) = self.socket.local_addr() else { return };
        let Some((target, service)) = listener.target() else { return };
        for Flow { key, replica, socket } in listener.node.inherited.take(listener.key, bound) {
            if service.endpoints.iter().any(|endpoint| endpoint.instance == replica)
                && let Ok(socket) = UdpSocket::from_std(socket.into())
            {
                self.add_session(key, socket, replica, &target.options);
            }
        }
    }

    fn receive(&self, packet: &mut [u8]) -> io::Result<(usize, Option<SessionKey>)> {
        self.socket.try_io(Interest::READABLE, || {
            // `in6_pktinfo` is larger than `in_pktinfo`, so either fits.
            let mut control = nix::cmsg_space!(in6_pktinfo, u32);
            let mut slices = [IoSliceMut::new(packet)];
            let fd = self.socket.as_raw_fd();
            let flags = MsgFlags::MSG_DONTWAIT;
            let message = recvmsg::<SockaddrStorage>(fd, &mut slices, Some(&mut control), flags)?;
            let mut overflows = 0;
            let local = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    Some(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()).into())
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => {
                    Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into())
                }
                // The kernel puts this message before the address.
                ControlMessageOwned::RxqOvfl(count) => {
                    overflows = count;
                    None
                }
                _ => None,
            });
            if self.overflows.replace(Some(overflows)).is_some_and(|last| last != overflows) {
                self.listener.log_drop("the receive buffer overflowed");
            }
            let client = message.address.as_ref().and_then(address_of).filter(|at| at.port() != 0);
            let key = |(client, local)| SessionKey { port: self.listener.key, client, local };
            Ok((message.bytes, client.zip(local).map(key)))
        })
    }

    fn forward(self: &Rc<Self>, key: SessionKey, packet: &[u8]) {
        // Send directly, because the event loop has not yet seen a new socket as writable.
        let sent = match self.resume_session(key) {
            Some(socket) => SockRef::from(&*socket).send(packet),
            None => match self.open_session(key) {
                Ok((socket, header)) => SockRef::from(&*socket).send(&[&header, packet].concat()),
                Err(reason) => return self.listener.log_drop(reason),
            },
        };
        match sent {
            Ok(_) => add(&self.listener.counters.received, packet.len()),
            Err(error) => self.listener.log_drop(&format!("cannot send to the replica: {error}")),
        }
    }

    /// Returns the upstream socket of an open session. A session whose replica is draining ends.
    fn resume_session(&self, key: SessionKey) -> Option<Rc<UdpSocket>> {
        let node = &self.listener.node;
        let mut sessions = node.udp.borrow_mut();
        let session = sessions.touch(node.clock.mono(), key, true)?;
        if session.permit.is_draining() {
            sessions.remove(key);
            return None;
        }
        session.traffic.record(true);
        Some(session.socket.clone())
    }

    /// Opens a session. Returns its upstream socket and the PROXY header, if any, for the first
    /// datagram, or else the reason for dropping the datagram.
    fn open_session(
        self: &Rc<Self>,
        key: SessionKey,
    ) -> Result<(Rc<UdpSocket>, Vec<u8>), &'static str> {
        let listener = &self.listener;
        let source = key.client.ip();
        let counters = &listener.counters;
        let node = &listener.node;
        let no_upstream = |reason| {
            add(&counters.no_upstream, 1);
            reason
        };
        let (target, service) = listener.target().ok_or_else(|| no_upstream("no service"))?;
        let endpoint = listener.choose(&target, &service, source, &[]);
        let endpoint = endpoint.ok_or_else(|| no_upstream("no replica is ready"))?;
        let options = &target.options;
        if !self.make_room(key, options.max_connections) {
            add(&counters.refused, 1);
            return Err("too many sessions are in use");
        }
        let socket = connected(SocketAddrV4::new(endpoint.address, target.port)).map_err(|_| {
            // The host may be out of ports, so free one for the client's next attempt.
            node.evict(SessionGroup::Node);
            no_upstream("cannot open a socket to the replica")
        })?;
        // The option stays set, because connection tracking expires a session sooner than we do.
        super::sys::set_client_option(&socket, &target.client_option(source, &endpoint));
        let socket = self.add_session(key, socket, endpoint.instance, options);
        add(&counters.connections, 1);
        let local = SocketAddr::new(key.local, key.port.address.port());
        let header = options
            .proxy_protocol
            .map(|_| encode_header(ProxyVersion::V2, Protocol::Udp, key.client, local));
        Ok((socket, header.unwrap_or_default()))
    }

    fn add_session(
        self: &Rc<Self>,
        key: SessionKey,
        socket: UdpSocket,
        replica: InstanceId,
        options: &PortOptions,
    ) -> Rc<UdpSocket> {
        let port = Rc::downgrade(self);
        let socket = Rc::new(socket);
        let traffic = Rc::default();
        let permit = self.listener.acquire(&replica);
        let idle = idle_timeout(Protocol::Udp, options);
        let replies = relay_replies(port.clone(), key, socket.clone(), Rc::clone(&traffic), idle);
        let replies = tokio::task::spawn_local(task::isolated("udp-session", replies));
        let session = Session {
            port,
            socket: socket.clone(),
            replica,
            permit,
            traffic,
            _replies: task::AbortOnDrop::of(&replies),
        };
        let node = &self.listener.node;
        node.udp.borrow_mut().insert(node.clock.mono(), key, session);
        socket
    }

    /// Evicts a session at each limit that is reached. Returns false if that leaves no room.
    fn make_room(&self, key: SessionKey, max: Option<u32>) -> bool {
        let node = &self.listener.node;
        for (group, max) in [(key.source(), PER_SOURCE_MAX), (SessionGroup::Node, EVICT_FROM)] {
            if node.udp.borrow().count(group) >= max {
                node.evict(group);
            }
        }
        let max = max.unwrap_or(SESSIONS_MAX).min(SESSIONS_MAX);
        (!self.listener.is_full(Some(max)) || node.evict(SessionGroup::Port(key.port)))
            && node.make_room()
    }

    /// Sends a reply from the address that the client sent to. It is dropped if the socket buffer
    /// is full.
    fn reply(&self, SessionKey { client, local, .. }: SessionKey, packet: &[u8]) {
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
        let fd = self.socket.as_raw_fd();
        let flags = MsgFlags::MSG_DONTWAIT;
        let to = SockaddrStorage::from(client);
        match sendmsg(fd, &[IoSlice::new(packet)], &[control], flags, Some(&to)) {
            Ok(_) => add(&self.listener.counters.sent, packet.len()),
            Err(error) => self.listener.log_drop(&format!("cannot send to the client: {error}")),
        }
    }
}

fn address_of(from: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = from.as_sockaddr_in().map(|at| SocketAddrV4::from(*at).into());
    v4.or_else(|| from.as_sockaddr_in6().map(|at| SocketAddrV6::from(*at).into()))
}

fn connected(to: SocketAddrV4) -> io::Result<UdpSocket> {
    let socket = Purpose::Ingress.admit(std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?)?;
    // A connected socket drops datagrams from other senders.
    socket.connect(to)?;
    enlarge_buffers(&socket);
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

async fn relay_replies(
    port: Weak<Port>,
    key: SessionKey,
    socket: Rc<UdpSocket>,
    traffic: Rc<Traffic>,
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
            traffic.record(false);
            let Some(port) = port.upgrade() else { return };
            let node = &port.listener.node;
            node.udp.borrow_mut().touch(node.clock.mono(), key, false);
            port.reply(key, &packet);
        }
    };
    tokio::select! {
        // After a panic the session must go too, or its client would get no more replies.
        _ = task::attempt(forward) => {}
        () = traffic.idle_for(idle) => {}
    }
    if let Some(port) = port.upgrade() {
        port.listener.node.udp.borrow_mut().remove(key);
    }
}
