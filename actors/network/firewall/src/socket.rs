//! A netfilter netlink socket with transactions, dumps and single requests.

use crate::constants::{ack, batch, control, family, flag, generation, operation, subsystem};
use crate::error::Error;
use crate::wire::{Body, Frame, Message, find, frames, number, text};
use netlink_sys::SocketAddr;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvFlags, SendFlags, recv, send, sockopt};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// The netlink protocol of netfilter, from `linux/netlink.h`.
const NETLINK_NETFILTER: i32 = 12;

/// Size of the read buffer. The kernel returns at most 32 KiB per read.
const RECEIVE_BYTES: usize = 128 << 10;

/// Size of the socket's receive buffer, which must hold all responses to a transaction.
const QUEUE_BYTES: usize = 8 << 20;

/// Messages above this size need a larger send buffer.
const LARGE_SEND: usize = 64 << 10;

/// In a user namespace, a transaction is limited to twice `net.core.wmem_max`.
const SEND_LARGE: &str =
    "send so many rules; if this host is a container, raise net.core.wmem_max on its machine";

/// Timeout for responses. The kernel normally responds immediately.
const RESPONSE_TIMEOUT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// Returned for a transaction whose generation id is out of date.
const ERESTART: i32 = 85;
const ENOENT: i32 = 2;

/// A socket to netfilter.
pub(crate) struct Socket {
    socket: netlink_sys::Socket,
    port: u32,
    sequence: u32,
    buffer: Vec<u8>,
}

/// Parts of one transaction, each with a name for errors.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    parts: Vec<(String, Message)>,
}

impl Batch {
    /// Adds a part. `name` identifies it in error messages.
    pub(crate) fn add(
        &mut self,
        operation: u16,
        flags: u16,
        name: impl Into<String>,
        fill: impl FnOnce(&mut Body),
    ) {
        let kind = subsystem::NFTABLES << 8 | operation;
        let mut body = Body::default();
        fill(&mut body);
        let flags = flags | flag::REQUEST;
        let message = Message { kind, flags, family: family::INET, resource: 0, body };
        self.parts.push((name.into(), message));
    }
}

