//! State of one published port: its sockets, connection counts per replica, limits and draining.

use super::counters::{Counters, add};
use super::node::NodePorts;
use crate::holds::Gate;
use jaco_ingress_core::{
    ConnectionAddrs, Endpoint, ListenKey, PortTarget, Service, Table, choose_for_port,
};
use jaco_kit_core::Mono;
use jaco_model::InstanceId;
use jaco_model::spec::{EntryAddress, Protocol};
use socket2::{Domain, Socket, Type};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Minimum time between two log lines about drops on one port.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// State shared by all tasks of a published port.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) key: ListenKey,
    pub(super) counters: Arc<Counters>,
    pub(super) node: Rc<NodePorts>,
    /// An address that other hosts reach, at which another process holds port 53.
    pub(super) held_address: Cell<Option<SocketAddr>>,
    /// Notified when a table has another entry.
    pub(super) entry_changed: Notify,
    /// The sockets that the store holds for this port.
    stored: RefCell<BTreeSet<(Protocol, SocketAddr)>>,
    table: RefCell<Arc<Table>>,
    replicas: RefCell<BTreeMap<InstanceId, Rc<ReplicaConnections>>>,
    tie_breaker: Cell<u64>,
    drain: Cell<Duration>,
    next_log: Cell<Mono>,
}

/// The connections of a listener to one replica.
#[derive(Debug)]
pub(super) struct ReplicaConnections {
    active: Cell<u32>,
    /// The drain timeout once the replica has been removed.
    draining: watch::Sender<Option<Duration>>,
}

/// Counts a connection or session until dropped.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    listener: Rc<Listener>,
    replica: Rc<ReplicaConnections>,
}

impl Listener {
    pub(super) fn new(
        key: ListenKey,
        table: Arc<Table>,
        seed: u64,
        node: Rc<NodePorts>,
    ) -> Listener {
        Listener {
            key,
            counters: Arc::default(),
            node,
            held_address: Cell::default(),
            entry_changed: Notify::new(),
            stored: RefCell::default(),
            table: RefCell::new(table),
            replicas: RefCell::default(),
            tie_breaker: Cell::new(seed),
            drain: Cell::new(Duration::from_secs(30)),
            next_log: Cell::default(),
        }
    }

    pub(super) fn entry(&self) -> Option<EntryAddress> {
        self.table.borrow().entry
    }

    /// Creates a socket for `address`. That of the entry can be bound while another node holds it,
    /// so that the port answers as soon as the address arrives.
    pub(super) fn new_socket(&self, kind: Type, address: SocketAddr) -> io::Result<Socket> {
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        if self.entry().is_some_and(|entry| entry.contains(address.ip())) {
            // Linux applies this option to IPv6 sockets too.
            socket.set_freebind_v4(true)?;
        }
        Ok(socket)
    }

    /// Opens a socket of this port, through the store if there is one.
    pub(super) fn open_socket(
        &self,
        socket: (Protocol, SocketAddr),
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        let Some(store) = &self.node.store else { return bind() };
        let opened = store.open(socket, bind)?;
        self.stored.borrow_mut().insert(socket);
        Ok(opened)
    }

    /// Removes this port's sockets at the selected addresses from the store.
    pub(super) fn release_sockets(&self, select: impl Fn(IpAddr) -> bool) {
        let Some(store) = &self.node.store else { return };
        let mut stored = self.stored.borrow_mut();
        stored.extract_if(.., |(_, at)| select(at.ip())).for_each(|socket| store.close(socket));
    }

    /// Returns the port's target and service from the current table.
    pub(super) fn target(&self) -> Option<(Arc<PortTarget>, Arc<Service>)> {
        let table = self.table.borrow();
        let target = table.ports.get(&self.key)?;
        let service = table.service(&target.deployment, &target.service)?;
        // Saved here, because the service may be gone from the table when draining starts.
        self.drain.set(service.drain_timeout.std());
        Some((target.clone(), service.clone()))
    }

    /// Returns the gate of the port's service if a new connection must wait at it.
    pub(super) fn closed_gate(&self, addrs: ConnectionAddrs) -> Option<Arc<Gate>> {
        let table = self.table.borrow();
        let target = table.ports.get(&self.key)?;
        let gate = self.node.holds.gate((target.deployment.clone(), target.service.clone()));
        let must_wait = gate.is_held(self.node.clock.mono())
            && table.cluster_clients.is_visitor(addrs.client.ip(), addrs.local.ip());
        must_wait.then_some(gate)
    }

