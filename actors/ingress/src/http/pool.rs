//! Per-worker pool of upstream connections.

use super::body::Body;
use super::http2::Local;
use super::replica::{Scratch, Wire};
use super::secure::{Knock, Line, Way};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_ingress_core::Table;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::Instant;

/// Maximum idle HTTP/1 connections per upstream.
const IDLE: usize = 128;
/// Idle timeout of pooled connections. An upstream's `Keep-Alive` header can only shorten it.
const IDLE_FOR: Duration = Duration::from_secs(60);
/// Subtracted from the upstream's `Keep-Alive` timeout, up to half of that timeout.
const MARGIN: Duration = Duration::from_secs(1);
/// Maximum idle time of a connection that is reused for a request that cannot be retried.
///
/// If the upstream closes the connection at that moment, the outcome of the request is unknown. Few
/// servers time out within a second and practically none within 100 ms, which leaves room for
/// network delay. At lower request rates, a new connection per request costs little.
const JUST_NOW: Duration = Duration::from_millis(20);

type Http2 = http2::SendRequest<Body>;

/// A connection checked out for a request.
pub(super) struct Lease<C> {
    pub(super) connection: C,
    pub(super) is_reused: bool,
}

struct Idle {
    wire: Wire,
    since: Instant,
    longest: Duration,
}

/// Idle HTTP/1 connections and multiplexed HTTP/2 connections, by upstream.
#[derive(Default)]
pub(super) struct Pool {
    idle: RefCell<BTreeMap<Way, Vec<Idle>>>,
    shared: RefCell<BTreeMap<Way, Http2>>,
    /// Addresses of the replicas in the current table.
    known: RefCell<BTreeSet<IpAddr>>,
    scratch: Scratch,
}

/// Returns a connection to the pool after its request.
pub(super) struct Home {
    pool: Rc<Pool>,
    way: Way,
    /// Idle timeout of the returned connection.
    longest: Duration,
}

impl Home {
    pub(super) fn new(pool: Rc<Pool>, way: Way) -> Home {
        Home { pool, way, longest: IDLE_FOR }
    }

    /// Applies the timeout from the upstream's `Keep-Alive` header.
    pub(super) fn keep_for(&mut self, told: Duration) {
        let longest = told.saturating_sub(MARGIN.min(told / 2));
        self.longest = longest.clamp(JUST_NOW, IDLE_FOR);
    }

    /// Returns a connection whose request and response are both complete.
    pub(super) fn take_back(self, wire: Wire) {
        let Home { pool, way, longest } = self;
        pool.put(way, Idle { wire, since: Instant::now(), longest });
    }

    /// Returns the worker's scratch buffers.
    pub(super) fn scratch(&self) -> &Scratch {
        &self.pool.scratch
    }
}

impl Pool {
    /// Returns an idle HTTP/1 connection or opens a new one. `is_safe` is true if the request may
    /// be retried.
    pub(super) async fn http1(
        &self,
        way: &Way,
        knock: Knock<'_>,
        now: Instant,
        is_safe: bool,
    ) -> io::Result<Lease<Wire>> {
        if let Some(connection) = self.take(way, now, is_safe) {
            return Ok(Lease { connection, is_reused: true });
        }
        let connection = Wire::new(knock.at(way, false).await?);
        Ok(Lease { connection, is_reused: false })
    }

    /// Takes the most recently used connection that is still usable for the request.
    fn take(&self, way: &Way, now: Instant, is_safe: bool) -> Option<Wire> {
        let mut idle = self.idle.borrow_mut();
        let all = idle.get_mut(way)?;
        while let Some(Idle { wire, since, longest }) = all.pop() {
            let longest = if is_safe { longest } else { JUST_NOW };
            if now.saturating_duration_since(since) > longest {
                // The rest are even older. This one is dropped and replaced, so that the pool does
                // not grow beyond the number of concurrent requests.
                return None;
            }
            let is_quiet = if is_safe { wire.is_quiet() } else { wire.is_quiet_now() };
            if is_quiet {
                return Some(wire);
            }
        }
        None
    }

    /// Returns the shared HTTP/2 connection to an upstream, opening it if needed.
    pub(super) async fn http2(&self, way: &Way, knock: Knock<'_>) -> io::Result<Lease<Http2>> {
        if let Some(sender) = self.shared.borrow().get(way)
            && !sender.is_closed()
        {
            return Ok(Lease { connection: sender.clone(), is_reused: true });
        }
        let sender = http2_over(knock.at(way, true).await?).await?;
        self.shared.borrow_mut().insert(way.clone(), sender.clone());
        Ok(Lease { connection: sender, is_reused: false })
    }

    fn put(&self, way: Way, idle: Idle) {
        // The replica may have left the table during the request.
        if !self.known.borrow().contains(&way.to.ip()) {
            return;
        }
        let mut pools = self.idle.borrow_mut();
        let all = pools.entry(way).or_default();
        if all.len() < IDLE {
            all.push(idle);
        }
    }

    /// Closes idle connections to replicas that are no longer in the table.
    pub(super) fn keep(&self, table: &Table) {
        let endpoints = table.services.values().flat_map(|service| &service.endpoints);
        let known: BTreeSet<IpAddr> = endpoints.map(|endpoint| endpoint.address.into()).collect();
        self.idle.borrow_mut().retain(|way, _| known.contains(&way.to.ip()));
        self.shared.borrow_mut().retain(|way, _| known.contains(&way.to.ip()));
        self.known.replace(known);
    }

    /// Drops closed and expired connections. Called periodically.
    pub(super) fn sweep(&self) {
        let now = Instant::now();
        self.idle.borrow_mut().retain(|_, all| {
            all.retain(|idle| {
                now.saturating_duration_since(idle.since) <= idle.longest && idle.wire.is_quiet()
            });
            !all.is_empty()
        });
        self.shared.borrow_mut().retain(|_, sender| !sender.is_closed());
    }
}

async fn http2_over(line: Line) -> io::Result<Http2> {
    let (sender, connection) = http2::Builder::new(Local)
        .timer(TokioTimer::new())
        .initial_stream_window_size(256 * 1024)
        .initial_connection_window_size(1024 * 1024)
        .max_header_list_size(64 * 1024)
        .handshake(TokioIo::new(line))
        .await
        .map_err(io::Error::other)?;
    spawn_local(async move {
        let _ = connection.await;
    });
    Ok(sender)
}
