//! Stream wrapper between an HTTP/1 client and hyper: header and idle timeouts, and framing checks.
//!
//! A request head is buffered until it is complete and valid. An invalid head is replaced with a
//! placeholder request, so that the error response stays in order with the responses to earlier
//! pipelined requests.

use super::patience::Patience;
use super::pulse::Pulse;
use jaco_ingress_core::request::framing::{Framing, Wrong};
use jaco_ingress_core::request::request_target::escaped;
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;

/// Host of the placeholder request that replaces an invalid HTTP/1 request.
pub(super) const STAND_IN: &str = "stand-in.invalid";
/// Duration of a lingering close.
const LINGERS: Duration = Duration::from_secs(2);
/// Bytes that are invalid in both chunks and trailers, injected to make hyper fail the body.
const POISON: &[u8] = b"\0\r\n\r\n";

/// Read timeouts of a downstream connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Time to complete a request head. For the first request it includes the wait for the first
    /// byte.
    pub(super) header: Duration,
    /// Between requests.
    pub(super) idle: Duration,
    pub(super) clock: Clock,
}

/// Idle time after which a connection is parked: its parser and buffers are freed.
const AWHILE: Duration = Duration::from_millis(200);

/// A stream that can wait for readability without a buffer.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Ready when there may be something to read.
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()>;
}

impl Socket for TcpStream {
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        // An error is reported by the following read.
        self.poll_read_ready(cx).map(drop)
    }
}

/// Only correct while the TLS session has no buffered input.
impl Socket for Box<TlsStream<TcpStream>> {
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.poll_readable(cx)
    }
}

/// The connection of an HTTP/1 client.
pub(super) struct Client<S> {
    stream: S,
    pulse: Arc<Pulse>,
    limits: Limits,
    /// Start of the incomplete head, or of the connection.
    since: Mono,
    /// Time of the next timeout check.
    until: Instant,
    patience: Patience,
    /// Deadline of the lingering close, once it has started.
    leaves: Option<Instant>,
    framing: Framing,
    /// Bytes withheld from the parser because they are incomplete or invalid.
    held: Vec<u8>,
    /// Bytes queued for the parser.
    ready: Vec<u8>,
    /// True once the placeholder request or `POISON` has been queued.
    is_told: bool,
    is_flushed: bool,
}

impl<S> Client<S> {
    /// Wraps a stream and starts the header timeout.
    pub(super) fn new(stream: S, pulse: Arc<Pulse>, limits: Limits) -> Client<S> {
        Client {
            stream,
            pulse,
            since: limits.clock.mono(),
            until: Instant::now() + AWHILE.min(limits.header),
            limits,
            patience: Patience::default(),
            leaves: None,
            framing: Framing::default(),
            held: Vec::new(),
            ready: Vec::new(),
            is_told: false,
            is_flushed: true,
        }
    }

    /// Returns true if no input, request or output is pending.
    fn is_quiet(&self) -> bool {
        let is_empty = self.held.is_empty() && self.ready.is_empty();
        let is_between = self.framing.is_between() && self.pulse.begun() == self.framing.heads();
        is_empty && is_between && self.is_flushed && self.pulse.wrong().is_none()
    }

    /// Returns the elapsed time and the timeout that applies to it.
    fn silence(&self) -> (Duration, Duration) {
        let limits = &self.limits;
        let is_begun = !self.held.is_empty() || self.pulse.begun() == 0;
        let longest = if is_begun { limits.header } else { limits.idle };
        let since = self.since.max(self.pulse.last());
        (limits.clock.mono().since(since), longest)
    }

    /// Parks the connection: takes back the parser's unread input and arms the remaining timeout.
    pub(super) fn rest(&mut self, unread: &[u8]) {
        self.held = Vec::new();
        self.ready = unread.to_vec();
        let (silent, longest) = self.silence();
        self.until = Instant::now() + longest.saturating_sub(silent);
    }

    fn hand_over(&mut self, buf: &mut ReadBuf<'_>) {
        let count = self.ready.len().min(buf.remaining());
        buf.put_slice(&self.ready[..count]);
        self.ready.drain(..count);
    }

    /// Validates the bytes after `from` and removes those that the parser must not see yet.
    fn check(&mut self, buf: &mut ReadBuf<'_>, from: usize) {
        let fresh = &buf.filled()[from..];
        let followed = self.framing.follow(fresh);
        let has_repairs = !self.framing.repairs().is_empty();
        // Fast path: valid bytes stay in the parser's buffer without a copy.
        if let Ok(good) = followed
            && self.held.is_empty()
            && !has_repairs
        {
            self.held.extend_from_slice(&fresh[good..]);
            buf.set_filled(from + good);
            return;
        }
        let (good, rest) = fresh.split_at(followed.unwrap_or_else(|(good, _)| good));
        if has_repairs {
            self.ready.append(&mut self.framing.repairs().write(&self.held, good));
            self.held.clear();
        } else if !good.is_empty() {
            self.ready.append(&mut self.held);
            self.ready.extend_from_slice(good);
        }
        if let Err((_, wrong)) = followed {
            self.pulse.stop(wrong);
        }
        if followed.is_ok() || self.framing.is_in_header() {
            self.held.extend_from_slice(rest);
        } else {
            // The head has already been passed on, so a placeholder request is not possible.
            self.is_told = true;
            self.ready.extend_from_slice(POISON);
        }
        buf.set_filled(from);
        self.hand_over(buf);
    }

