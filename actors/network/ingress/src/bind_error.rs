//! The failure to open a listener: its form for the core, and the test whether it still applies.

use jaco_ingress_core::ListenError;
use jaco_model::spec::Protocol;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;

/// The error of one socket of a listener whose other sockets are open.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct PartError {
    address: SocketAddr,
    reason: String,
}

/// Marks `error` as that of the socket at `address` alone.
pub(crate) fn of_part(address: SocketAddr, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), PartError { address, reason: error.to_string() })
}

/// Converts a bind error for the core.
pub fn listen_error(error: &io::Error) -> ListenError {
    let part = error.get_ref().and_then(|inner| inner.downcast_ref::<PartError>());
    ListenError {
        is_address_in_use: error.kind() == io::ErrorKind::AddrInUse,
        message: error.to_string(),
        part: part.map(|part| part.address),
    }
}

/// Binds an address as a listener would, and releases it at once.
///
/// # Errors
/// Returns the error that a listener would get.
pub fn try_bind(protocol: Protocol, address: SocketAddr) -> io::Result<()> {
    let kind = match protocol {
        Protocol::Tcp => Type::STREAM,
        Protocol::Udp => Type::DGRAM,
    };
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // Without `listen`, such a TCP socket is no obstacle to a listener that opens meanwhile.
    socket.set_reuse_address(protocol == Protocol::Tcp)?;
    socket.bind(&address.into())
}