impl Socket {
    /// Opens a socket in this thread's network namespace.
    pub(crate) fn open() -> Result<Socket, Error> {
        let failed = |what| move |source| Error::Socket { what, source };
        let socket = netlink_sys::Socket::new(NETLINK_NETFILTER)
            .map_err(failed("open a socket to netfilter"))?;
        let address = socket.bind_auto().map_err(failed("bind"))?;
        socket.connect(&SocketAddr::new(0, 0)).map_err(failed("connect"))?;
        socket.set_nonblocking(true).map_err(failed("set non-blocking mode"))?;
        // Both options only improve error messages, so failures are ignored.
        let _explained = socket.set_ext_ack(true);
        let _short = socket.set_cap_ack(true);
        // Only the machine's own root may exceed `net.core.rmem_max`, not that of a user namespace.
        sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE_BYTES)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, QUEUE_BYTES))
            .map_err(|error| failed("enlarge the receive buffer")(error.into()))?;
        let port = address.port_number();
        Ok(Socket { socket, port, sequence: 0, buffer: vec![0; RECEIVE_BYTES] })
    }

    /// Subscribes to a multicast group.
    pub(crate) fn join(&self, group: u32) -> Result<(), Error> {
        self.socket
            .add_membership(group)
            .map_err(|source| Error::Socket { what: "subscribe to changes", source })
    }

    /// Returns the netlink port id of this socket.
    pub(crate) fn port(&self) -> u32 {
        self.port
    }

    /// Applies `batch` atomically. If `generation` is given, fails unless it is still current.
    pub(crate) fn transact(&mut self, generation: Option<u32>, batch: Batch) -> Result<(), Error> {
        let mut bytes = Vec::new();
        let first = self.reserve(batch.parts.len() + 2);
        let mut begin = batch_marker(control::BATCH_BEGIN);
        if let Some(generation) = generation {
            begin.body.number(batch::GENERATION, generation);
        }
        begin.write(first, &mut bytes);
        let mut names = Vec::new();
        let mut sequence = first;
        let last = batch.parts.len();
        for (position, (name, mut message)) in (1..).zip(batch.parts) {
            sequence = sequence.wrapping_add(1);
            // Errors are always reported, so only the last part needs an acknowledgement.
            message.flags |= if position == last { flag::ACK } else { 0 };
            message.write(sequence, &mut bytes);
            names.push(name);
        }
        batch_marker(control::BATCH_END).write(sequence.wrapping_add(1), &mut bytes);
        self.send(&bytes)?;
        self.transaction_result(first, sequence, &names)
    }

    /// Collects the result of a transaction. The kernel processes it within the send call, so all
    /// responses are already queued.
    fn transaction_result(&mut self, first: u32, last: u32, names: &[String]) -> Result<(), Error> {
        let mut rejected: Option<Error> = None;
        let mut is_acked = false;
        while let Some(received) = self.receive()? {
            for frame in frames(&received) {
                let position = frame.sequence.wrapping_sub(first);
                if frame.kind != control::ERROR || position > last.wrapping_sub(first) {
                    continue;
                }
                match error_code(&frame)? {
                    0 => is_acked |= frame.sequence == last,
                    ERESTART => return self.drain_and_fail(Error::Conflict),
                    code => {
                        // Position 0 is the begin marker of the batch, which has no name.
                        let index = usize::try_from(position).unwrap_or(0).checked_sub(1);
                        let part = index.and_then(|index| names.get(index)).cloned();
                        let part = part.unwrap_or_else(|| "transaction".to_owned());
                        let source = io::Error::from_raw_os_error(code);
                        let detail = extended_ack(&frame);
                        rejected.get_or_insert(Error::Rejected { part, detail, source });
                    }
                }
            }
        }
        match rejected {
            Some(error) => Err(error),
            None if is_acked => Ok(()),
            None => Err(Error::Malformed("a transaction was not acknowledged")),
        }
    }

    fn drain_and_fail(&mut self, error: Error) -> Result<(), Error> {
        while self.receive()?.is_some() {}
        Err(error)
    }

    /// Sends a dump request and returns the body of each item.
    pub(crate) fn list(
        &mut self,
        subsystem: u16,
        operation: u16,
        family: u8,
        fill: impl FnOnce(&mut Body),
    ) -> Result<Vec<Vec<u8>>, Error> {
        self.request(subsystem, operation, family, flag::DUMP, fill)
    }

    /// Gets one nftables object; `None` if it does not exist.
    pub(crate) fn get(
        &mut self,
        operation: u16,
        fill: impl FnOnce(&mut Body),
    ) -> Result<Option<Vec<u8>>, Error> {
        let response = self.request(subsystem::NFTABLES, operation, family::INET, 0, fill);
        Ok(if_found(response)?.and_then(|bodies| bodies.into_iter().next()))
    }

    /// Executes a request outside a transaction. Returns false if its target does not exist.
    pub(crate) fn execute(
        &mut self,
        subsystem: u16,
        operation: u16,
        family: u8,
        fill: impl FnOnce(&mut Body),
    ) -> Result<bool, Error> {
        Ok(if_found(self.request(subsystem, operation, family, flag::ACK, fill))?.is_some())
    }

    /// Returns the generation id, which changes with every transaction in this namespace.
    pub(crate) fn generation(&mut self) -> Result<u32, Error> {
        let response = self.get(operation::GET_GENERATION, |_| {})?;
        let id = response.as_deref().and_then(|body| find(body, generation::ID)).and_then(number);
        id.ok_or(Error::Malformed("no generation"))
    }

    fn request(
        &mut self,
        subsystem: u16,
        operation: u16,
        family: u8,
        flags: u16,
        fill: impl FnOnce(&mut Body),
    ) -> Result<Vec<Vec<u8>>, Error> {
        let mut body = Body::default();
        fill(&mut body);
        let kind = subsystem << 8 | operation;
        let flags = flags | flag::REQUEST;
        let mut bytes = Vec::new();
        let sequence = self.reserve(1);
        Message { kind, flags, family, resource: 0, body }.write(sequence, &mut bytes);
        self.send(&bytes)?;
        let mut bodies = Vec::new();
        let mut is_interrupted = false;
        loop {
            let Some(received) = self.receive_with_timeout()? else {
                return Err(Error::Malformed("no response"));
            };
            for frame in frames(&received).filter(|frame| frame.sequence == sequence) {
                // An interrupted dump is still read to its end, so that the socket stays usable.
                is_interrupted |= frame.flags & flag::DUMP_INTERRUPTED != 0;
                let is_end = match frame.kind {
                    control::DONE => true,
                    control::ERROR => match error_code(&frame)? {
                        0 => true,
                        code => {
                            let source = io::Error::from_raw_os_error(code);
                            let part = "request".to_owned();
                            let detail = extended_ack(&frame);
                            return Err(Error::Rejected { part, detail, source });
                        }
                    },
                    _ => {
                        bodies.push(frame.body().to_vec());
                        frame.flags & flag::MULTI == 0 && flags & flag::ACK == 0
                    }
                };
                if is_end {
                    return if is_interrupted { Err(Error::Conflict) } else { Ok(bodies) };
                }
            }
        }
    }

    /// Reserves `count` sequence numbers and returns the first.
    fn reserve(&mut self, count: usize) -> u32 {
        let first = self.sequence.wrapping_add(1);
        self.sequence = self.sequence.wrapping_add(u32::try_from(count).unwrap_or(u32::MAX));
        first
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let failed = |source: rustix::io::Errno| {
            let what = if source == rustix::io::Errno::MSGSIZE { SEND_LARGE } else { "send" };
            Error::Socket { what, source: source.into() }
        };
        if bytes.len() > LARGE_SEND {
            let size = bytes.len() * 2;
            sockopt::set_socket_send_buffer_size_force(&self.socket, size)
                .or_else(|_| sockopt::set_socket_send_buffer_size(&self.socket, size))
                .map_err(failed)?;
        }
        let sent = rustix::io::retry_on_intr(|| send(&self.socket, bytes, SendFlags::empty()));
        match sent.map_err(failed)? {
            len if len == bytes.len() => Ok(()),
            _ => Err(Error::Malformed("a message was only partly sent")),
        }
    }

    /// Receives one datagram without blocking; `None` if the queue is empty.
    pub(crate) fn receive(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let buffer = self.buffer.as_mut_slice();
        match recv(&self.socket, buffer, RecvFlags::DONTWAIT) {
            Ok((len, _)) => Ok(Some(self.buffer.get(..len).unwrap_or_default().to_vec())),
            Err(rustix::io::Errno::AGAIN) => Ok(None),
            Err(rustix::io::Errno::INTR) => Ok(Some(Vec::new())),
            Err(error) => Err(Error::Socket { what: "receive", source: error.into() }),
        }
    }

    fn receive_with_timeout(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if let Some(received) = self.receive()? {
            return Ok(Some(received));
        }
        let mut ready = [PollFd::new(&self.socket, PollFlags::IN)];
        let polled = rustix::io::retry_on_intr(|| poll(&mut ready, Some(&RESPONSE_TIMEOUT)));
        polled.map_err(|error| Error::Socket { what: "wait", source: error.into() })?;
        self.receive()
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Turns the kernel's "no such object" into `None`.
pub(crate) fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Rejected { source, .. }) if source.raw_os_error() == Some(ENOENT) => Ok(None),
        other => other.map(Some),
    }
}

