//! The layer 4 load balancer: forwards TCP connections and UDP sessions on published ports to ready
//! replicas on any node.

mod copy;
mod counters;
mod dns_port;
mod flow;
mod listener;
mod node;
mod proxy_protocol;
mod store;
mod sys;
mod tcp;
mod traffic;
mod udp;

use crate::bind_error;
use crate::holds::{HoldCounts, Holds};
use arc_swap::ArcSwap;
use counters::Counters;
pub use counters::PortCounts;
pub use flow::Flow;
use jaco_ingress_core::{ListenKey, ListenKind, SessionGroup, Table};
use jaco_kit::descriptors::Purpose;
use jaco_kit::{Branch, Clock, DriverQueue, Entropy, task};
use jaco_model::request_hold::Quiesce;
use jaco_model::spec::{PortSpec, Protocol};
use listener::Listener;
use node::NodePorts;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
pub use store::PortStore;
pub(crate) use tcp::Handover;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::Instant;

/// An error from starting the port balancer.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the port balancer")]
pub struct L4Error(#[from] io::Error);

/// A cloneable handle to the port balancer's thread. Dropping the last clone closes all sockets and
/// connections.
#[derive(Clone, Debug)]
pub struct L4 {
    commands: DriverQueue<ListenKey, Command>,
    newest_table: Arc<ArcSwap<Table>>,
    counters: SharedCounters,
    holds: Arc<Holds>,
}

type SharedCounters = Arc<Mutex<BTreeMap<ListenKey, Arc<Counters>>>>;
type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Open ports and waiting commands together: enough to open all ports of both protocols at once.
const QUEUE_CAPACITY: usize = 4 << 16;

/// Time that the store gets to close its copy of a socket, before the port is bound again.
const RELEASE_DELAY: Duration = Duration::from_millis(250);

/// Silence after which [`L4::settle`] takes a connection for idle.
const SETTLE_PAUSE: Duration = Duration::from_secs(1);
/// Time that [`L4::stop`] waits for the replies to the last datagrams.
const LAST_REPLIES: Duration = Duration::from_millis(500);

enum Command {
    Open(ListenKey, Done),
    Close(ListenKey),
    TakeOver(ListenKey, Handover),
    /// Only wakes the balancer, which looks at the table before every command. So a full queue may
    /// drop it.
    TableChanged,
    Retire(oneshot::Sender<Vec<Flow>>),
    InheritFlows(Vec<Flow>),
    CountConnections(oneshot::Sender<u64>),
    Settle(Duration, oneshot::Sender<()>),
    Stop(Duration, oneshot::Sender<()>),
}

impl L4 {
    /// Starts the thread. Connections need two file descriptors each and may use half of
    /// those of the ingress.
    ///
    /// # Errors
    /// Fails if the thread or runtime cannot be created, or randomness is unavailable.
    pub fn start() -> Result<L4, L4Error> {
        L4::spawn(default_limit(), None)
    }

    /// Like [`L4::start`], with sockets that outlive the process in `store`.
    ///
    /// # Errors
    /// See [`L4::start`].
    pub fn start_in(store: Arc<dyn PortStore>) -> Result<L4, L4Error> {
        L4::spawn(default_limit(), Some(store))
    }

    /// Like [`L4::start`], with a limit on the connections and sessions of all ports together.
    ///
    /// # Errors
    /// See [`L4::start`].
    pub fn start_with(max: u64) -> Result<L4, L4Error> {
        L4::spawn(max, None)
    }

    fn spawn(max: u64, store: Option<Arc<dyn PortStore>>) -> Result<L4, L4Error> {
        let (commands, inbox) = DriverQueue::new(QUEUE_CAPACITY);
        let holds = Arc::new(Holds::new(Clock::new(), usize::try_from(max).unwrap_or(usize::MAX)));
        let handle = L4 {
            commands,
            newest_table: Arc::default(),
            counters: Arc::default(),
            holds: holds.clone(),
        };
        let seed = Entropy.seed()?;
        let published = handle.counters.clone();
        let newest_table = handle.newest_table.clone();
        task::event_loop(Branch::Network, "ingress-l4", move || {
            let balancer = Balancer {
                seed,
                published,
                newest_table,
                table: Arc::default(),
                node: Rc::new(NodePorts::new(max, store, holds)),
                open: BTreeMap::new(),
                released: BTreeMap::new(),
            };
            balancer.run(inbox)
        })?;
        Ok(handle)
    }

    /// Opens a port unless it is already open. `done` must not block. It runs on the balancer's
    /// thread, or at once with an error if the queue is full.
    ///
    /// A port on all addresses has several sockets. If only some of them open, they serve, the
    /// result is the error of another one, and the next call tries that one again.
    pub fn open(&self, key: ListenKey, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        match self.commands.reserve_opening(key) {
            Ok(opening) => opening.send(Command::Open(key, Box::new(done))),
            Err(full) => done(Err(io::Error::other(full))),
        }
    }

    /// Forwards a connection accepted by the HTTP proxy to a replica of this port. A full queue
    /// closes it.
    pub(crate) fn take_over(&self, key: ListenKey, handover: Handover) {
        self.commands.offer(Command::TakeOver(key, handover));
    }

    /// Closes a port. TCP connections continue for the service's `drain_timeout`.
    pub fn close(&self, key: ListenKey) {
        self.commands.close(&key, Command::Close(key));
    }

    /// Replaces the table. Connections to removed replicas continue for the service's
    /// `drain_timeout`; UDP sessions move with their next datagram.
    pub fn serve(&self, table: Arc<Table>) {
        self.newest_table.store(table);
        self.commands.offer(Command::TableChanged);
    }

    /// Holds or releases the new TCP connections that a planned stop affects.
    pub fn quiesce(&self, call: &Quiesce) {
        self.holds.quiesce(call);
    }

    /// Closes all sockets and returns the UDP sessions, for the next proxy. TCP connections go on.
    pub async fn retire(&self) -> Vec<Flow> {
        self.holds.expire_all();
        let (done, flows) = oneshot::channel();
        self.commands.send(Command::Retire(done)).await;
        flows.await.unwrap_or_default()
    }

    /// Keeps the sessions of a retired proxy until their ports are opened, and drops earlier ones.
    pub async fn inherit_flows(&self, flows: Vec<Flow>) {
        self.commands.send(Command::InheritFlows(flows)).await;
    }

    /// Returns when all earlier calls have taken effect.
    pub async fn flush(&self) {
        self.connections().await;
    }

    /// Returns the number of TCP connections.
    pub async fn connections(&self) -> u64 {
        let (done, count) = oneshot::channel();
        self.commands.send(Command::CountConnections(done)).await;
        count.await.unwrap_or_default()
    }

    /// Waits up to `within` until each TCP connection that is open now has ended or become idle. The
    /// ports stay open.
    pub async fn settle(&self, within: Duration) {
        self.holds.expire_all();
        let (done, settled) = oneshot::channel();
        self.commands.send(Command::Settle(within, done)).await;
        // An error means that the thread has already exited.
        let _ = settled.await;
    }

    /// Closes all ports and then all connections; the store keeps its sockets. Connections that
    /// began after [`L4::settle`] and are in use get `within` to finish.
    pub async fn stop(&self, within: Duration) {
        self.holds.expire_all();
        let (done, stopped) = oneshot::channel();
        self.commands.send(Command::Stop(within, done)).await;
        // An error means that the thread has already exited.
        let _ = stopped.await;
    }

    /// Returns the counters of the open listeners.
    pub fn counts(&self) -> BTreeMap<ListenKey, PortCounts> {
        let published = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
        published.iter().map(|(key, counters)| (*key, counters.counts())).collect()
    }

    /// Returns the counts of the services that have had a held connection, by `<dep>/<service>`.
    pub fn hold_counts(&self) -> Vec<(String, HoldCounts)> {
        self.holds.counts()
    }
}

fn default_limit() -> u64 {
    Purpose::Ingress.ceiling() / 4
}

/// The state of the balancer's thread.
struct Balancer {
    seed: u64,
    published: SharedCounters,
    newest_table: Arc<ArcSwap<Table>>,
    /// The table that the listeners have.
    table: Arc<Table>,
    node: Rc<NodePorts>,
    open: BTreeMap<ListenKey, OpenPort>,
    /// Port numbers that left the store, and the time at which each is free.
    released: BTreeMap<u16, Instant>,
}

/// A listener with at least one open socket.
struct OpenPort {
    listener: Rc<Listener>,
    /// The tasks that own the sockets.
    tasks: Vec<JoinHandle<()>>,
    /// The IPv6 side of a port on all addresses, until it is open.
    unbound_ipv6: Option<SocketAddr>,
}

impl OpenPort {
    /// Opens the socket without which the port is closed. A fallback port has none.
    fn new(listener: Rc<Listener>, protocol: Protocol) -> io::Result<OpenPort> {
        let key = listener.key;
        let mut port =
            OpenPort { listener: listener.clone(), tasks: Vec::new(), unbound_ipv6: None };
        if key.is_fallback() {
            return Ok(port);
        }
        if key.address.ip() != IpAddr::V4(Ipv4Addr::UNSPECIFIED) {
            port.tasks.push(serve(listener, protocol, key.address)?);
        } else if key.address.port() == PortSpec::DNS {
            port.tasks.push(dns_port::serve(listener, protocol)?);
        } else {
            port.tasks.push(serve(listener, protocol, key.address)?);
            port.unbound_ipv6 = Some((Ipv6Addr::UNSPECIFIED, key.address.port()).into());
        }
        Ok(port)
    }

    /// Opens the IPv6 side if it is missing. Fails while any socket of the port is closed.
    fn complete(&mut self, protocol: Protocol) -> io::Result<()> {
        if let Some(address) = self.listener.held_address.get() {
            return Err(bind_error::of_part(address, &Errno::ADDRINUSE.into()));
        }
        let Some(address) = self.unbound_ipv6 else { return Ok(()) };
        match serve(self.listener.clone(), protocol, address) {
            Ok(task) => self.tasks.push(task),
            // This kernel has no IPv6.
            Err(error) if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) => {}
            Err(error) => return Err(bind_error::of_part(address, &error)),
        }
        self.unbound_ipv6 = None;
        Ok(())
    }

    async fn close_sockets(&mut self) {
        for task in self.tasks.drain(..) {
            task.abort();
            // The socket is only released once the aborted task has been dropped.
            let _ = task.await;
        }
    }
}

