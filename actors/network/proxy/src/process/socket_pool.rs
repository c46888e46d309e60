//! The proxy's copy of each listening socket, for the daemon and so for the next proxy.

use super::syn_filter;
use crate::sockets::with_keys;
use jaco_ingress::PortStore;
use jaco_proxy_core::SocketKey;
use socket2::Socket;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared with the threads that open and close listeners.
#[derive(Debug, Default)]
pub(super) struct SocketPool(Mutex<Sockets>);

#[derive(Debug, Default)]
struct Sockets {
    /// Inherited sockets that no listener has taken yet.
    unused: BTreeMap<SocketKey, Arc<Socket>>,
    used: BTreeMap<SocketKey, Arc<Socket>>,
    changes: u64,
}

impl SocketPool {
    pub(super) fn inherit(&self, inherited: Vec<Socket>) {
        let mut sockets = self.lock();
        for (key, socket) in with_keys(inherited) {
            if !sockets.used.contains_key(&key) {
                // The last proxy may have ended during a handover of the entry.
                syn_filter::detach(&socket);
                sockets.unused.insert(key, socket);
            }
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<Socket>> {
        let sockets = self.lock();
        sockets.used.values().chain(sockets.unused.values()).cloned().collect()
    }

    /// Returns a number that grows whenever a socket is bound or closed.
    pub(super) fn changes(&self) -> u64 {
        self.lock().changes
    }

    pub(super) fn close_unused(&self) {
        let mut sockets = self.lock();
        sockets.changes += sockets.unused.len() as u64;
        sockets.unused.clear();
    }

    /// Lets each address become free as soon as its listener has closed.
    pub(super) fn clear(&self) {
        let mut sockets = self.lock();
        sockets.used.clear();
        sockets.unused.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Sockets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PortStore for SocketPool {
    fn open(&self, key: SocketKey, bind: &dyn Fn() -> io::Result<Socket>) -> io::Result<Socket> {
        let mut sockets = self.lock();
        let socket = match sockets.unused.remove(&key) {
            Some(inherited) => inherited,
            None => Arc::new(bind()?),
        };
        sockets.changes += 1;
        let for_listener = socket.try_clone()?;
        sockets.used.insert(key, socket);
        Ok(for_listener)
    }

    fn close(&self, key: SocketKey) {
        let mut sockets = self.lock();
        sockets.used.remove(&key);
        sockets.changes += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sockets::socket_key;
    use std::net::TcpListener;

    #[test]
    fn an_inherited_socket_serves_one_listener_and_is_closed_if_none_takes_it() {
        let listen = || Socket::from(TcpListener::bind("127.0.0.1:0").unwrap());
        let taken = listen();
        let key = socket_key(&taken).unwrap();
        let in_use = || Err(io::ErrorKind::AddrInUse.into());
        let pool = SocketPool::default();
        pool.inherit(vec![taken.try_clone().unwrap(), listen()]);
        assert_eq!(socket_key(&pool.open(key, &in_use).unwrap()), Some(key));
        pool.inherit(vec![taken]);
        assert!(pool.open(key, &in_use).is_err());
        assert_eq!(pool.all().len(), 2);
        let before = pool.changes();
        pool.close_unused();
        assert_eq!(pool.all().len(), 1);
        assert_ne!(pool.changes(), before);
    }
}
