//! Starts the proxy's worker threads and applies the effects of the ingress core to them.

use super::config::Config;
use super::downstream::connection_limits::ConnectionLimiter;
use super::lifecycle::{Error, Health, Phase};
use super::request::basic_auth::Authenticator;
use super::shared::Shared;
use super::telemetry::access_log::AccessLogger;
use super::telemetry::counters::{Counters, Counts, Rejections, increment};
use super::telemetry::request_metrics::RequestMetrics;
use super::telemetry::stats::StatsReader;
use super::tls::certificates::CertificateResolver;
use super::tls::session_tickets::Ticketer;
use super::upstream::connect::UpstreamTls;
use super::upstream::registry::UpstreamRegistry;
use super::worker::{self, Command};
use crate::listen_error;
use crate::tcp_socket;
use arc_swap::ArcSwap;
use jaco_ingress_core::{Effect, Input, ListenKey, ListenKind, Table, VirtualHost};
use jaco_kit::{DriverQueue, Entropy};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::sync::atomic::AtomicU8;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Listening sockets and waiting commands of one worker together.
const QUEUE_CAPACITY: usize = 1_024;

/// A cloneable handle to a running proxy. Dropping the last clone closes the sockets.
#[derive(Clone)]
pub struct DriverHandle {
    shared: Arc<Shared>,
    workers: Vec<DriverQueue<ListenKey, Command>>,
    /// Sockets in use; the workers have duplicates.
    open: Arc<Mutex<BTreeMap<ListenKey, TcpListener>>>,
    /// Inherited sockets that are not in use yet.
    adopted: Arc<Mutex<BTreeMap<ListenKey, TcpListener>>>,
    deliver: Arc<Mutex<dyn Fn(Input) + Send>>,
    phase: Arc<watch::Sender<Phase>>,
}

impl DriverHandle {
    /// Starts the threads. Inputs go to `deliver`, which must not block.
    ///
    /// # Errors
    /// Fails if a thread, a runtime or the TLS configuration cannot be created, or randomness is
    /// unavailable.
    pub fn spawn(
        config: Config,
        deliver: impl Fn(Input) + Send + 'static,
    ) -> Result<DriverHandle, Error> {
        let count = config.workers.max(1);
        let limiter = Arc::new(ConnectionLimiter::new(config.connections));
        let upstream_tls = UpstreamTls::new(config.upstream_roots.as_deref())?;
        let tickets = Arc::new(Ticketer::new(config.clock));
        let access_log = AccessLogger::open(config.access_log_file.as_deref());
        let certificates = Arc::new(CertificateResolver::new(config.clock));
        let shared = Arc::new(Shared {
            config,
            limiter,
            upstream_tls,
            table: ArcSwap::default(),
            certificates,
            tickets,
            counters: Counters::default(),
            unrouted: RequestMetrics::default(),
            rejections: Rejections::default(),
            access_log,
            registry: UpstreamRegistry::default(),
            authenticator: Authenticator::new(Entropy.bytes()?),
            health: AtomicU8::new(Health::Starting as u8),
        });
        let (sender, phase) = watch::channel(Phase::Serving);
        let mut workers = Vec::new();
        for _ in 0..count {
            let (commands, inbox) = DriverQueue::new(QUEUE_CAPACITY);
            worker::start(shared.clone(), inbox, phase.clone(), Entropy.seed()?)?;
            workers.push(commands);
        }
        drop(phase);
        let deliver = Arc::new(Mutex::new(deliver));
        Ok(DriverHandle {
            shared,
            workers,
            open: Arc::default(),
            adopted: Arc::default(),
            deliver,
            phase: Arc::new(sender),
        })
    }

    /// Performs an effect. A new table applies immediately, and the result of a `Listen` is
    /// delivered before this returns. Effects for published ports are ignored; they belong to
    /// [`crate::L4`].
    pub fn run(&self, effect: Effect) {
        match effect {
            Effect::Serve(table) => self.serve(table),
            Effect::Listen { op, key } if is_http(&key) => {
                let result = self.listen(key).map_err(|error| listen_error(&error));
                let deliver = self.deliver.lock().unwrap_or_else(PoisonError::into_inner);
                deliver(Input::Listening { op, result });
            }
            Effect::Unlisten { key } if is_http(&key) => {
                self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
                self.unlisten(key);
            }
            Effect::Listen { .. } | Effect::Unlisten { .. } | Effect::ReportListenErrors(_) => {}
        }
    }

