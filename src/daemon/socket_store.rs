//! Keeps the listening sockets of the ingress and of DNS in systemd's file descriptor store, and
//! hands the inherited ones to their drivers (ADR 0050). While nothing reads a socket, its
//! connections and datagrams queue in the kernel. It also shares those of DNS with the proxy.

#[cfg(test)]
mod tests;

use crate::sd_notify::StoreRequest;
use jaco_dns::Transport;
use jaco_model::spec::Protocol;
use jaco_proxy::{SocketKey as Key, SocketMap, socket_key};
use socket2::Socket;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use tokio::sync::{mpsc, watch};

/// The unit's `FileDescriptorStoreMax=`.
const STORED_MAX: usize = 1_024;

/// The limit for adding published ports, so that a port range leaves room for the proxy and DNS.
const PORTS_MAX: usize = 768;

/// The daemon's record of systemd's store, shared with the threads of the drivers.
#[derive(Debug)]
pub(crate) struct SocketStore {
    /// The configured HTTP addresses, on which the names depend.
    http: Vec<SocketAddr>,
    /// `None` without systemd.
    systemd: Option<mpsc::Sender<StoreRequest>>,
    sockets: Mutex<Sockets>,
    /// Copies of the sockets of DNS, for the proxy.
    gateways: watch::Sender<SocketMap>,
    full_warning: Once,
}

#[derive(Debug, Default)]
struct Sockets {
    /// Inherited sockets that no driver has taken yet.
    unused: BTreeMap<Key, Socket>,
    /// The names of the sockets that systemd holds.
    stored: BTreeMap<Key, String>,
}

impl SocketStore {
    pub(crate) fn new(
        http: Vec<SocketAddr>,
        systemd: Option<mpsc::Sender<StoreRequest>>,
        inherited: Vec<(String, Socket)>,
    ) -> SocketStore {
        let store = SocketStore {
            http,
            systemd,
            sockets: Mutex::default(),
            gateways: watch::Sender::new(SocketMap::new()),
            full_warning: Once::new(),
        };
        inherited.into_iter().for_each(|(name, socket)| store.inherit(name, socket));
        store
    }

    fn inherit(&self, name: String, socket: Socket) {
        // Socket units name theirs `http` or `https`.
        let is_stored = name.contains('@');
        let is_from_unit = matches!(&*name, "http" | "https");
        let key =
            socket_key(&socket).filter(|key| is_stored || is_from_unit && key.0 == Protocol::Tcp);
        let mut sockets = self.lock();
        match key.filter(|key| self.name(*key) == name) {
            Some(key) => drop(sockets.stored.insert(key, name.clone())),
            // If the socket is still needed, it is stored again under the right name.
            None if is_stored => self.request(StoreRequest::Remove(name.clone())),
            None => {}
        }
        match key {
            Some(key) if socket.set_nonblocking(true).is_ok() => {
                sockets.unused.insert(key, socket);
            }
            _ => tracing::warn!(name, "ignoring an unknown inherited socket"),
        }
    }

    /// Adds the sockets of DNS that a proxy has kept. The proxy keeps them until they are released.
    pub(crate) fn inherit_gateways(&self, sockets: Vec<Socket>) {
        for socket in sockets {
            let Some(key) = socket_key(&socket) else { continue };
            self.share_gateway(key, &socket);
            self.lock().unused.entry(key).or_insert(socket);
        }
    }

    pub(crate) fn watch_gateways(&self) -> watch::Receiver<SocketMap> {
        self.gateways.subscribe()
    }

    fn share_gateway(&self, key: Key, socket: &Socket) {
        match socket.try_clone().map(Arc::new) {
            Ok(copy) => self.gateways.send_modify(|gateways| drop(gateways.insert(key, copy))),
            Err(error) => tracing::warn!(%error, "cannot copy a socket for the proxy"),
        }
    }

