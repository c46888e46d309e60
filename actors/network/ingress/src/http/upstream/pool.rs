//! Per-worker pool of upstream connections.

use super::connect::{Connector, MaybeTlsStream, UpstreamKey};
use super::http1::connection::{Scratch, UpstreamConnection};
use crate::http::body::Body;
use crate::http::util::executor::LocalExecutor;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_ingress_core::Table;
use jaco_kit::{Clock, task};
use jaco_kit_core::Mono;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::Instant;

/// Maximum idle HTTP/1 connections per upstream.
const MAX_IDLE_CONNECTIONS: usize = 128;
/// Idle timeout of pooled connections. An upstream's `Keep-Alive` header can only shorten it.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// Subtracted from the upstream's `Keep-Alive` timeout, up to half of that timeout.
const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);
/// Maximum idle time of a connection that is reused for a request that cannot be retried.
///
/// If the upstream closes the connection at that moment, the outcome of the request is unknown. Few
/// servers time out within a second and practically none within 100 ms, which leaves room for
/// network delay. At lower request rates, a new connection per request costs little.
const NON_RETRYABLE_MAX_IDLE: Duration = Duration::from_millis(20);

type Http2 = http2::SendRequest<Body>;

/// A connection checked out for a request.
pub(crate) struct PooledConnection<C> {
    pub(crate) connection: C,
    pub(crate) is_reused: bool,
}

struct Idle {
    connection: UpstreamConnection,
    since: Mono,
    max_idle: Duration,
}

/// Idle HTTP/1 connections and multiplexed HTTP/2 connections, by upstream.
pub(crate) struct Pool {
    clock: Clock,
    idle: RefCell<BTreeMap<UpstreamKey, Vec<Idle>>>,
    http2: RefCell<BTreeMap<UpstreamKey, Http2>>,
    /// Addresses of the replicas in the current table.
    known: RefCell<BTreeSet<IpAddr>>,
    scratch: Scratch,
}

/// Returns a connection to the pool after its request.
pub(crate) struct PoolHandle {
    pool: Rc<Pool>,
    key: UpstreamKey,
    /// Idle timeout of the returned connection.
    max_idle: Duration,
    /// The connection is closed instead.
    closes: bool,
}

impl PoolHandle {
    pub(crate) fn new(pool: Rc<Pool>, key: UpstreamKey, closes: bool) -> PoolHandle {
        PoolHandle { pool, key, max_idle: IDLE_TIMEOUT, closes }
    }

    /// Applies the timeout from the upstream's `Keep-Alive` header.
    pub(crate) fn set_keep_alive(&mut self, keep_alive: Duration) {
        let max_idle = keep_alive.saturating_sub(KEEP_ALIVE_MARGIN.min(keep_alive / 2));
        self.max_idle = max_idle.clamp(NON_RETRYABLE_MAX_IDLE, IDLE_TIMEOUT);
    }

    /// Returns a connection whose request and response are both complete.
    pub(crate) fn release(self, connection: UpstreamConnection) {
        let PoolHandle { pool, key, max_idle, closes } = self;
        if !closes {
            pool.put(key, Idle { connection, since: pool.clock.mono(), max_idle });
        }
    }

    /// Returns the worker's scratch buffers.
    pub(crate) fn scratch(&self) -> &Scratch {
        &self.pool.scratch
    }
}

impl Pool {
    pub(crate) fn new(clock: Clock) -> Pool {
        Pool {
            clock,
            idle: RefCell::default(),
            http2: RefCell::default(),
            known: RefCell::default(),
            scratch: Scratch::default(),
        }
    }

    /// Returns an idle HTTP/1 connection or opens a new one. `is_safe` is true if the request may
    /// be retried.
    pub(crate) async fn http1(
        &self,
        key: &UpstreamKey,
        connector: Connector<'_>,
        now: Instant,
        is_safe: bool,
    ) -> io::Result<PooledConnection<UpstreamConnection>> {
        if let Some(connection) = self.take(key, self.clock.mono_at(now), is_safe) {
            return Ok(PooledConnection { connection, is_reused: true });
        }
        let connection = UpstreamConnection::new(connector.connect(key, false).await?);
        Ok(PooledConnection { connection, is_reused: false })
    }

    /// Takes the most recently used connection that is still usable for the request.
    fn take(&self, key: &UpstreamKey, now: Mono, is_safe: bool) -> Option<UpstreamConnection> {
        let mut idle = self.idle.borrow_mut();
        let all = idle.get_mut(key)?;
        while let Some(Idle { connection, since, max_idle }) = all.pop() {
            let max_idle = if is_safe { max_idle } else { NON_RETRYABLE_MAX_IDLE };
            if now.since(since) > max_idle {
                // The rest are even older. This one is dropped and replaced, so that the pool does
                // not grow beyond the number of concurrent requests.
                return None;
            }
            let is_idle =
                if is_safe { connection.is_idle() } else { connection.is_idle_in_kernel() };
            if is_idle {
                return Some(connection);
            }
        }
        None
    }

    /// Returns the shared HTTP/2 connection to an upstream, opening it if needed.
    pub(crate) async fn http2(
        &self,
        key: &UpstreamKey,
        connector: Connector<'_>,
    ) -> io::Result<PooledConnection<Http2>> {
        if let Some(sender) = self.http2.borrow().get(key)
            && !sender.is_closed()
        {
            return Ok(PooledConnection { connection: sender.clone(), is_reused: true });
        }
        let sender = Box::pin(http2_handshake(connector.connect(key, true).await?)).await?;
        self.http2.borrow_mut().insert(key.clone(), sender.clone());
        Ok(PooledConnection { connection: sender, is_reused: false })
    }

    fn put(&self, key: UpstreamKey, idle: Idle) {
        // The replica may have left the table during the request.
        if !self.known.borrow().contains(&key.to.ip()) {
            return;
        }
        let mut pools = self.idle.borrow_mut();
        let all = pools.entry(key).or_default();
        if all.len() < MAX_IDLE_CONNECTIONS {
            all.push(idle);
        }
    }

    /// Closes idle connections to replicas that are no longer in the table.
    pub(crate) fn prune(&self, table: &Table) {
        let endpoints = table.services.values().flat_map(|service| &service.endpoints);
        let known: BTreeSet<IpAddr> = endpoints.map(|endpoint| endpoint.address.into()).collect();
        self.idle.borrow_mut().retain(|key, _| known.contains(&key.to.ip()));
        self.http2.borrow_mut().retain(|key, _| known.contains(&key.to.ip()));
        self.known.replace(known);
    }

    /// Drops closed and expired connections. Called periodically.
    pub(crate) fn sweep(&self) {
        let now = self.clock.mono();
        self.idle.borrow_mut().retain(|_, all| {
            all.retain(|idle| now.since(idle.since) <= idle.max_idle && idle.connection.is_idle());
            !all.is_empty()
        });
        self.http2.borrow_mut().retain(|_, sender| !sender.is_closed());
    }
}

async fn http2_handshake(stream: MaybeTlsStream) -> io::Result<Http2> {
    let (sender, connection) = http2::Builder::new(LocalExecutor)
        .timer(TokioTimer::new())
        .initial_stream_window_size(256 * 1024)
        .initial_connection_window_size(1024 * 1024)
        .max_header_list_size(64 * 1024)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    spawn_local(task::isolated("http2-upstream", async move {
        let _ = connection.await;
    }));
    Ok(sender)
}
