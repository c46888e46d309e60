//! Carries many TCP connections in one session.
//!
//! A sender may be [`WINDOW`] bytes ahead of what the receiver has written to its socket. Frames
//! are therefore delivered without waiting, and a stalled connection holds up no other.

use jaco_endpoints::frame::{Control, Frame, READ_SIZE};
use rustix::net::sockopt::set_socket_linger;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio::sync::mpsc::Sender;

/// The most connections in one session.
pub const CONNECTIONS_MAX: usize = 128;

const WINDOW: usize = 2 << 20;

/// One end of a session. Dropping it resets its connections.
#[derive(Debug)]
pub struct Multiplexer {
    output: Sender<Frame>,
    channels: BTreeMap<u32, Weak<Shared>>,
}

/// One end of a connection.
#[derive(Debug)]
pub struct Channel {
    number: u32,
    output: Sender<Frame>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    received: Mutex<Received>,
    has_data: Notify,
    has_credit: Notify,
}

#[derive(Debug, Default)]
struct Received {
    data: Vec<u8>,
    is_whole: bool,
    is_reset: bool,
    /// The bytes that this end has sent, and that the other has not passed on.
    in_flight: usize,
}

impl Shared {
    fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut Received)) {
        change(&mut self.received());
        self.has_data.notify_one();
        self.has_credit.notify_one();
    }
}

impl Multiplexer {
    pub fn new(output: Sender<Frame>) -> Multiplexer {
        Multiplexer { output, channels: BTreeMap::new() }
    }

    /// Opens a channel. Returns `None` at the limit, or if the number is in use.
    pub fn open(&mut self, number: u32) -> Option<Channel> {
        self.channels.retain(|_, shared| shared.strong_count() > 0);
        if self.channels.len() >= CONNECTIONS_MAX || self.channels.contains_key(&number) {
            return None;
        }
        let shared = Arc::default();
        self.channels.insert(number, Arc::downgrade(&shared));
        Some(Channel { number, output: self.output.clone(), shared })
    }

    /// Passes a frame to its channel. Ignores other frames, and those of closed channels.
    pub fn deliver(&self, frame: Frame) {
        match frame {
            Frame::Data(channel, bytes) => self.update(channel, |state| {
                state.is_reset |= state.data.len() + bytes.len() > WINDOW;
                if state.is_reset {
                    return;
                }
                if state.data.is_empty() {
                    state.data = bytes;
                } else {
                    state.data.extend_from_slice(&bytes);
                }
            }),
            Frame::Control(Control::Credit { channel, bytes }) => self.update(channel, |state| {
                state.in_flight = state.in_flight.saturating_sub(bytes as usize);
            }),
            Frame::Control(Control::End { channel }) => {
                self.update(channel, |state| state.is_whole = true);
            }
            Frame::Control(Control::Reset { channel, .. }) => {
                self.update(channel, |state| state.is_reset = true);
            }
            Frame::Control(_) => {}
        }
    }

    fn update(&self, channel: u32, change: impl FnOnce(&mut Received)) {
        if let Some(shared) = self.channels.get(&channel).and_then(Weak::upgrade) {
            shared.update(change);
        }
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.channels
            .keys()
            .for_each(|channel| self.update(*channel, |state| state.is_reset = true));
    }
}

impl Channel {
    /// Joins a socket to the other end until both directions have ended.
    pub async fn relay(self, mut socket: TcpStream) {
        let relayed = async {
            socket.set_nodelay(true)?;
            // Until then a close is a reset, so that a cut connection never looks whole.
            set_socket_linger(&socket, Some(Duration::ZERO))?;
            let (reader, writer) = socket.split();
            {
                let mut send = pin!(self.send(reader));
                let mut receive = pin!(self.receive(writer));
                tokio::select! {
                    sent = &mut send => sent.and(Ok(receive))?.await?,
                    received = &mut receive => tokio::select! {
                        biased;
                        sent = received.and(Ok(send))? => sent?,
                        error = self.until_reset() => return Err(error),
                    },
                }
            }
            io::Result::Ok(set_socket_linger(&socket, None)?)
        };
        if relayed.await.is_err() {
            self.reset(None).await;
        }
    }

    /// Tells the other end that the connection has failed.
    pub async fn reset(self, reason: Option<String>) {
        // The session may be gone.
        let _ = self.emit(Control::Reset { channel: self.number, reason }.into()).await;
    }

    async fn send(&self, socket: ReadHalf<'_>) -> io::Result<()> {
        loop {
            let room = WINDOW - self.shared.received().in_flight;
            if room == 0 {
                self.shared.has_credit.notified().await;
                continue;
            }
            // An idle connection holds no buffer.
            socket.readable().await?;
            let mut bytes = Vec::with_capacity(room.min(READ_SIZE));
            match socket.try_read_buf(&mut bytes) {
                Ok(0) => return self.emit(Control::End { channel: self.number }.into()).await,
                Ok(size) => self.shared.received().in_flight += size,
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => return Err(error),
            }
            self.emit(Frame::Data(self.number, bytes)).await?;
        }
    }

    async fn receive(&self, mut socket: WriteHalf<'_>) -> io::Result<()> {
        let mut written = 0;
        loop {
            let (data, is_whole, is_reset) = {
                let mut received = self.shared.received();
                (std::mem::take(&mut received.data), received.is_whole, received.is_reset)
            };
            socket.write_all(&data).await?;
            written += data.len();
            if is_whole {
                return socket.shutdown().await;
            } else if is_reset {
                return Err(ErrorKind::ConnectionReset.into());
            } else if written >= WINDOW / 4 {
                let bytes = std::mem::take(&mut written) as u32;
                self.emit(Control::Credit { channel: self.number, bytes }.into()).await?;
            }
            self.shared.has_data.notified().await;
        }
    }

    async fn until_reset(&self) -> io::Error {
        while !self.shared.received().is_reset {
            self.shared.has_data.notified().await;
        }
        ErrorKind::ConnectionReset.into()
    }

    async fn emit(&self, frame: Frame) -> io::Result<()> {
        self.output.send(frame).await.map_err(|_| ErrorKind::BrokenPipe.into())
    }
}

#[cfg(test)]
mod tests;