impl Balancer {
    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        while let Some(command) = inbox.recv().await {
            self.apply_newest_table().await;
            match command {
                Command::Open(key, done) => {
                    let free_at = self.released.remove(&key.address.port());
                    if let Some(free_at) = free_at.filter(|at| *at > Instant::now()) {
                        tokio::time::sleep_until(free_at).await;
                    }
                    done(self.open(key));
                }
                Command::Close(key) => {
                    if let Some(listener) = self.close(key).await
                        && self.node.store.is_some()
                    {
                        listener.release_sockets(|_| true);
                        self.released.insert(key.address.port(), Instant::now() + RELEASE_DELAY);
                    }
                }
                Command::TakeOver(key, handover) => {
                    if self.open(key).is_ok()
                        && let Some(OpenPort { listener, .. }) = self.open.get(&key)
                    {
                        tcp::take_over(listener, handover);
                    }
                }
                Command::Retire(done) => drop(done.send(self.retire().await)),
                Command::InheritFlows(flows) => self.node.inherited.replace(flows),
                Command::CountConnections(done) => _ = done.send(self.node.tcp_connections()),
                Command::Settle(within, done) => {
                    let node = self.node.clone();
                    spawn_local(task::isolated("tcp-settling", async move {
                        node.tcp.settle(within, SETTLE_PAUSE).await;
                        let _ = done.send(());
                    }));
                }
                Command::Stop(within, done) => {
                    self.stop(within).await;
                    let _ = done.send(());
                    return;
                }
                Command::TableChanged => {}
            }
        }
    }

    async fn apply_newest_table(&mut self) {
        let table = self.newest_table.load_full();
        if Arc::ptr_eq(&table, &self.table) {
            return;
        }
        self.node.holds.serve(&table, || {
            for OpenPort { listener, .. } in self.open.values() {
                listener.serve(table.clone());
            }
        });
        // Fallback ports are opened on demand, so the core never closes them.
        self.close_all(|key| key.is_fallback() && !table.ports.contains_key(key)).await;
        self.table = table;
    }

    fn open(&mut self, key: ListenKey) -> io::Result<()> {
        let ListenKind::Port(protocol) = key.kind else {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a published port"));
        };
        if let Some(port) = self.open.get_mut(&key) {
            return port.complete(protocol);
        }
        let listener = Listener::new(key, self.table.clone(), self.seed, self.node.clone());
        let mut port = OpenPort::new(Rc::new(listener), protocol)?;
        let completed = port.complete(protocol);
        self.publish_counters(key, Some(port.listener.counters.clone()));
        self.open.insert(key, port);
        completed
    }

    /// Returns when the sockets are closed, so that they can be opened again.
    async fn close(&mut self, key: ListenKey) -> Option<Rc<Listener>> {
        let mut port = self.open.remove(&key)?;
        port.close_sockets().await;
        self.publish_counters(key, None);
        port.listener.close();
        Some(port.listener)
    }

    /// Closes the sockets but keeps the listeners, which drain the connections to removed replicas.
    async fn retire(&mut self) -> Vec<Flow> {
        // From here on no datagram is read, so each one is either relayed or left to the successor.
        self.node.is_stopping.set(true);
        let flows = udp::take_flows(&self.node);
        for port in self.open.values_mut() {
            port.close_sockets().await;
        }
        flows
    }

    async fn stop(&mut self, within: Duration) {
        let node = self.node.clone();
        node.is_stopping.set(true);
        self.close_all(|key| key.kind == ListenKind::Port(Protocol::Tcp)).await;
        let has_sessions = node.udp.borrow().count(SessionGroup::Node) > 0;
        let replies = if has_sessions { within.min(LAST_REPLIES) } else { Duration::ZERO };
        tokio::join!(node.tcp.settle(within, SETTLE_PAUSE), tokio::time::sleep(replies));
        self.close_all(|_| true).await;
    }

    async fn close_all(&mut self, select: impl Fn(&ListenKey) -> bool) {
        let keys: Vec<ListenKey> = self.open.keys().copied().filter(select).collect();
        for key in keys {
            self.close(key).await;
        }
    }

    fn publish_counters(&self, key: ListenKey, counters: Option<Arc<Counters>>) {
        let mut published = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        match counters {
            Some(counters) => published.insert(key, counters),
            None => published.remove(&key),
        };
    }
}