    fn serve(&self, table: Arc<Table>) {
        // Load the certificates first, so that no new route is visible without its certificate.
        self.shared.certificates.load(&table);
        self.shared.tickets.set_secret(table.ticket_secret.clone());
        self.shared.registry.prune(&table);
        self.shared.table.store(table);
        increment(&self.shared.counters.swaps);
        if self.shared.health() == Health::Starting {
            self.shared.set_health(Health::Ready);
        }
        for worker in &self.workers {
            worker.offer(Command::TableChanged);
        }
    }

    fn listen(&self, key: ListenKey) -> io::Result<()> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if open.contains_key(&key) {
            return Ok(());
        }
        let adopted = self.adopted.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
        let listener = match adopted {
            Some(listener) => listener,
            None => tcp_socket::listen(key.address)?,
        };
        // Duplicate and reserve before sending, so that a failure leaves no worker listening.
        let clones: Vec<_> =
            self.workers.iter().map(|_| listener.try_clone()).collect::<Result<_, _>>()?;
        let openings = self.workers.iter().map(|worker| worker.reserve_opening(key));
        let openings: Vec<_> = openings.collect::<Result<_, _>>().map_err(io::Error::other)?;
        for (opening, listener) in openings.into_iter().zip(clones) {
            opening.send(Command::Listen(key, listener));
        }
        open.insert(key, listener);
        Ok(())
    }

    /// Registers an inherited socket, which a later `Listen` uses instead of binding. Until then,
    /// connections wait in its accept queue.
    pub fn adopt(&self, key: ListenKey, listener: TcpListener) {
        if let Err(error) = listener.set_nonblocking(true) {
            return tracing::warn!(%error, "cannot use an inherited socket");
        }
        self.adopted.lock().unwrap_or_else(PoisonError::into_inner).insert(key, listener);
    }

    /// Duplicates a listening socket, so that it can outlive this process.
    pub fn socket(&self, key: ListenKey) -> Option<OwnedFd> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        Some(open.get(&key)?.try_clone().ok()?.into())
    }

    fn unlisten(&self, key: ListenKey) {
        for worker in &self.workers {
            worker.close(&key, Command::Unlisten(key));
        }
    }

    /// Sockets that are open.
    pub fn open(&self) -> BTreeSet<ListenKey> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// Returns the virtual host that serves `host`: the exact name, its wildcard or the catch-all.
    pub fn virtual_host(&self, host: &str) -> Option<Arc<VirtualHost>> {
        self.shared.table.load().virtual_host(host).cloned()
    }

    /// Returns the current routing table.
    pub fn table(&self) -> Arc<Table> {
        self.shared.table.load_full()
    }

    /// Returns the bound address of a socket, which differs from the key for port 0.
    pub fn address(&self, key: ListenKey) -> Option<SocketAddr> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.get(&key).and_then(|listener| listener.local_addr().ok())
    }

    /// Returns a reader of all statistics.
    pub fn stats_reader(&self) -> StatsReader {
        StatsReader(self.shared.clone())
    }

    /// Returns the proxy-wide counters.
    pub fn counts(&self) -> Counts {
        self.shared.counters.counts()
    }

    /// Returns true if the proxy has a route and an open socket.
    pub fn serves(&self) -> bool {
        let is_open = !self.open.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        is_open && !self.shared.table.load().virtual_hosts.is_empty()
    }

    /// Directs traffic away through the health endpoint, `Connection: close` and GOAWAY. New
    /// connections are still served.
    pub fn drain(&self) {
        self.shared.set_health(Health::Draining);
        self.phase.send_if_modified(|phase| {
            let begins = matches!(phase, Phase::Serving);
            if begins {
                *phase = Phase::Draining;
            }
            begins
        });
    }

    /// Closes the listeners, ends tunnels and event streams, and gives active requests `within` to
    /// finish. Returns when all workers have exited.
    pub async fn stop(&self, within: Duration) {
        self.shared.set_health(Health::Draining);
        self.phase.send_replace(Phase::Stopping(within));
        self.open.lock().unwrap_or_else(PoisonError::into_inner).clear();
        // Each worker holds a receiver until it exits.
        self.phase.closed().await;
    }
}

impl fmt::Debug for DriverHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverHandle").field("counts", &self.counts()).finish_non_exhaustive()
    }
}

fn is_http(key: &ListenKey) -> bool {
    matches!(key.kind, ListenKind::Http | ListenKind::Https)
}