    /// Returns true once all requests before the invalid one have finished. Until then one of them
    /// may upgrade the connection, in which case the following bytes are not HTTP.
    fn is_due(&self) -> bool {
        let heads = self.framing.heads();
        !self.is_told && self.pulse.running() == 0 && self.pulse.begun() >= heads
    }

    /// Queues the placeholder request. If the request line was valid, its method and target are
    /// kept for the access log.
    fn stand_in(&mut self) {
        self.is_told = true;
        // Restart the timeout, because hyper may read again before it calls the service.
        self.since = self.limits.clock.mono();
        let mut words = self.held.split(|byte| matches!(byte, b' ' | b'\r'));
        let words = (words.next(), words.next());
        let (method, target) = match words {
            (Some(method), Some(target)) if self.framing.has_request_line() => {
                (String::from_utf8_lossy(method), escaped(target))
            }
            _ => ("GET".into(), "/".to_owned()),
        };
        // Other target forms would override the placeholder host or start a tunnel.
        let target = if target.starts_with('/') { target.as_str() } else { "/" };
        let is_special = matches!(&*method, "CONNECT" | "TRACE");
        let method = if is_special { "GET" } else { &*method };
        let text =
            format!("{method} {target} HTTP/1.1\r\nHost: {STAND_IN}\r\nConnection: close\r\n\r\n");
        self.held.clear();
        self.ready.extend_from_slice(text.as_bytes());
    }
}

impl<S: AsyncRead + Unpin> Client<S> {
    /// Reads until there is something for the parser.
    fn poll_checked(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if !self.ready.is_empty() {
                self.hand_over(buf);
                return Poll::Ready(Ok(()));
            }
            let is_tunnel = self.pulse.is_tunnel();
            if is_tunnel && !self.held.is_empty() {
                // The client sent tunnel data before the upgrade was confirmed.
                self.ready.append(&mut self.held);
                continue;
            }
            if !is_tunnel && self.pulse.wrong().is_some() {
                if !self.is_due() {
                    self.pulse.wait(cx.waker());
                    return Poll::Pending;
                }
                self.stand_in();
                continue;
            }
            let (from, was_held) = (buf.filled().len(), !self.held.is_empty());
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            if buf.filled().len() == from || is_tunnel {
                return Poll::Ready(Ok(()));
            }
            self.check(buf, from);
            if !was_held && !self.held.is_empty() {
                self.since = self.limits.clock.mono();
            }
            if buf.filled().len() > from {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Client<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            if let Poll::Ready(outcome) = this.poll_checked(cx, buf) {
                return Poll::Ready(outcome);
            }
            ready!(this.poll_late(cx))?;
        }
    }
}

impl<S: AsyncRead + Unpin> Client<S> {
    /// Completes when the header or idle timeout expires. A client with a partial head gets a 408.
    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.patience.poll(cx, self.until));
            let mut next = AWHILE;
            if self.pulse.running() == 0 {
                let (silent, longest) = self.silence();
                if silent >= longest {
                    if self.held.is_empty() || !self.framing.is_in_header() || !self.is_due() {
                        return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                    }
                    self.pulse.stop(Wrong::Late);
                    self.stand_in();
                    return Poll::Ready(Ok(()));
                }
                if silent >= AWHILE && self.is_quiet() {
                    self.pulse.may_rest();
                    return Poll::Pending;
                }
                next = next.min(longest - silent);
            }
            self.until = Instant::now() + next;
        }
    }
}

impl<S: Socket> Client<S> {
    /// Waits for input without a buffer. Returns false on timeout.
    pub(super) async fn speaks(&mut self) -> bool {
        poll_fn(|cx| {
            if !self.ready.is_empty() || self.stream.poll_readable(cx).is_ready() {
                // Check again soon if the connection can be parked.
                self.until = self.until.min(Instant::now() + AWHILE);
                return Poll::Ready(true);
            }
            self.patience.poll(cx, self.until).map(|()| false)
        })
        .await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Client<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    /// Performs a lingering close in mid-request. Unread input would reset the connection, and the
    /// client could lose the response.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        if self.framing.is_between() || self.pulse.is_tunnel() {
            return Poll::Ready(Ok(()));
        }
        let until = *self.leaves.get_or_insert_with(|| Instant::now() + LINGERS);
        let mut waste = [0; 4 * 1024];
        loop {
            let mut buf = ReadBuf::new(&mut waste);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buf) {
                Poll::Pending => return self.patience.poll(cx, until).map(Ok),
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => {}
                // The client has closed the connection.
                Poll::Ready(_) => return Poll::Ready(Ok(())),
            }
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