/// Opens a socket and serves it on a task of its own.
fn serve(
    listener: Rc<Listener>,
    protocol: Protocol,
    address: SocketAddr,
) -> io::Result<JoinHandle<()>> {
    Ok(match protocol {
        Protocol::Tcp => {
            spawn_listener(tcp::serve(listener.clone(), tcp::open(&listener, address)?))
        }
        Protocol::Udp => {
            spawn_listener(udp::serve(listener.clone(), udp::open(&listener, address)?))
        }
    })
}

fn spawn_listener(serve: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    spawn_local(task::essential(Branch::Network, "port-listener", serve))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_fails_an_opening_and_keeps_the_closing_and_the_newest_table() {
        let (commands, mut inbox) = DriverQueue::new(2);
        let holds = Arc::new(Holds::new(Clock::new(), 0));
        let l4 = L4 { commands, newest_table: Arc::default(), counters: Arc::default(), holds };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 5432));
        let key = ListenKey { kind: ListenKind::Port(Protocol::Tcp), address };
        let (done, mut refused) = oneshot::channel();
        let table = Arc::new(Table::default());
        l4.open(key, drop);
        l4.open(key, |result| done.send(result).unwrap());
        l4.serve(table.clone());
        l4.close(key);
        assert!(refused.try_recv().unwrap().is_err());
        assert!(Arc::ptr_eq(&l4.newest_table.load_full(), &table));
        assert!(matches!(inbox.try_recv(), Ok(Command::Open(..))));
        assert!(matches!(inbox.try_recv(), Ok(Command::Close(_))));
    }
}
