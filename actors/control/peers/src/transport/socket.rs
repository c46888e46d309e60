//! TCP socket options, and a read limit for unauthenticated connections.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// `TCP_USER_TIMEOUT`. Without it, the kernel's retransmission back-off would delay recovery long
/// after a partition has healed.
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(3);

/// Longer for snapshots, because waiting for a stalled receiver is cheaper than starting over.
pub(super) const SNAPSHOT_USER_TIMEOUT: Duration = Duration::from_secs(30);

/// `TCP_NOTSENT_LOWAT` of a stream. Without it, each stalled stream would hold megabytes in the kernel.
const STREAM_UNSENT_BYTES: u32 = 128 << 10;

/// Keepalive probes start after this idle time and repeat every second.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
const KEEPALIVE_PROBES: u32 = 3;

const BACKLOG: i32 = 1_024;

/// Opens a non-blocking listener, also on an address that the host lacks. It accepts connections
/// whenever the host has that address.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(Socket::new(Domain::for_address(address), Type::STREAM, None)?, address)
}

/// Like [`listen`], for a socket that has further options.
pub fn listen_with(socket: Socket, address: SocketAddr) -> io::Result<TcpListener> {
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Sets `TCP_NODELAY`, keepalive and `TCP_USER_TIMEOUT`.
pub(super) fn set_options(socket: &TcpStream, unacknowledged: Duration) -> io::Result<()> {
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?;
    let ms = u32::try_from(unacknowledged.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, ms)?)
}

/// A socket that limits the bytes read until [`LimitedSocket::remove_limit`] is called.
#[derive(Debug)]
pub(super) struct LimitedSocket {
    socket: TcpStream,
    left: Option<usize>,
}

impl LimitedSocket {
    pub(super) fn new(socket: TcpStream, bytes: usize) -> LimitedSocket {
        LimitedSocket { socket, left: Some(bytes) }
    }

    /// Removes the limit once the peer is authenticated.
    pub(super) fn remove_limit(&mut self) {
        self.left = None;
    }

    /// Removes `TCP_USER_TIMEOUT`, which would also cut a stream whose reader only pauses.
    pub(super) fn set_stream_options(&self) -> io::Result<()> {
        sockopt::set_tcp_user_timeout(&self.socket, 0)?;
        socket2::SockRef::from(&self.socket).set_tcp_notsent_lowat(STREAM_UNSENT_BYTES)
    }

    /// Otherwise each packet would first wake the thread that has accepted the connection.
    pub(super) fn move_to_this_thread(&mut self) -> io::Result<()> {
        self.socket = TcpStream::from_std(self.socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }
}

impl AsyncRead for LimitedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.socket).poll_read(context, buffer);
        if let (Some(left), Poll::Ready(Ok(()))) = (&mut this.left, &read) {
            match left.checked_sub(buffer.filled().len() - before) {
                Some(rest) => *left = rest,
                None => return Poll::Ready(Err(limit_exceeded())),
            }
        }
        read
    }
}

fn limit_exceeded() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "too many bytes before authentication")
}

impl AsyncWrite for LimitedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(context, bytes)
    }

    /// rustls tries only one write after a failed handshake; it must be vectored to include the
    /// alert.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}