/// Builds the begin or end marker of a batch.
fn batch_marker(kind: u16) -> Message {
    let body = Body::default();
    Message { kind, flags: flag::REQUEST, family: 0, resource: subsystem::NFTABLES, body }
}

/// Returns the errno of an acknowledgement, or zero for success.
fn error_code(frame: &Frame<'_>) -> Result<i32, Error> {
    let code = frame.payload.get(..4).and_then(|bytes| bytes.try_into().ok());
    let code = code.map(i32::from_ne_bytes).ok_or(Error::Malformed("a short acknowledgement"))?;
    Ok(code.checked_neg().unwrap_or(i32::MAX))
}

/// Formats the extended acknowledgement (`NETLINK_EXT_ACK`) of an error.
fn extended_ack(frame: &Frame<'_>) -> String {
    // The error and the header of the message that caused it.
    const BEFORE: usize = 4 + 16;
    if frame.flags & flag::ACK_ATTRIBUTES == 0 {
        return String::new();
    }
    let attributes = frame.payload.get(BEFORE..).unwrap_or_default();
    let message = find(attributes, ack::MESSAGE).map(text);
    let offset = find(attributes, ack::OFFSET)
        .and_then(|value| value.try_into().ok())
        .map(|bytes| format!("byte {}", u32::from_ne_bytes(bytes)));
    let words: Vec<String> = message.into_iter().chain(offset).collect();
    if words.is_empty() { String::new() } else { format!(" ({})", words.join(", ")) }
}
