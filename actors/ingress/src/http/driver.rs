//! Starts the proxy's worker threads and applies the effects of the ingress core to them.

use super::access::Access;
use super::auth::Passwords;
use super::certificates::Certificates;
use super::counters::{Counters, Counts, Rejections, count};
use super::crowd::{self, Crowd};
use super::loads::Loads;
use super::meter::Requests;
use super::reading::Meters;
use super::secure::Secure;
use super::tickets::Tickets;
use super::worker::{self, Order};
use crate::{L4, socket_fault};
use arc_swap::ArcSwap;
use ipnet::IpNet;
use jaco_ingress_core::{Effect, Input, ListenKey, ListenKind, Site, Table};
use jaco_kit::{Clock, Seeds};
use jaco_model::spec::AccessLog;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// More than the 600 s of Google's load balancers, which cannot be changed.
const PROXY_IDLE_TIMEOUT: Duration = Duration::from_secs(620);

/// Settings of the proxy, fixed at startup.
#[derive(Clone, Debug)]
pub struct Config {
    /// Number of worker threads, at least one.
    pub workers: usize,
    pub clock: Clock,
    /// Lower-case hostnames under which the health endpoint is served.
    pub names: Vec<String>,
    /// Proxies whose forwarding headers are trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// Load balancers that must send a PROXY protocol header.
    pub proxy_protocol: Vec<IpNet>,
    /// Access log mode for routes that do not set one.
    pub access_log: AccessLog,
    /// `None` writes the access log to the daemon's log.
    pub access_log_file: Option<PathBuf>,
    /// Time to complete a request head, and to start the first request.
    pub header_timeout: Duration,
    /// Key for sticky session cookies. It must be equal on all nodes.
    pub cookie_key: [u8; 32],
    /// Maximum time between two requests on a connection.
    pub idle_timeout: Duration,
    /// Idle timeout for connections from `trusted_proxies` and `proxy_protocol`. Load balancers
    /// reuse a connection until their own timeout, and respond with 502 if it was closed earlier.
    pub proxy_idle_timeout: Duration,
    /// Time after which a client that accepts no data is disconnected (`TCP_USER_TIMEOUT`).
    pub stalled: Duration,
    pub connections: crowd::Limits,
    /// Number of requests after which a connection is closed.
    pub requests_per_connection: u64,
    /// Maximum lag of a request body behind its route's minimum rate. It tolerates scripts with
    /// sparse output but ends slow POST attacks.
    pub slow_body: Duration,
    /// Time to wait for an upstream's `100 Continue` before sending the body anyway.
    pub replica_thinks: Duration,
    /// Root certificates for verifying upstreams; `None` uses the system's trust store.
    pub upstream_roots: Option<rustls::RootCertStore>,
    /// The balancer that takes over TLS connections for a service that publishes port 443.
    pub passthrough: Option<L4>,
}

impl Config {
    /// Returns the default settings.
    pub fn new(clock: Clock) -> Config {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Config {
            workers: cores.min(4),
            clock,
            names: Vec::new(),
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            access_log: AccessLog::Errors,
            access_log_file: None,
            cookie_key: [0; 32],
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(75),
            proxy_idle_timeout: PROXY_IDLE_TIMEOUT,
            stalled: Duration::from_secs(60),
            connections: crowd::Limits::default(),
            requests_per_connection: 10_000,
            slow_body: Duration::from_secs(300),
            replica_thinks: Duration::from_secs(1),
            upstream_roots: None,
            passthrough: None,
        }
    }
}

/// An error from starting the proxy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Creating a thread or runtime, or reading random bytes, failed.
    #[error("cannot start the proxy")]
    System(#[from] io::Error),
    /// rustls rejected the configuration.
    #[error("cannot set TLS up")]
    Tls(#[from] rustls::Error),
}

/// The status that the health endpoint reports to load balancers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Health {
    /// No routing table has arrived yet.
    Starting,
    Ready,
    /// The proxy is shutting down.
    Draining,
}

/// The stage of graceful shutdown.
#[derive(Clone, Copy, Debug)]
pub(super) enum Phase {
    Serving,
    /// New connections are still served, but clients are asked to disconnect.
    Draining,
    /// The listeners are closed. Active requests have this long to finish.
    Stopping(Duration),
}

impl Phase {
    /// Completes when the proxy stops accepting connections.
    pub(super) async fn stopping(mut phase: watch::Receiver<Phase>) {
        // An error means that all handles were dropped, which also stops the proxy.
        let _ = phase.wait_for(|phase| matches!(phase, Phase::Stopping(_))).await;
    }

    /// Completes when the proxy starts draining or stopping.
    pub(super) async fn draining(mut phase: watch::Receiver<Phase>) {
        let _ = phase.wait_for(|phase| !matches!(phase, Phase::Serving)).await;
    }
}

/// State shared by all workers.
pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) table: ArcSwap<Table>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) tickets: Arc<Tickets>,
    pub(super) counters: Counters,
    /// Metrics of requests that matched no route.
    pub(super) strangers: Requests,
    pub(super) rejections: Rejections,
    pub(super) access: Access,
    pub(super) loads: Loads,
    pub(super) passwords: Passwords,
    pub(super) crowd: Arc<Crowd>,
    pub(super) secure: Secure,
    health: AtomicU8,
}

impl Shared {
    pub(super) fn health(&self) -> Health {
        match self.health.load(Ordering::Relaxed) {
            0 => Health::Starting,
            1 => Health::Ready,
            _ => Health::Draining,
        }
    }

    fn set_health(&self, health: Health) {
        self.health.store(health as u8, Ordering::Relaxed);
    }
}