    /// Chooses the replica for a new connection.
    pub(super) fn choose(
        &self,
        target: &PortTarget,
        service: &Service,
        client: IpAddr,
        tried: &[InstanceId],
    ) -> Option<Endpoint> {
        let replicas = self.replicas.borrow();
        let load = |instance: &InstanceId| {
            replicas.get(instance).map_or(0, |replica| replica.active.get())
        };
        let tie_breaker = self.tie_breaker.get().wrapping_add(1);
        self.tie_breaker.set(tie_breaker);
        let policy = target.options.lb;
        choose_for_port(&service.endpoints, policy, client, tried, load, tie_breaker).cloned()
    }

    /// Counts a connection to a replica until the permit is dropped.
    pub(super) fn acquire(self: &Rc<Self>, instance: &InstanceId) -> ConnectionPermit {
        let mut replicas = self.replicas.borrow_mut();
        let new = || {
            Rc::new(ReplicaConnections { active: Cell::new(0), draining: watch::channel(None).0 })
        };
        let replica = replicas.entry(instance.clone()).or_insert_with(new).clone();
        replica.active.set(replica.active.get() + 1);
        add(&self.counters.active, 1);
        self.node.open.set(self.node.open.get() + 1);
        ConnectionPermit { listener: self.clone(), replica }
    }

    /// Replaces the table and starts draining the connections to removed replicas.
    pub(super) fn serve(&self, table: Arc<Table>) {
        let drain = self.drain.get();
        if self.entry() != table.entry {
            self.entry_changed.notify_one();
        }
        *self.table.borrow_mut() = table;
        let endpoints = self.target().map(|(_, service)| service);
        let stays = |instance: &InstanceId| {
            endpoints.as_ref().is_some_and(|service| {
                service.endpoints.iter().any(|endpoint| endpoint.instance == *instance)
            })
        };
        let table = self.table.borrow();
        self.replicas.borrow_mut().retain(|instance, replica| {
            let stays = stays(instance);
            let drain = if table.given_up.contains(instance) { Duration::ZERO } else { drain };
            replica.set_draining(if stays { None } else { Some(drain) });
            stays || replica.active.get() > 0
        });
    }

    /// Starts draining all connections.
    pub(super) fn close(&self) {
        for replica in self.replicas.borrow().values() {
            replica.set_draining(Some(self.drain.get()));
        }
    }

    /// Returns true if the port has `max` connections or sessions.
    pub(super) fn is_full(&self, max: Option<u32>) -> bool {
        max.is_some_and(|max| self.counters.active.load(Ordering::Relaxed) >= u64::from(max))
    }

    /// Logs that a connection or datagram was dropped, unless that was logged a moment ago.
    pub(super) fn log_drop(&self, reason: &str) {
        let now = self.node.clock.mono();
        if now >= self.next_log.get() {
            self.next_log.set(now.plus(LOG_INTERVAL));
            tracing::warn!(port = %self.key, reason, "a published port drops traffic");
        }
    }
}

impl ReplicaConnections {
    fn set_draining(&self, after: Option<Duration>) {
        self.draining.send_if_modified(|now| {
            // Notify only on a transition, or every table update would restart the drain timers.
            let is_cut_short = after == Some(Duration::ZERO) && *now != after;
            let changes = now.is_some() != after.is_some() || is_cut_short;
            if changes {
                *now = after;
            }
            changes
        });
    }
}

impl ConnectionPermit {
    /// Returns true if the replica takes no new connections.
    pub(super) fn is_draining(&self) -> bool {
        self.replica.draining.borrow().is_some()
    }

    /// Completes when the drain timeout expires. The timer is cancelled if the replica returns.
    pub(super) async fn drain_expired(&self) {
        let mut draining = self.replica.draining.subscribe();
        loop {
            let left = *draining.borrow_and_update();
            let time = async {
                match left {
                    Some(left) => tokio::time::sleep(left).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = time => return,
                // This cannot fail, because the permit keeps the sender alive.
                _ = draining.changed() => {}
            }
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.replica.active.set(self.replica.active.get().saturating_sub(1));
        self.listener.counters.active.fetch_sub(1, Ordering::Relaxed);
        let open = &self.listener.node.open;
        open.set(open.get().saturating_sub(1));
    }
}
