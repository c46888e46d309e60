//! The limits on connections to the TLS port, before and after they show a valid token.
//!
//! At a limit, a new connection displaces an old one without a token instead of being refused.
//! Callers that only hold connections open therefore cannot lock out one that has a token.

use jaco_model::{ErrorCode, Fault, TokenId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

/// Maximum number of connections without a token, in total and from one address.
pub(crate) const PENDING_MAX: usize = 1_024;
const PENDING_PER_ADDRESS: usize = 64;
/// Maximum lifetime of a connection without a token. It is long enough for a join.
const PENDING_LIFETIME: Duration = Duration::from_secs(30);
/// Bytes that are read from a connection without a token: a handshake, headers and a join request.
const PENDING_BYTES: usize = 32 * 1024;
/// Maximum number of connections with a token, in total and with one token. Each has one request
/// in progress, so together they cannot fill the daemon's queue, which the unix socket shares.
pub(crate) const AUTHENTICATED_MAX: usize = 768;
const PER_TOKEN: usize = 128;

/// The open connections of the server, oldest first.
#[derive(Default)]
pub(crate) struct Connections(RefCell<Vec<Weak<Connection>>>);

/// One connection. It counts against the limits until it is dropped.
pub(crate) struct Connection {
    all: Rc<Connections>,
    source: IpAddr,
    /// The first valid token.
    token: RefCell<Option<TokenId>>,
    bytes_read: Cell<usize>,
    /// The reader that has reached [`PENDING_BYTES`].
    reader: Cell<Option<Waker>>,
    displaced: Notify,
}

impl Connections {
    pub(crate) fn admit(self: &Rc<Self>, address: IpAddr) -> Rc<Connection> {
        let connection = Rc::new(Connection {
            all: self.clone(),
            source: source_of(address),
            token: RefCell::default(),
            bytes_read: Cell::default(),
            reader: Cell::default(),
            displaced: Notify::new(),
        });
        self.0.borrow_mut().push(Rc::downgrade(&connection));
        self.displace(PENDING_MAX);
        connection
    }

    pub(crate) fn count(&self) -> usize {
        self.0.borrow().iter().filter(|connection| connection.strong_count() > 0).count()
    }

    /// Closes a connection without a token. Returns false if there is none.
    pub(crate) fn displace_one(&self) -> bool {
        self.displace(0)
    }

    /// Closes a connection without a token if there are more than `most`, or too many of one source.
    fn displace(&self, most: usize) -> bool {
        let mut open = self.open();
        let pending: Vec<_> =
            open.iter().filter(|connection| connection.is_pending()).cloned().collect();
        let sources: Vec<IpAddr> = pending.iter().map(|connection| connection.source).collect();
        let victim = choose_displaced(&sources, most).and_then(|at| pending.get(at));
        if let Some(victim) = victim {
            victim.displaced.notify_one();
            open.retain(|connection| !Rc::ptr_eq(connection, victim));
        }
        self.0.replace(open.iter().map(Rc::downgrade).collect());
        victim.is_some()
    }

    fn open(&self) -> Vec<Rc<Connection>> {
        self.0.borrow().iter().filter_map(Weak::upgrade).collect()
    }
}

/// Returns the address by which a caller is counted. One IPv6 host can have a whole /64.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 => v4,
    }
}

/// Returns the index of the oldest connection of the busiest source, if a limit is exceeded.
fn choose_displaced(sources: &[IpAddr], total_max: usize) -> Option<usize> {
    let mut counts = BTreeMap::<IpAddr, usize>::new();
    for source in sources {
        *counts.entry(*source).or_default() += 1;
    }
    let most = counts.values().copied().max()?;
    let is_over = most > PENDING_PER_ADDRESS || sources.len() > total_max;
    sources.iter().position(|source| is_over && counts.get(source) == Some(&most))
}

impl Connection {
    fn is_pending(&self) -> bool {
        self.token.borrow().is_none()
    }

