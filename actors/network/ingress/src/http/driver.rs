//! Starts the proxy's worker threads and passes them the tables and the listening sockets.

use super::config::Config;
use super::downstream::connection_limits::ConnectionLimiter;
use super::lifecycle::{Error, Health, Phase};
use super::request::basic_auth::Authenticator;
use super::route_watch::RouteWatcher;
use super::shared::Shared;
use super::telemetry::access_log::AccessLogger;
use super::telemetry::counters::{Counters, Counts, Rejections, increment};
use super::telemetry::request_metrics::RequestMetrics;
use super::telemetry::stats::StatsReader;
use super::tls::certificates::CertificateResolver;
use super::tls::session_tickets::Ticketer;
use super::upstream::connect::UpstreamTls;
use super::upstream::registry::UpstreamRegistry;
use super::worker::{self, Command, Thread};
use crate::holds::Holds;
use crate::tcp_socket;
use arc_swap::ArcSwap;
use jaco_ingress_core::{ListenKey, Table};
use jaco_kit::{DriverQueue, Entropy};
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_model::spec::Protocol;
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::AtomicU8;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// Listening sockets and waiting commands of one worker together.
const QUEUE_CAPACITY: usize = 1_024;

/// A cloneable handle to a running proxy. Dropping the last clone closes the sockets.
#[derive(Clone)]
pub struct DriverHandle {
    shared: Arc<Shared>,
    workers: Vec<DriverQueue<ListenKey, Command>>,
    /// Sockets in use; the workers have duplicates.
    open: Arc<Mutex<BTreeMap<ListenKey, TcpListener>>>,
    phase: Arc<watch::Sender<Phase>>,
}

impl DriverHandle {
    /// Starts the threads.
    ///
    /// # Errors
    /// Fails if a thread, a runtime or the TLS configuration cannot be created, or randomness is
    /// unavailable.
    pub fn spawn(config: Config) -> Result<DriverHandle, Error> {
        DriverHandle::start(config, Thread::Own)
    }

    /// Starts the workers in the caller's `LocalSet`, so that a test controls their time.
    ///
    /// # Errors
    /// Like [`DriverHandle::spawn`].
    pub fn spawn_local(config: Config) -> Result<DriverHandle, Error> {
        DriverHandle::start(config, Thread::Current)
    }

    fn start(config: Config, thread: Thread) -> Result<DriverHandle, Error> {
        let count = config.workers.max(1);
        let limiter = Arc::new(ConnectionLimiter::new(config.connections));
        let upstream_tls = UpstreamTls::new(config.upstream_roots.as_deref())?;
        let tickets = Arc::new(Ticketer::new(config.clock));
        let access_log = AccessLogger::open(config.access_log_file.as_deref());
        let certificates = Arc::new(CertificateResolver::new(config.clock));
        let holds = Holds::new(config.clock, config.connections.node);
        let shared = Arc::new(Shared {
            config,
            holds,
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
            entry_phase: watch::Sender::new(Phase::Serving),
            health: AtomicU8::new(Health::Starting as u8),
        });
        let (sender, phase) = watch::channel(Phase::Serving);
        let mut workers = Vec::new();
        for _ in 0..count {
            let (commands, inbox) = DriverQueue::new(QUEUE_CAPACITY);
            worker::start(thread, shared.clone(), inbox, phase.clone(), Entropy.seed()?)?;
            workers.push(commands);
        }
        drop(phase);
        Ok(DriverHandle { shared, workers, open: Arc::default(), phase: Arc::new(sender) })
    }

    /// Replaces the routing table at once.
    pub fn serve(&self, table: Arc<Table>) {
        // Load the certificates first, so that no new route is visible without its certificate.
        self.shared.certificates.load(&table);
        self.shared.tickets.set_secret(table.ticket_secret.clone());
        self.shared.registry.prune(&table);
        self.shared.holds.serve(&table, || self.shared.table.store(table.clone()));
        increment(&self.shared.counters.swaps);
        if self.shared.health() == Health::Starting {
            self.shared.set_health(Health::Ready);
        }
        for worker in &self.workers {
            worker.offer(Command::TableChanged);
        }
    }

    /// Holds or releases the requests that a planned stop affects, and counts the running ones.
    pub fn quiesce(&self, call: &Quiesce) -> RunningRequests {
        self.shared.holds.quiesce(call)
    }

