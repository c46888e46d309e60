//! One connection to the server.
//!
//! No wait has a time limit, because a server may be paused or make a long checkpoint. A wait ends
//! once its result is no longer wanted.

use super::server::Server;
use super::{cancelled, failed};
use jaco_kit::Clock;
use jaco_wal::protocol::{self, Login, ServerMessage, SessionKind, malformed};
use jaco_wire::agent::WalReceiverObstacle;
use rustix::net::SendFlags;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// The longest wait of [`Session::poll`].
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// Has room for the largest chunk of a server with pages of 8 KiB.
const READ_BYTES: usize = 256 << 10;

/// Returns true while the result of a session is wanted.
pub(super) type IsWanted<'a> = &'a dyn Fn() -> bool;

/// A session that has logged in. It must not be used after an error.
pub(super) struct Session<'a> {
    socket: UnixStream,
    login: Login,
    is_wanted: IsWanted<'a>,
    /// The bytes that are received and not yet decoded.
    received: Vec<u8>,
    buffer: Vec<u8>,
    /// The message that the next poll returns.
    peeked: Option<ServerMessage>,
}

impl<'a> Session<'a> {
    pub(super) fn open(
        server: &Server,
        kind: SessionKind,
        is_wanted: IsWanted<'a>,
    ) -> Result<Self, WalReceiverObstacle> {
        let login = Login { version: server.version()?, user: server.user()?, kind };
        let greeting = login.encode()?;
        let socket = server.connect()?;
        let mut session = Session {
            socket,
            login,
            is_wanted,
            received: Vec::new(),
            buffer: vec![0; READ_BYTES],
            peeked: None,
        };
        session.set_poll_timeout(POLL_TIMEOUT)?;
        session.send(&greeting)?;
        session.finish()?;
        Ok(session)
    }

    /// Logs in to the database `postgres`, or else to that with the user's name. A session in
    /// `template1` would make `CREATE DATABASE` fail.
    pub(super) fn open_sql(
        server: &Server,
        is_wanted: IsWanted<'a>,
    ) -> Result<Self, WalReceiverObstacle> {
        let open = |database| Session::open(server, SessionKind::Sql { database }, is_wanted);
        open("postgres".to_owned()).or_else(|first| {
            if is_wanted() { open(server.user()?).map_err(|_| first) } else { Err(first) }
        })
    }

    pub(super) fn set_poll_timeout(&self, timeout: Duration) -> Result<(), WalReceiverObstacle> {
        self.socket.set_read_timeout(Some(timeout)).map_err(|error| failed("use the socket", error))
    }

    pub(super) fn clone_socket(&self) -> Result<UnixStream, WalReceiverObstacle> {
        self.socket.try_clone().map_err(|error| failed("use the socket", error))
    }

    /// Runs a query that returns one row of `N` values.
    pub(super) fn row<const N: usize>(
        &mut self,
        query: &str,
    ) -> Result<[String; N], WalReceiverObstacle> {
        self.send(&protocol::query(query))?;
        self.finish()?.try_into().map_err(|_| malformed())
    }

    pub(super) fn show(&mut self, name: &str) -> Result<String, WalReceiverObstacle> {
        self.row(&format!("SHOW {name}")).map(|[value]| value)
    }

    pub(super) fn start_stream(
        &mut self,
        slot: Option<&str>,
        from: u64,
    ) -> Result<(), WalReceiverObstacle> {
        let slot = slot.map(|name| format!("SLOT {name}")).unwrap_or_default();
        let from = protocol::position_text(from);
        self.send(&protocol::query(&format!("START_REPLICATION {slot} PHYSICAL {from}")))?;
        while self.poll()? != Some(ServerMessage::StreamBegun) {}
        Ok(())
    }

    /// Waits until the next poll returns WAL.
    pub(super) fn await_wal(&mut self) -> Result<(), WalReceiverObstacle> {
        loop {
            if let wal @ Some(ServerMessage::Wal(..)) = self.poll()? {
                self.peeked = wal;
                return Ok(());
            }
        }
    }

    pub(super) fn send(&mut self, message: &[u8]) -> Result<(), WalReceiverObstacle> {
        self.socket.write_all(message).map_err(|_| WalReceiverObstacle::NotReady)
    }

    /// Waits for the end of the login or the query, and returns its last row.
    pub(super) fn finish(&mut self) -> Result<Vec<String>, WalReceiverObstacle> {
        let mut last_row = Vec::new();
        loop {
            match self.poll()? {
                Some(ServerMessage::Ready) => return Ok(last_row),
                Some(ServerMessage::Row(row)) => last_row = row,
                _ => {}
            }
        }
    }

    /// Returns the next message, or `None` after a short wait.
    pub(super) fn poll(&mut self) -> Result<Option<ServerMessage>, WalReceiverObstacle> {
        if self.peeked.is_some() {
            return Ok(self.peeked.take());
        }
        loop {
            if let Some((message, length)) = ServerMessage::decode(&self.received)? {
                self.received.drain(..length);
                return match message {
                    ServerMessage::Error { code, message } => {
                        Err(self.login.explain(&code, message))
                    }
                    ServerMessage::PasswordRequest => Err(self.login.explain_password_request()),
                    ServerMessage::StreamEnded => Err(WalReceiverObstacle::NotReady),
                    message => Ok(Some(message)),
                };
            }
            if !(self.is_wanted)() {
                return Err(cancelled());
            }
            match self.socket.read(&mut self.buffer).map_err(|error| error.kind()) {
                Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => return Ok(None),
                Ok(0) | Err(_) => return Err(WalReceiverObstacle::NotReady),
                Ok(length) => self.received.extend_from_slice(&self.buffer[..length]),
            }
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        // Otherwise the server logs an unexpected end.
        offer(&self.socket, protocol::TERMINATE);
    }
}

/// Sends a short message whole, or not at all if the server does not read.
pub(super) fn offer(socket: &UnixStream, message: &[u8]) {
    let _ = rustix::net::send(socket, message, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
}

/// Returns a name for a temporary slot. That of an earlier session may still exist.
pub(super) fn new_slot_name() -> String {
    format!("jaco_{:x}", Clock::wall_nanos())
}
