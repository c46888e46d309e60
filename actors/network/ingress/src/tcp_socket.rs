//! Opens and aborts TCP sockets, for the HTTP proxy and the port balancer.

use socket2::{Domain, SockRef, Socket, Type};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;
use tokio::net::TcpStream;

const BACKLOG: i32 = 1_024;

/// Opens a non-blocking listener. An IPv6 listener is IPv6 only, because IPv4 has its own.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(Socket::new(Domain::for_address(address), Type::STREAM, None)?, address)
}

/// Like [`listen`], with a new socket that the caller has prepared.
pub(crate) fn listen_with(socket: Socket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // Allows binding while old connections are in `TIME_WAIT`. Unlike `SO_REUSEPORT`, it does not
    // share the port.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Makes the socket close with RST, which leaves no `TIME_WAIT` state.
pub(crate) fn reset(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}
