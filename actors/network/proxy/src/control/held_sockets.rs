//! The daemon's copy of each listening socket. While no proxy accepts, clients wait in them.

use crate::settings::Settings;
use crate::sockets::with_keys;
use jaco_ingress_core::Table;
use jaco_model::spec::Protocol;
use jaco_proxy_core::{SocketKey, is_published};
use socket2::Socket;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// Keeps sockets through the end of both the daemon and the proxy. Its methods must not block.
pub trait ListenerStore: Debug + Send + Sync {
    /// Stores a socket of the routes, unless it is stored.
    fn add_for_routes(&self, key: SocketKey, socket: &Socket);

    /// The same for a socket of a published port, of which there may be too many.
    fn add_for_port(&self, key: SocketKey, socket: &Socket);

    fn release(&self, key: SocketKey);
}

/// The sockets, and the store that follows them.
#[derive(Debug)]
pub(super) struct HeldSockets {
    sockets: BTreeMap<SocketKey, Arc<Socket>>,
    store: Arc<dyn ListenerStore>,
    settings: Settings,
}

impl HeldSockets {
    pub(super) fn new(
        store: Arc<dyn ListenerStore>,
        settings: Settings,
        inherited: Vec<Socket>,
    ) -> HeldSockets {
        HeldSockets { sockets: with_keys(inherited).collect(), store, settings }
    }

    pub(super) fn add(&mut self, sockets: Vec<Socket>) {
        self.sockets.extend(with_keys(sockets));
    }

    /// Releases the sockets that neither the routes nor the table's ports use, and returns the rest.
    pub(super) fn keep_for(&mut self, table: &Table) -> Vec<Arc<Socket>> {
        let settings = &self.settings;
        let is_unused = |key: &SocketKey, _: &mut _| {
            !is_for_routes(settings, key) && !is_published(table, *key)
        };
        for (key, _) in self.sockets.extract_if(.., is_unused) {
            self.store.release(key);
        }
        self.sockets.values().cloned().collect()
    }

    pub(super) fn replace(&mut self, sockets: Vec<Socket>) {
        let before = std::mem::replace(&mut self.sockets, with_keys(sockets).collect());
        for key in before.into_keys().filter(|key| !self.sockets.contains_key(key)) {
            self.store.release(key);
        }
        for (key, socket) in &self.sockets {
            if is_for_routes(&self.settings, key) {
                self.store.add_for_routes(*key, socket);
            } else {
                self.store.add_for_port(*key, socket);
            }
        }
    }
}

fn is_for_routes(settings: &Settings, (protocol, address): &SocketKey) -> bool {
    *protocol == Protocol::Tcp && settings.has_route_address(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sockets::socket_key;
    use jaco_model::spec::AccessLog;
    use std::net::{SocketAddr, TcpListener};
    use std::sync::Mutex;
    use std::time::Duration;

    #[derive(Debug, Default)]
    struct Released(Mutex<Vec<SocketKey>>);

    impl ListenerStore for Released {
        fn add_for_routes(&self, _: SocketKey, _: &Socket) {}

        fn add_for_port(&self, _: SocketKey, _: &Socket) {}

        fn release(&self, key: SocketKey) {
            self.0.lock().unwrap().push(key);
        }
    }

    fn settings(http: Vec<SocketAddr>) -> Settings {
        Settings {
            version: String::new(),
            http,
            https: Vec::new(),
            hostname: String::new(),
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            max_connections: 0,
            connections_per_client: 0,
            header_timeout: Duration::ZERO,
            idle_timeout: Duration::ZERO,
            stop_timeout_ms: 0,
            ends_with_daemon: false,
            access_log: AccessLog::default(),
            access_log_file: None,
            cookie_key: [0; 32],
            log_format: String::new(),
            otlp_endpoint: String::new(),
            otlp_sample: 0.0,
        }
    }

    #[test]
    fn a_socket_in_the_way_of_the_proxy_is_released_at_once() {
        let sockets = [(); 2].map(|()| Socket::from(TcpListener::bind("127.0.0.1:0").unwrap()));
        let [used, in_the_way] = sockets.each_ref().map(|socket| socket_key(socket).unwrap());
        let on_all_addresses = SocketAddr::from(([0, 0, 0, 0], in_the_way.1.port()));
        let settings = settings(vec![used.1, on_all_addresses]);
        let store = Arc::new(Released::default());
        let mut held = HeldSockets::new(store.clone(), settings, sockets.into());
        let kept = held.keep_for(&Table::default());
        assert!(kept.iter().map(|socket| socket_key(socket)).eq([Some(used)]));
        assert_eq!(*store.0.lock().unwrap(), [in_the_way]);
    }
}
