//! The interface through which listening sockets outlive the process.

use jaco_model::spec::Protocol;
use socket2::Socket;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;

/// Holds listening sockets for the next process. Its methods must not block.
pub trait PortStore: Debug + Send + Sync {
    /// Returns the previous process's socket, or else the one from `bind`, and holds it.
    ///
    /// # Errors
    /// Fails if `bind` does.
    fn open(
        &self,
        socket: (Protocol, SocketAddr),
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket>;

    /// Releases a socket that is no longer needed. Its address becomes free a moment later.
    fn close(&self, socket: (Protocol, SocketAddr));
}
