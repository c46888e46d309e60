//! Limits on open connections: per node, per client, and per client during the handshake.
//!
//! At the node limit, new connections wait in the accept queue. At the client limit they are reset.
//! At the handshake limit they wait for the client's earlier connections.

use jaco_ingress_core::request::header_values::client_network;
use jaco_kit_core::Mono;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits on open connections.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Limit for the whole node.
    pub node: usize,
    /// Limit per IPv4 address or IPv6 /64; trusted proxies are exempt. Zero selects a quarter of
    /// the node limit but at least 512, because hundreds of users may share an address.
    pub client: usize,
    /// Limit per client on connections that have neither completed TLS nor sent a request.
    pub handshakes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { node: Semaphore::MAX_PERMITS, client: 0, handshakes: 64 }
    }
}

impl Limits {
    /// Lowers the default limit per client if one client could otherwise fill the node.
    pub fn leave_room_for_other_clients(&mut self) {
        if self.client == 0 {
            self.client = self.per_client().min(self.node / 3 * 2);
        }
    }

    fn per_client(&self) -> usize {
        if self.client == 0 { (node_limit(*self) / 4).max(MIN_PER_CLIENT) } else { self.client }
    }
}

/// Lower bound of the default per-client limit.
const MIN_PER_CLIENT: usize = 512;
/// Minimum interval between log lines about rejected clients, of which there may be thousands.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Issues the permits for downstream connections.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    limits: Limits,
    node: Arc<Semaphore>,
    clients: Mutex<BTreeMap<IpAddr, ClientState>>,
    /// Time of the last log line about a rejected client.
    last_logged: Mutex<Option<Mono>>,
}

#[derive(Debug)]
struct ClientState {
    connections: usize,
    handshakes: Arc<Semaphore>,
}

/// Counts a connection against the node limit until dropped.
#[derive(Debug, Default)]
pub(crate) struct NodePermit {
    _permit: Option<OwnedSemaphorePermit>,
}

/// Counts a connection against its client's limit until dropped.
#[derive(Debug)]
pub(crate) struct ClientPermit {
    limiter: Arc<ConnectionLimiter>,
    client: IpAddr,
    handshakes: Arc<Semaphore>,
}

/// Counts a connection against its client's handshake limit until dropped.
#[derive(Debug)]
pub(crate) struct HandshakePermit {
    _permit: Option<OwnedSemaphorePermit>,
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: Limits) -> ConnectionLimiter {
        let node = Arc::new(Semaphore::new(node_limit(limits)));
        ConnectionLimiter { limits, node, clients: Mutex::default(), last_logged: Mutex::default() }
    }

    /// Waits until the node is below its limit, without reserving a permit.
    pub(crate) async fn wait_for_capacity(&self) {
        // The semaphore is never closed.
        drop(self.node.acquire().await);
    }

    /// Returns the permit for an accepted connection.
    ///
    /// Several workers may see the same free permit and each accept a connection. Those that lose
    /// the race get an empty permit, so the limit can be exceeded slightly.
    pub(crate) fn acquire_node(&self) -> NodePermit {
        NodePermit { _permit: self.node.clone().try_acquire_owned().ok() }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.node.available_permits() == 0
    }

    /// Returns the number of node permits that are held.
    pub(crate) fn held(&self) -> usize {
        node_limit(self.limits) - self.node.available_permits()
    }

    /// Returns a permit, or `None` if the client is at its limit.
    pub(crate) fn try_acquire_client(
        self: &Arc<ConnectionLimiter>,
        client: IpAddr,
    ) -> Option<ClientPermit> {
        let client = client_network(client);
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let state = clients.entry(client).or_insert_with(|| ClientState {
            connections: 0,
            handshakes: Arc::new(Semaphore::new(self.limits.handshakes.max(1))),
        });
        if state.connections >= self.limits.per_client() {
            return None;
        }
        state.connections += 1;
        Some(ClientPermit { limiter: self.clone(), client, handshakes: state.handshakes.clone() })
    }

    /// Logs a rejected client, at most once per minute for all clients together.
    pub(crate) fn log_rejection(&self, now: Mono, client: IpAddr) {
        if self.is_log_due(now) {
            tracing::warn!(
                %client,
                limit = self.limits.per_client(),
                key = "ingress.connections_per_client",
                "a client has too many connections and its new ones are refused"
            );
        }
    }

    fn is_log_due(&self, now: Mono) -> bool {
        let mut logged = self.last_logged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = logged.is_none_or(|last| now.since(last) >= LOG_INTERVAL);
        if is_due {
            *logged = Some(now);
        }
        is_due
    }
}

