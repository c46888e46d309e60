//! Keeps the listening sockets of the ingress and of DNS in systemd's file descriptor store, and
//! hands the inherited ones to their drivers (ADR 0050). While no daemon runs, connections and
//! datagrams queue in the kernel.

#[cfg(test)]
mod tests;

use crate::sd_notify::StoreRequest;
use jaco_dns::Transport;
use jaco_model::spec::Protocol;
use socket2::{Socket, Type};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use tokio::sync::mpsc;

/// The unit's `FileDescriptorStoreMax=`.
const STORED_MAX: usize = 1_024;

/// The limit for adding published ports, so that a port range leaves room for the proxy and DNS.
const PORTS_MAX: usize = 768;

/// Identifies a socket by its protocol and local address.
type Key = (Protocol, SocketAddr);

/// The daemon's record of systemd's store, shared with the threads of the drivers.
#[derive(Debug)]
pub(crate) struct SocketStore {
    /// The configured HTTP addresses, on which the names depend.
    http: Vec<SocketAddr>,
    /// `None` without systemd.
    systemd: Option<mpsc::Sender<StoreRequest>>,
    sockets: Mutex<Sockets>,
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
        let store =
            SocketStore { http, systemd, sockets: Mutex::default(), full_warning: Once::new() };
        inherited.into_iter().for_each(|(name, socket)| store.inherit(name, socket));
        store
    }

    fn inherit(&self, name: String, socket: Socket) {
        // Socket units name theirs `http` or `https`.
        let is_stored = name.contains('@');
        let is_from_unit = matches!(&*name, "http" | "https");
        let key = key_of(&socket).filter(|key| is_stored || is_from_unit && key.0 == Protocol::Tcp);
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

    /// Returns `None` without systemd, where a port closes with its driver's socket.
    pub(crate) fn for_drivers(self: &Arc<Self>) -> Option<Arc<SocketStore>> {
        self.systemd.is_some().then(|| self.clone())
    }

    /// Returns the inherited socket for the proxy's address. Releases those that would keep the
    /// proxy from binding it, which remain from an earlier configuration.
    pub(crate) fn take_for_proxy(&self, address: SocketAddr) -> Option<Socket> {
        let socket = self.take((Protocol::Tcp, address), None);
        self.release_unused(|(protocol, other)| {
            (protocol, other.port(), other.is_ipv4())
                == (Protocol::Tcp, address.port(), address.is_ipv4())
                && (other.ip().is_unspecified() || address.ip().is_unspecified())
        });
        socket
    }

    /// Stores a socket of the proxy.
    pub(crate) fn add_for_proxy(&self, address: SocketAddr, socket: &Socket) {
        self.add((Protocol::Tcp, address), socket, STORED_MAX);
    }

    /// Closes inherited sockets that no driver has taken, on which clients would wait forever.
    pub(crate) fn release_unused(&self, select: impl Fn(Key) -> bool) {
        let unused: Vec<_> = self.lock().unused.extract_if(.., |key, _| select(*key)).collect();
        unused.into_iter().for_each(|(key, _)| self.remove(key));
    }

    /// Returns the inherited socket if it is bound to `device`, or else a new one, and stores it.
    fn take_or_bind(
        &self,
        key: Key,
        device: Option<&str>,
        limit: usize,
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        let socket = self.take(key, device).map_or_else(bind, Ok)?;
        self.add(key, &socket, limit);
        Ok(socket)
    }

    fn take(&self, key: Key, device: Option<&str>) -> Option<Socket> {
        let socket = self.lock().unused.remove(&key)?;
        // The kernel looks the name up by index, so this fails for a bridge that was recreated.
        let is_on = |name: &str| socket.device().is_ok_and(|bound| bound == Some(name.into()));
        if device.is_none_or(is_on) {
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
                tracing::warn!(%address, "too many sockets: a restart closes this and later ones");
            });
        }
        // A lost removal would leave a port taken, so each stored socket keeps a place for its own.
        if systemd.capacity() < stored.len() + 2 {
            return tracing::warn!(%address, "systemd is behind: a restart closes this socket");
        }
        match socket.try_clone() {
            Ok(socket) => {
                stored.insert(key, self.name(key));
                self.request(StoreRequest::Add(self.name(key), socket.into()));
            }
            Err(error) => tracing::warn!(%address, %error, "cannot store a socket"),
        }
    }

    pub(crate) fn remove(&self, key: Key) {
        let stored = &mut self.lock().stored;
        if let Some(name) = stored.remove(&key) {
            self.request(StoreRequest::Remove(name));
        }
    }

    /// Returns a socket's name in the store. Colons are replaced, because they separate the names.
    ///
    /// Versions up to 0.5.0 remove a socket from the store only if its name makes it a listener of
    /// the proxy at an address that is not configured. After a downgrade, any other name would
    /// leave the port taken and unserved. So TCP is `https` and UDP is `http`, and at the HTTP
    /// addresses the two are swapped.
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

impl jaco_ingress::PortStore for SocketStore {
    fn open(&self, key: Key, bind: &dyn Fn() -> io::Result<Socket>) -> io::Result<Socket> {
        self.take_or_bind(key, None, PORTS_MAX, bind)
    }

    fn close(&self, key: Key) {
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
        self.take_or_bind((protocol, address), Some(bridge), STORED_MAX, bind)
    }

    fn close(&self, address: SocketAddr) {
        self.remove((Protocol::Tcp, address));
        self.remove((Protocol::Udp, address));
    }
}

fn key_of(socket: &Socket) -> Option<Key> {
    let protocol = match socket.r#type().ok()? {
        Type::STREAM => Protocol::Tcp,
        Type::DGRAM => Protocol::Udp,
        _ => return None,
    };
    Some((protocol, socket.local_addr().ok()?.as_socket()?))
}