    /// Lifts the limits of a connection without a token.
    pub(crate) fn authenticated(&self, token: TokenId) -> Result<(), Fault> {
        if !self.is_pending() {
            return Ok(());
        }
        let others = self.all.open();
        let tokens: Vec<TokenId> =
            others.iter().filter_map(|other| other.token.borrow().clone()).collect();
        let own = tokens.iter().filter(|other| **other == token).count();
        if own >= PER_TOKEN || tokens.len() >= AUTHENTICATED_MAX {
            let message = format!(
                "this node accepts {PER_TOKEN} connections per token and {AUTHENTICATED_MAX} in total"
            );
            return Err(Fault::new(ErrorCode::TooManyRequests, message).with_retry_after_seconds(1));
        }
        self.token.replace(Some(token));
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Ok(())
    }

    /// Completes when the connection must be closed: it was displaced, or showed no token in time.
    pub(crate) async fn expired(&self) {
        let is_displaced = tokio::time::timeout(PENDING_LIFETIME, self.displaced.notified()).await;
        if is_displaced.is_err() && !self.is_pending() {
            std::future::pending().await
        }
    }
}

/// A socket from which at most [`PENDING_BYTES`] are read until its connection has a token.
pub(crate) struct Metered<S> {
    pub(crate) socket: S,
    pub(crate) connection: Rc<Connection>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Metered { socket, connection } = &mut *self;
        // This is no error, because the server reads ahead into the body of a valid request.
        if connection.is_pending() && connection.bytes_read.get() >= PENDING_BYTES {
            connection.reader.set(Some(context.waker().clone()));
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(socket).poll_read(context, buffer))?;
        connection.bytes_read.update(|read| read.saturating_add(buffer.filled().len() - before));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::net::Ipv4Addr;
    use tokio::io::AsyncReadExt;

    fn address(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(number.try_into().unwrap()).into()
    }

    fn is_closed(connection: &Connection) -> bool {
        connection.expired().now_or_never().is_some()
    }

    #[actix_web::test]
    async fn a_flood_displaces_only_its_own_oldest_connections() {
        let all = Rc::<Connections>::default();
        let (with_token, other) = (all.admit(address(1)), all.admit(address(2)));
        with_token.authenticated("t".into()).unwrap();
        let flood: Vec<_> = (0..PENDING_PER_ADDRESS + 2).map(|_| all.admit(address(1))).collect();
        let closed: Vec<_> = (0..flood.len()).filter(|at| is_closed(&flood[*at])).collect();
        assert_eq!(closed, [0, 1]);
        assert!(!is_closed(&with_token) && !is_closed(&other));
    }

    #[actix_web::test]
    async fn a_lack_of_descriptors_displaces_only_a_connection_without_a_token() {
        let all = Rc::<Connections>::default();
        let (with_token, idle) = (all.admit(address(1)), all.admit(address(2)));
        with_token.authenticated("t".into()).unwrap();
        assert!(all.displace_one() && is_closed(&idle));
        assert!(!all.displace_one() && !is_closed(&with_token));
    }

    #[test]
    fn at_the_total_limit_the_busiest_source_gives_way() {
        let mut sources: Vec<_> = (0..PENDING_MAX).map(address).collect();
        assert_eq!(choose_displaced(&sources, PENDING_MAX), None);
        sources.push(address(7));
        assert_eq!(choose_displaced(&sources, PENDING_MAX), Some(7));
        let of = |text: &str| source_of(text.parse().unwrap());
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:2"));
        assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
    }

    #[test]
    fn one_token_cannot_take_all_connections() {
        let all = Rc::<Connections>::default();
        let connect = |token: &str| {
            let connection = all.admit(address(1));
            connection.authenticated(token.into()).map(|()| connection).map_err(|fault| fault.code)
        };
        let mut held: Vec<_> = (0..PER_TOKEN).map(|_| connect("a").unwrap()).collect();
        assert_eq!(connect("a").err(), Some(ErrorCode::TooManyRequests));
        assert!(connect("b").is_ok());
        held.pop();
        assert!(connect("a").is_ok());
    }

    #[test]
    fn reading_pauses_until_a_token_is_shown() {
        let connection = Rc::<Connections>::default().admit(address(1));
        let mut socket = Metered { socket: tokio::io::repeat(0), connection: connection.clone() };
        let mut read = || socket.read(&mut [0; 1024]).now_or_never().is_some();
        let reads = std::iter::repeat_with(&mut read).take(100);
        assert_eq!(reads.filter(|has_read| *has_read).count(), PENDING_BYTES / 1024);
        connection.authenticated("t".into()).unwrap();
        assert!(read());
    }
}
