//! Stream wrapper between an HTTP/1 client and hyper: header and idle timeouts, and framing checks.
//!
//! A request head is buffered until it is complete and valid. An invalid head is replaced with a
//! placeholder request, so that the error response stays in order with the responses to earlier
//! pipelined requests.

use super::connection_state::{ConnectionState, PLACEHOLDER_HOST};
use crate::http::util::lazy_timer::LazyTimer;
use jaco_ingress_core::request::framing::{Framing, FramingError};
use jaco_ingress_core::request::request_target::escaped;
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;

/// Duration of a lingering close.
const LINGER: Duration = Duration::from_secs(2);
/// Bytes that are invalid in both chunks and trailers, injected to make hyper fail the body.
const POISON: &[u8] = b"\0\r\n\r\n";

/// Up to this many bytes, copying a head and a body for one send(2) is cheaper than writev(2).
const COPIED_WRITE_MAX: usize = 2048;

/// Read timeouts of a downstream connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadTimeouts {
    /// Time to complete a request head. For the first request it includes the wait for the first
    /// byte.
    pub(crate) header: Duration,
    /// Between requests.
    pub(crate) idle: Duration,
    pub(crate) clock: Clock,
}

/// Idle time after which a connection is parked: its parser and buffers are freed.
const PARK_AFTER: Duration = Duration::from_millis(200);

/// A stream that can wait for readability without a buffer.
pub(crate) trait DownstreamIo: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Ready when there may be something to read.
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()>;

    fn socket(&self) -> RawFd;
}

impl DownstreamIo for TcpStream {
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        // An error is reported by the following read.
        self.poll_read_ready(cx).map(drop)
    }

    fn socket(&self) -> RawFd {
        self.as_raw_fd()
    }
}

/// Only correct while the TLS session has no buffered input.
impl DownstreamIo for Box<TlsStream<TcpStream>> {
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.poll_readable(cx)
    }

    fn socket(&self) -> RawFd {
        self.get_ref().0.socket()
    }
}

/// The connection of an HTTP/1 client.
pub(crate) struct Http1Stream<S> {
    stream: S,
    state: Arc<ConnectionState>,
    timeouts: ReadTimeouts,
    /// Start of the incomplete head, or of the connection.
    since: Mono,
    /// Time of the next timeout check.
    until: Instant,
    timer: LazyTimer,
    /// Deadline of the lingering close, once it has started.
    linger_until: Option<Instant>,
    framing: Framing,
    /// Bytes withheld from the parser because they are incomplete or invalid.
    held: Vec<u8>,
    /// Bytes queued for the parser.
    ready: Vec<u8>,
    /// True once the placeholder request or `POISON` has been queued.
    is_error_queued: bool,
    is_flushed: bool,
}

impl<S> Http1Stream<S> {
    /// Wraps a stream and starts the header timeout.
    pub(crate) fn new(
        stream: S,
        state: Arc<ConnectionState>,
        timeouts: ReadTimeouts,
    ) -> Http1Stream<S> {
        Http1Stream {
            stream,
            state,
            since: timeouts.clock.mono(),
            until: Instant::now() + PARK_AFTER.min(timeouts.header),
            timeouts,
            timer: LazyTimer::default(),
            linger_until: None,
            framing: Framing::default(),
            held: Vec::new(),
            ready: Vec::new(),
            is_error_queued: false,
            is_flushed: true,
        }
    }

    /// Returns true if no input, request or output is pending.
    fn is_idle(&self) -> bool {
        let is_empty = self.held.is_empty() && self.ready.is_empty();
        let is_at_boundary =
            self.framing.is_at_boundary() && self.state.started() == self.framing.heads();
        is_empty && is_at_boundary && self.is_flushed && self.state.framing_error().is_none()
    }

    /// Returns the elapsed time and the timeout that applies to it.
    fn idle_time(&self) -> (Duration, Duration) {
        let timeouts = &self.timeouts;
        let is_begun = !self.held.is_empty() || self.state.started() == 0;
        let timeout = if is_begun { timeouts.header } else { timeouts.idle };
        let since = self.since.max(self.state.last_request_end());
        (timeouts.clock.mono().since(since), timeout)
    }

    /// Parks the connection: takes back the parser's unread input and arms the remaining timeout.
    pub(crate) fn park(&mut self, unread: &[u8]) {
        self.held = Vec::new();
        self.ready = unread.to_vec();
        let (elapsed, timeout) = self.idle_time();
        self.until = Instant::now() + timeout.saturating_sub(elapsed);
    }

    fn drain_ready(&mut self, buf: &mut ReadBuf<'_>) {
        let count = self.ready.len().min(buf.remaining());
        buf.put_slice(&self.ready[..count]);
        self.ready.drain(..count);
    }