    /// Opens a listening socket, unless it is open.
    ///
    /// # Errors
    /// Fails if the address is not local or is in use.
    pub fn listen(&self, key: ListenKey) -> io::Result<()> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if open.contains_key(&key) {
            return Ok(());
        }
        let bind = || tcp_socket::listen(key.address).map(Into::into);
        let listener = TcpListener::from(match &self.shared.config.store {
            Some(store) => store.open((Protocol::Tcp, key.address), &bind)?,
            None => bind()?,
        });
        // Duplicate and reserve before sending, so that a failure leaves no worker listening.
        let clones: Vec<_> =
            self.workers.iter().map(|_| listener.try_clone()).collect::<Result<_, _>>()?;
        let openings = self.workers.iter().map(|worker| worker.reserve_opening(key));
        let openings: Vec<_> = openings.collect::<Result<_, _>>().map_err(io::Error::other)?;
        for (opening, listener) in openings.into_iter().zip(clones) {
            opening.send(Command::Listen(key.kind, listener));
        }
        open.insert(key, listener);
        Ok(())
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

    /// Creates the watcher of this proxy's routes. A second one would take requests from its counts.
    pub fn route_watcher(&self) -> RouteWatcher {
        RouteWatcher::new(self.shared.clone(), self.phase.clone())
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
        self.shared.holds.expire_all();
        self.shared.set_health(Health::Draining);
        for sender in [&*self.phase, &self.shared.entry_phase] {
            change_phase(sender, Phase::is_serving, Phase::Draining);
        }
    }

    /// Closes the connections to the entry's address after their running requests, and idle ones after
    /// `last_requests`. The caller must keep new ones from arriving.
    pub fn leave_entry(&self, last_requests: Duration) {
        let leaving = Phase::Leaving(Instant::now() + last_requests);
        change_phase(&self.shared.entry_phase, Phase::keeps_idle_connections, leaving);
    }

    /// Lets new connections to the entry's address stay open again.
    pub fn return_to_entry(&self) {
        let general = *self.phase.borrow();
        change_phase(&self.shared.entry_phase, |phase| matches!(phase, Phase::Leaving(_)), general);
    }

    /// Returns true if a connection or a tunnel is open at the entry's address.
    pub fn has_entry_connections(&self) -> bool {
        self.shared.entry_phase.receiver_count() > 0
    }

    pub fn has_held_requests(&self) -> bool {
        self.shared.holds.counts().iter().any(|(_, counts)| counts.waiting > 0)
    }

    /// Closes the listeners, and leaves the clients in their queues to the next proxy. Open
    /// connections are asked to close, and may begin requests for `last_requests`.
    pub async fn retire(&self, last_requests: Duration) {
        self.shared.holds.expire_all();
        self.open.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.set_phase(Phase::Retired(Instant::now() + last_requests));
        for worker in &self.workers {
            let (done, closed) = oneshot::channel();
            worker.send(Command::CloseListeners(done)).await;
            // An error means that the worker has exited.
            let _ = closed.await;
        }
    }

    /// Returns the number of open connections, including tunnels.
    pub fn connections(&self) -> u64 {
        // A tunnel keeps its permit, but leaves the counter. A connection over the limit has none.
        self.counts().open.max(self.shared.limiter.held() as u64)
    }

    /// Closes the listeners, ends tunnels and event streams, and gives active requests `within` to
    /// finish. Returns when all workers have exited.
    pub async fn stop(&self, within: Duration) {
        self.shared.holds.expire_all();
        self.shared.set_health(Health::Draining);
        self.set_phase(Phase::Stopping(within));
        self.open.lock().unwrap_or_else(PoisonError::into_inner).clear();
        // Each worker holds a receiver until it exits.
        self.phase.closed().await;
    }

    fn set_phase(&self, phase: Phase) {
        self.phase.send_replace(phase);
        self.shared.entry_phase.send_replace(phase);
    }
}

/// Enters the phase `next` if the present one `may_change`.
fn change_phase(sender: &watch::Sender<Phase>, may_change: fn(Phase) -> bool, next: Phase) {
    sender.send_if_modified(|phase| {
        let changes = may_change(*phase);
        if changes {
            *phase = next;
        }
        changes
    });
}

impl fmt::Debug for DriverHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverHandle").field("counts", &self.counts()).finish_non_exhaustive()
    }
}
