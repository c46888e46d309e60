//! Opens the sockets of a bridge, bound to its address and to the interface (`SO_BINDTODEVICE`).
//!
//! A socket that is bound only to the address would also receive packets from other interfaces. If
//! the bridge is recreated under the same name, the old socket receives nothing, so the driver
//! compares interface indexes.

use nix::net::if_::if_nametoindex;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use tokio::net::{TcpListener, UdpSocket};

/// Length of the TCP accept queue.
const BACKLOG: i32 = 128;
/// UDP receive buffer in bytes, sized for a burst from all containers of a bridge.
const RECEIVE_BUFFER: usize = 1 << 20;

/// The sockets of one gateway.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
}

/// Returns the kernel's index of an interface.
///
/// # Errors
/// Fails if the interface does not exist.
pub(crate) fn interface_index(name: &str) -> io::Result<u32> {
    if_nametoindex(name).map_err(io::Error::from)
}

/// Opens both sockets.
///
/// # Errors
/// Fails if the address or interface does not exist yet, or the port is in use.
pub(crate) fn open(bridge: &str, gateway: Ipv4Addr, port: u16) -> io::Result<Sockets> {
    let tcp = bound(bridge, SocketAddrV4::new(gateway, port), Type::STREAM)?;
    tcp.listen(BACKLOG)?;
    let tcp = TcpListener::from_std(tcp.into())?;
    let udp = bound(bridge, SocketAddrV4::new(gateway, port), Type::DGRAM)?;
    // Best effort: a smaller buffer only drops more of a burst.
    let _ = udp.set_recv_buffer_size(RECEIVE_BUFFER);
    Ok(Sockets { udp: UdpSocket::from_std(udp.into())?, tcp })
}

fn bound(bridge: &str, address: SocketAddrV4, kind: Type) -> io::Result<Socket> {
    let is_stream = kind == Type::STREAM;
    let protocol = if is_stream { Protocol::TCP } else { Protocol::UDP };
    let socket = Socket::new(Domain::IPV4, kind, Some(protocol))?;
    socket.set_nonblocking(true)?;
    if is_stream {
        // Connections of the previous listener may still be in TIME_WAIT.
        socket.set_reuse_address(true)?;
    }
    socket.bind_device(Some(bridge.as_bytes()))?;
    socket.bind(&SocketAddr::V4(address).into())?;
    Ok(socket)
}
