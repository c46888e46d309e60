//! The agent's connections to its daemon.

use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, Lengths, Reply, Request, encode};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A frame with a payload up to this size is sent in one write, which wakes the daemon once.
const SMALL_PAYLOAD_BYTES: usize = 64 << 10;

/// A pool of connections. Calls from several threads do not wait for each other.
#[derive(Clone, Debug)]
pub(crate) struct Daemon {
    socket: PathBuf,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Daemon {
    pub(crate) fn at(socket: &Path) -> Daemon {
        Daemon { socket: socket.to_owned(), idle: Arc::default() }
    }

    /// Sends a request with the pieces of its payload, and returns the answer with its payload.
    pub(crate) fn call(
        &self,
        request: &Request,
        payload: &[&[u8]],
    ) -> Result<(Answer, Vec<u8>), Fault> {
        let idle = self.idle().pop();
        let connection = match idle {
            Some(connection) => connection,
            None => self.connect()?,
        };
        connection.send(request, payload)?;
        let (reply, payload) = connection.receive::<Reply>()?;
        self.idle().push(connection);
        Ok((reply?, payload))
    }

    /// Opens a connection outside the pool.
    pub(crate) fn connect(&self) -> Result<Connection, Fault> {
        UnixStream::connect(&self.socket).map(Connection).map_err(lost)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One connection. It must not be used after an error.
#[derive(Debug)]
pub(crate) struct Connection(UnixStream);

impl Connection {
    pub(crate) fn send(&self, message: &impl Serialize, payload: &[&[u8]]) -> Result<(), Fault> {
        let length: usize = payload.iter().map(|piece| piece.len()).sum();
        let mut start = encode(message, length).map_err(lost)?;
        if length <= SMALL_PAYLOAD_BYTES {
            payload.iter().for_each(|piece| start.extend_from_slice(piece));
            return (&self.0).write_all(&start).map_err(lost);
        }
        let mut pieces = std::iter::once(start.as_slice()).chain(payload.iter().copied());
        pieces.try_for_each(|piece| (&self.0).write_all(piece)).map_err(lost)
    }

    /// Waits for a frame, and returns its message and its payload.
    pub(crate) fn receive<T: DeserializeOwned>(&self) -> Result<(T, Vec<u8>), Fault> {
        read_frame(&mut &self.0)
    }

    /// Returns the reader of all further frames, for a connection on which commits wait.
    pub(crate) fn frames(&self) -> Frames<'_> {
        Frames(BufReader::new(PolledSocket(self)))
    }

    /// Returns true if a further frame has begun to arrive.
    pub(crate) fn has_input(&self) -> bool {
        rustix::io::ioctl_fionread(&self.0).is_ok_and(|bytes| bytes > 0)
    }

    /// Returns false once the daemon has closed the connection, and all its frames are received.
    pub(crate) fn is_open(&self) -> bool {
        let peeked = recv(&self.0, &mut [0_u8; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        matches!(peeked, Ok((1, _)) | Err(Errno::AGAIN | Errno::INTR))
    }

    /// Makes [`Connection::receive`] fail, also on a thread that waits in it.
    pub(crate) fn stop_receiving(&self) {
        // It fails only if the connection has ended already.
        let _ = self.0.shutdown(Shutdown::Read);
    }

    pub(crate) fn into_stream(self) -> UnixStream {
        self.0
    }
}

/// The frames of a connection. A small one takes one wake-up and one read.
pub(crate) struct Frames<'a>(BufReader<PolledSocket<'a>>);

impl Frames<'_> {
    /// As in [`Connection::receive`].
    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> Result<(T, Vec<u8>), Fault> {
        read_frame(&mut self.0)
    }

    /// Returns true if a further frame has begun to arrive.
    pub(crate) fn has_input(&self) -> bool {
        let PolledSocket(connection) = self.0.get_ref();
        !self.0.buffer().is_empty() || connection.has_input()
    }
}

/// Waits in `poll`. Linux wakes a thread in `read` also whenever the other end takes a message.
struct PolledSocket<'a>(&'a Connection);

impl Read for PolledSocket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Connection(socket) = self.0;
        poll(&mut [PollFd::new(socket, PollFlags::IN)], None)?;
        Ok(rustix::io::read(socket, buffer)?)
    }
}

fn read_frame<T: DeserializeOwned>(socket: &mut impl Read) -> Result<(T, Vec<u8>), Fault> {
    let mut start = [0; 8];
    socket.read_exact(&mut start).map_err(lost)?;
    let lengths = Lengths::decode(start).map_err(lost)?;
    let message = read_bytes(socket, lengths.message)?;
    let payload = read_bytes(socket, lengths.payload)?;
    // The parser's error could quote the password.
    let message = serde_json::from_slice(&message)
        .map_err(|_| lost(io::Error::other("a message is not valid")))?;
    Ok((message, payload))
}

fn read_bytes(socket: &mut impl Read, length: usize) -> Result<Vec<u8>, Fault> {
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes).map_err(lost)?;
    Ok(bytes)
}

fn lost(error: io::Error) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the volume agent cannot reach its daemon: {error}"))
}