impl ClientPermit {
    /// Waits until the client is below its handshake limit.
    pub(crate) async fn acquire_handshake(&self) -> HandshakePermit {
        HandshakePermit { _permit: self.handshakes.clone().acquire_owned().await.ok() }
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        let mut clients = self.limiter.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(state) = clients.get_mut(&self.client) else { return };
        state.connections -= 1;
        if state.connections == 0 {
            clients.remove(&self.client);
        }
    }
}

fn node_limit(limits: Limits) -> usize {
    limits.node.clamp(1, Semaphore::MAX_PERMITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter(client: usize, max_pending: usize) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter::new(Limits {
            client,
            handshakes: max_pending,
            ..Limits::default()
        }))
    }

    fn at(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn each_client_has_its_own_permits_and_gets_them_back() {
        let limiter = limiter(2, 2);
        let first = limiter.try_acquire_client(at("192.0.2.1")).expect("a permit");
        let _second =
            limiter.try_acquire_client(at("::ffff:192.0.2.1")).expect("the same client's second");
        assert!(limiter.try_acquire_client(at("192.0.2.1")).is_none());
        assert!(limiter.try_acquire_client(at("192.0.2.2")).is_some());
        drop(first);
        assert!(limiter.try_acquire_client(at("192.0.2.1")).is_some());
    }

    #[test]
    fn a_prefix_is_one_client() {
        let limiter = limiter(1, 1);
        let _held = limiter.try_acquire_client(at("2001:db8::1")).expect("a permit");
        assert!(limiter.try_acquire_client(at("2001:db8::ffff:1")).is_none());
        assert!(limiter.try_acquire_client(at("2001:db8:0:1::1")).is_some());
    }

    #[test]
    fn a_client_has_a_quarter_of_the_node_by_default() {
        for (node, client, max) in [(4_000, 0, 1_000), (4_000, 700, 700), (768, 0, 512)] {
            let limits = Limits { node, client, ..Limits::default() };
            assert_eq!(limits.per_client(), max);
        }
        assert!(Limits::default().per_client() > 1_000_000);
    }

    #[test]
    fn rejections_are_logged_once_a_minute() {
        let limiter = limiter(1, 1);
        let at = |seconds| Mono::default().plus(Duration::from_secs(seconds));
        let due = [5, 6, 64, 65, 66, 300].map(|seconds| limiter.is_log_due(at(seconds)));
        assert_eq!(due, [true, false, false, true, false, true]);
    }

    #[test]
    fn a_client_without_connections_is_removed() {
        let limiter = limiter(9, 9);
        let permits: Vec<_> =
            (0..9).filter_map(|_| limiter.try_acquire_client(at("192.0.2.1"))).collect();
        assert_eq!(permits.len(), 9);
        drop(permits);
        assert!(limiter.clients.lock().expect("no panic").is_empty());
    }

    #[tokio::test]
    async fn handshakes_of_one_client_wait_for_a_permit() {
        let limiter = limiter(9, 1);
        let one = limiter.try_acquire_client(at("192.0.2.1"));
        let other = limiter.try_acquire_client(at("192.0.2.1"));
        let one = one.expect("a permit");
        let other = other.expect("a permit");
        let permit = one.acquire_handshake().await;
        let mut waiting = std::pin::pin!(other.acquire_handshake());
        tokio::select! {
            biased;
            _ = waiting.as_mut() => panic!("its turn has not come"),
            () = std::future::ready(()) => {}
        }
        drop(permit);
        waiting.await;
    }
}