    /// Validates the bytes after `from` and removes those that the parser must not see yet.
    fn check(&mut self, buf: &mut ReadBuf<'_>, from: usize) {
        let fresh = &buf.filled()[from..];
        let validated = self.framing.feed(fresh);
        let has_repairs = !self.framing.repairs().is_empty();
        // Fast path: valid bytes stay in the parser's buffer without a copy.
        if let Ok(good) = validated
            && self.held.is_empty()
            && !has_repairs
        {
            self.held.extend_from_slice(&fresh[good..]);
            buf.set_filled(from + good);
            return;
        }
        let (good, rest) = fresh.split_at(validated.unwrap_or_else(|(good, _)| good));
        if has_repairs {
            self.ready.append(&mut self.framing.repairs().write(&self.held, good));
            self.held.clear();
        } else if !good.is_empty() {
            self.ready.append(&mut self.held);
            self.ready.extend_from_slice(good);
        }
        if let Err((_, framing_error)) = validated {
            self.state.set_framing_error(framing_error);
        }
        if validated.is_ok() || self.framing.is_in_header() {
            self.held.extend_from_slice(rest);
        } else {
            // The head has already been passed on, so a placeholder request is not possible.
            self.is_error_queued = true;
            self.ready.extend_from_slice(POISON);
        }
        buf.set_filled(from);
        self.drain_ready(buf);
    }

    /// Returns true once all requests before the invalid one have finished. Until then one of them
    /// may upgrade the connection, in which case the following bytes are not HTTP.
    fn may_report_error(&self) -> bool {
        let heads = self.framing.heads();
        !self.is_error_queued && self.state.running() == 0 && self.state.started() >= heads
    }

    /// Queues the placeholder request. If the request line was valid, its method and target are
    /// kept for the access log.
    fn queue_placeholder(&mut self) {
        self.is_error_queued = true;
        // Restart the timeout, because hyper may read again before it calls the service.
        self.since = self.timeouts.clock.mono();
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
        let text = format!(
            "{method} {target} HTTP/1.1\r\nHost: {PLACEHOLDER_HOST}\r\nConnection: close\r\n\r\n"
        );
        self.held.clear();
        self.ready.extend_from_slice(text.as_bytes());
    }
}

impl<S: AsyncRead + Unpin> Http1Stream<S> {
    /// Reads until there is something for the parser.
    fn poll_checked(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if !self.ready.is_empty() {
                self.drain_ready(buf);
                return Poll::Ready(Ok(()));
            }
            let is_tunnel = self.state.is_tunnel();
            if is_tunnel && !self.held.is_empty() {
                // The client sent tunnel data before the upgrade was confirmed.
                self.ready.append(&mut self.held);
                continue;
            }
            if !is_tunnel && self.state.framing_error().is_some() {
                if !self.may_report_error() {
                    self.state.register_waker(cx.waker());
                    return Poll::Pending;
                }
                self.queue_placeholder();
                continue;
            }
            let from = buf.filled().len();
            let was_held = !self.held.is_empty();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            if buf.filled().len() == from || is_tunnel {
                return Poll::Ready(Ok(()));
            }
            self.check(buf, from);
            if !was_held && !self.held.is_empty() {
                self.since = self.timeouts.clock.mono();
            }
            if buf.filled().len() > from {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Http1Stream<S> {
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
            ready!(this.poll_timeout(cx))?;
        }
    }
}

impl<S: AsyncRead + Unpin> Http1Stream<S> {
    /// Completes when the header or idle timeout expires. A client with a partial head gets a 408.
    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.timer.poll(cx, self.until));
            let mut next = PARK_AFTER;
            if self.state.running() == 0 {
                let (elapsed, timeout) = self.idle_time();
                if elapsed >= timeout {
                    if self.held.is_empty()
                        || !self.framing.is_in_header()
                        || !self.may_report_error()
                    {
                        return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                    }
                    self.state.set_framing_error(FramingError::Timeout);
                    self.queue_placeholder();
                    return Poll::Ready(Ok(()));
                }
                if elapsed >= PARK_AFTER && self.is_idle() {
                    self.state.request_park();
                    return Poll::Pending;
                }
                next = next.min(timeout - elapsed);
            }
            self.until = Instant::now() + next;
        }
    }
}

impl<S: DownstreamIo> Http1Stream<S> {
    /// Waits for input without a buffer. Returns false on timeout.
    pub(crate) async fn wait_readable(&mut self) -> bool {
        poll_fn(|cx| {
            if !self.ready.is_empty() || self.stream.poll_readable(cx).is_ready() {
                // Check again soon if the connection can be parked.
                self.until = self.until.min(Instant::now() + PARK_AFTER);
                return Poll::Ready(true);
            }
            self.timer.poll(cx, self.until).map(|()| false)
        })
        .await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Http1Stream<S> {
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
        if self.framing.is_at_boundary() || self.state.is_tunnel() {
            return Poll::Ready(Ok(()));
        }
        let until = *self.linger_until.get_or_insert_with(|| Instant::now() + LINGER);
        let mut discard = [0; 4 * 1024];
        loop {
            let mut buf = ReadBuf::new(&mut discard);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buf) {
                Poll::Pending => return self.timer.poll(cx, until).map(Ok),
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
        if parts.iter().map(|part| part.len()).sum::<usize>() <= COPIED_WRITE_MAX {
            let mut buffer = [MaybeUninit::uninit(); COPIED_WRITE_MAX];
            let mut joined = ReadBuf::uninit(&mut buffer);
            parts.iter().for_each(|part| joined.put_slice(part));
            return self.poll_write(cx, joined.filled());
        }
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