    /// Returns the inherited sockets of routes and published ports. Those of DNS are bound to a
    /// bridge.
    pub(crate) fn take_for_ingress(&self) -> Vec<Socket> {
        let is_unbound = |_: &Key, socket: &mut Socket| matches!(socket.device(), Ok(None));
        self.lock().unused.extract_if(.., is_unbound).map(|(_, socket)| socket).collect()
    }

    /// Closes inherited sockets that no driver has taken, on which clients would wait forever.
    pub(crate) fn release_unused(&self) {
        let unused = std::mem::take(&mut self.lock().unused);
        unused.into_keys().for_each(|key| self.remove(key));
    }

    /// Returns the inherited socket if it is bound to `bridge`.
    fn take(&self, key: Key, bridge: &str) -> Option<Socket> {
        let socket = self.lock().unused.remove(&key)?;
        // The kernel looks the name up by index, so this fails for a bridge that was recreated.
        if socket.device().is_ok_and(|bound| bound == Some(bridge.into())) {
            return Some(socket);
        }
        self.remove(key);
        None
    }

    /// Stores a socket, unless the store has it already, has `limit` sockets or is behind.
    fn add(&self, key: Key, socket: &Socket, limit: usize) {
        let stored = &mut self.lock().stored;
        let Some(systemd) = &self.systemd else { return };
        if stored.contains_key(&key) {
            return;
        }
        let address = key.1;
        if stored.len() >= limit {
            return self.full_warning.call_once(|| {
                tracing::warn!(%address, "too many sockets: systemd keeps neither this nor later ones");
            });
        }
        // A lost removal would leave a port taken, so each stored socket keeps a place for its own.
        if systemd.capacity() < stored.len() + 2 {
            return tracing::warn!(%address, "systemd is behind and does not keep this socket");
        }
        match socket.try_clone() {
            Ok(socket) => {
                stored.insert(key, self.name(key));
                self.request(StoreRequest::Add(self.name(key), socket.into()));
            }
            Err(error) => tracing::warn!(%address, %error, "cannot store a socket"),
        }
    }

    fn remove(&self, key: Key) {
        self.gateways.send_if_modified(|gateways| gateways.remove(&key).is_some());
        let stored = &mut self.lock().stored;
        if let Some(name) = stored.remove(&key) {
            self.request(StoreRequest::Remove(name));
        }
    }

    /// Returns a socket's name in the store. Colons are replaced, because they separate the names.
    ///
    /// TCP is `https` and UDP is `http`, and at the HTTP addresses the two are swapped. The daemons
    /// of all releases have stored their sockets under these names.
    fn name(&self, (protocol, address): Key) -> String {
        let is_http = (protocol == Protocol::Tcp) == self.http.contains(&address);
        format!("{}@{address}", if is_http { "http" } else { "https" }).replace(':', "_")
    }

    fn request(&self, request: StoreRequest) {
        if let Some(systemd) = &self.systemd {
            // The receiver lives as long as this sender, and `add` keeps the queue from filling.
            let _ = systemd.try_send(request);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Sockets> {
        self.sockets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl jaco_proxy::ListenerStore for SocketStore {
    fn add_for_routes(&self, key: Key, socket: &Socket) {
        self.add(key, socket, STORED_MAX);
    }

    fn add_for_port(&self, key: Key, socket: &Socket) {
        self.add(key, socket, PORTS_MAX);
    }

    fn release(&self, key: Key) {
        self.remove(key);
    }
}

impl jaco_dns::GatewayStore for SocketStore {
    fn open(
        &self,
        bridge: &str,
        transport: Transport,
        address: SocketAddr,
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        let protocol = if transport == Transport::Tcp { Protocol::Tcp } else { Protocol::Udp };
        let key = (protocol, address);
        let socket = self.take(key, bridge).map_or_else(bind, Ok)?;
        self.add(key, &socket, STORED_MAX);
        self.share_gateway(key, &socket);
        Ok(socket)
    }

    fn close(&self, address: SocketAddr) {
        self.remove((Protocol::Tcp, address));
        self.remove((Protocol::Udp, address));
    }
}
