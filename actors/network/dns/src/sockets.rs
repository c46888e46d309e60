//! Opens the sockets of a bridge, bound to its address and to the interface (`SO_BINDTODEVICE`).
//!
//! A socket that is bound only to the address would also receive packets from other interfaces. If
//! the bridge is recreated under the same name, the old socket receives nothing, so the driver
//! compares interface indexes.

use jaco_dns_core::Transport;
use nix::net::if_::if_nametoindex;
use socket2::{Domain, Socket, Type};
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, UdpSocket};

/// Length of the TCP accept queue.
const BACKLOG: i32 = 128;
/// UDP receive buffer in bytes, sized for a burst from all containers of a bridge.
const RECEIVE_BUFFER: usize = 1 << 20;

/// Holds the sockets of gateways across restarts. Its methods must not block.
pub trait GatewayStore: Debug + Send + Sync {
    /// Returns the previous process's socket if its bridge still exists, or else the one from
    /// `bind`, and holds it.
    ///
    /// # Errors
    /// Fails if `bind` does.
    fn open(
        &self,
        bridge: &str,
        transport: Transport,
        address: SocketAddr,
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket>;

    /// Releases both sockets of a gateway.
    fn close(&self, address: SocketAddr);
}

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

/// Opens both sockets, through the store if there is one.
///
/// # Errors
/// Fails if the address or interface does not exist yet, or the port is in use.
pub(crate) fn open(
    store: Option<&dyn GatewayStore>,
    bridge: &str,
    address: SocketAddr,
) -> io::Result<Sockets> {
    let open = |transport| match store {
        Some(store) => store.open(bridge, transport, address, &|| bind(bridge, transport, address)),
        None => bind(bridge, transport, address),
    };
    let both = || {
        let tcp = TcpListener::from_std(open(Transport::Tcp)?.into())?;
        Ok(Sockets { udp: UdpSocket::from_std(open(Transport::Udp)?.into())?, tcp })
    };
    both().inspect_err(|_| store.iter().for_each(|store| store.close(address)))
}

fn bind(bridge: &str, transport: Transport, address: SocketAddr) -> io::Result<Socket> {
    let is_tcp = transport == Transport::Tcp;
    let socket = Socket::new(Domain::IPV4, if is_tcp { Type::STREAM } else { Type::DGRAM }, None)?;
    socket.set_nonblocking(true)?;
    // Connections of the previous listener may still be in TIME_WAIT.
    socket.set_reuse_address(is_tcp)?;
    socket.bind_device(Some(bridge.as_bytes()))?;
    socket.bind(&address.into())?;
    if is_tcp {
        socket.listen(BACKLOG)?;
    } else {
        // Best effort: a smaller buffer only drops more of a burst.
        let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER);
    }
    Ok(socket)
}