/// Entry point for starting the proxy.
#[derive(Debug)]
pub struct Driver;

/// A cloneable handle to a running proxy. Dropping the last clone closes the sockets.
#[derive(Clone)]
pub struct DriverHandle {
    shared: Arc<Shared>,
    workers: Vec<mpsc::UnboundedSender<Order>>,
    /// Sockets in use; the workers have duplicates.
    open: Arc<Mutex<BTreeMap<ListenKey, TcpListener>>>,
    /// Inherited sockets that are not in use yet.
    adopted: Arc<Mutex<BTreeMap<ListenKey, TcpListener>>>,
    deliver: Arc<Mutex<dyn Fn(Input) + Send>>,
    phase: Arc<watch::Sender<Phase>>,
}

impl Driver {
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
        let crowd = Arc::new(Crowd::new(config.connections));
        let secure = Secure::new(config.upstream_roots.clone())?;
        let tickets = Arc::new(Tickets::new(config.clock));
        let access = Access::open(config.access_log_file.as_deref());
        let certificates = Arc::new(Certificates::new(config.clock));
        let shared = Arc::new(Shared {
            config,
            crowd,
            secure,
            table: ArcSwap::default(),
            certificates,
            tickets,
            counters: Counters::default(),
            strangers: Requests::default(),
            rejections: Rejections::default(),
            access,
            loads: Loads::default(),
            passwords: Passwords::new(Seeds.bytes()?),
            health: AtomicU8::new(Health::Starting as u8),
        });
        let (sender, phase) = watch::channel(Phase::Serving);
        let mut workers = Vec::new();
        for _ in 0..count {
            let (orders, inbox) = mpsc::unbounded_channel();
            worker::start(shared.clone(), inbox, phase.clone(), Seeds.seed()?)?;
            workers.push(orders);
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
}

impl DriverHandle {
    /// Performs an effect. A new table applies immediately, and the result of a `Listen` is
    /// delivered before this returns. Effects for published ports are ignored; they belong to
    /// [`crate::L4`].
    pub fn run(&self, effect: Effect) {
        match effect {
            Effect::Serve(table) => self.serve(table),
            Effect::Listen { op, key } if is_ours(&key) => {
                let result = self.listen(key).map_err(|error| socket_fault(&error));
                let deliver = self.deliver.lock().unwrap_or_else(PoisonError::into_inner);
                deliver(Input::Listening { op, result });
            }
            Effect::Unlisten { key } if is_ours(&key) => {
                self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
                self.tell(|| Order::Unlisten(key));
            }
            Effect::Listen { .. } | Effect::Unlisten { .. } | Effect::ShowClosed(_) => {}
        }
    }

    fn serve(&self, table: Arc<Table>) {
        // Load the certificates first, so that no new route is visible without its certificate.
        self.shared.certificates.load(&table);
        self.shared.tickets.keep(table.ticket_secret.clone());
        self.shared.loads.keep(&table);
        self.shared.table.store(table);
        count(&self.shared.counters.swaps);
        if self.shared.health() == Health::Starting {
            self.shared.set_health(Health::Ready);
        }
        self.tell(|| Order::Swapped);
    }

    fn listen(&self, key: ListenKey) -> io::Result<()> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if open.contains_key(&key) {
            return Ok(());
        }
        let adopted = self.adopted.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
        let listener = match adopted {
            Some(listener) => listener,
            None => bind(key.address)?,
        };
        // Duplicate before sending, so that a failure leaves no worker listening.
        let clones: Vec<_> =
            self.workers.iter().map(|_| listener.try_clone()).collect::<Result<_, _>>()?;
        for (worker, listener) in self.workers.iter().zip(clones) {
            // A worker lives as long as a handle does.
            let _ = worker.send(Order::Listen(key, listener));
        }
        open.insert(key, listener);
        Ok(())
    }

    /// Registers an inherited socket, which a later `Listen` uses instead of binding. Until then,
    /// connections wait in its accept queue.
    pub fn adopt(&self, key: ListenKey, listener: TcpListener) {
        if let Err(error) = listener.set_nonblocking(true) {
            return tracing::warn!(%error, "cannot use a socket that was open before");
        }
        self.adopted.lock().unwrap_or_else(PoisonError::into_inner).insert(key, listener);
    }

    /// Duplicates a listening socket, so that it can outlive this process.
    pub fn socket(&self, key: ListenKey) -> Option<OwnedFd> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        Some(open.get(&key)?.try_clone().ok()?.into())
    }

    fn tell(&self, order: impl Fn() -> Order) {
        for worker in &self.workers {
            let _ = worker.send(order());
        }
    }

    /// Sockets that are open.
    pub fn open(&self) -> BTreeSet<ListenKey> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// Returns the virtual host that serves `host`: the exact name, its wildcard or the catch-all.
    //~ virtual_host
    pub fn site(&self, host: &str) -> Option<Arc<Site>> {
        self.shared.table.load().site(host).cloned()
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
    //~ stats_reader
    pub fn meters(&self) -> Meters {
        Meters(self.shared.clone())
    }

    /// Returns the proxy-wide counters.
    pub fn counts(&self) -> Counts {
        self.shared.counters.counts()
    }

    /// Returns true if the proxy has a route and an open socket.
    pub fn serves(&self) -> bool {
        let is_open = !self.open.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        is_open && !self.shared.table.load().sites.is_empty()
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

fn is_ours(key: &ListenKey) -> bool {
    matches!(key.kind, ListenKind::Http | ListenKind::Https)
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, None)?;
    // Allows binding while old connections are in `TIME_WAIT`. Unlike `SO_REUSEPORT`, it does not
    // share the port.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1024)?;
    Ok(socket.into())
}
