//! Limits on open connections: per node, per client, and per client during the handshake.
//!
//! At the node limit, new connections wait in the accept queue. At the client limit they are reset.
//! At the handshake limit they wait for the client's earlier connections.

use jaco_ingress_core::request::fields::client_network;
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
    //~ handshakes
    pub young: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { node: Semaphore::MAX_PERMITS, client: 0, young: 64 }
    }
}

impl Limits {
    fn per_client(&self) -> usize {
        if self.client == 0 { (places(*self) / 4).max(FEWEST) } else { self.client }
    }
}

/// Lower bound of the default per-client limit.
const FEWEST: usize = 512;
/// Minimum interval between log lines about rejected clients, of which there may be thousands.
const REFUSALS_LOGGED_EVERY: Duration = Duration::from_secs(60);

/// Issues the permits for downstream connections.
#[derive(Debug)]
pub(super) struct Crowd {
    limits: Limits,
    node: Arc<Semaphore>,
    clients: Mutex<BTreeMap<IpAddr, Group>>,
    /// Time of the last log line about a rejected client.
    refusal_logged: Mutex<Option<Mono>>,
}

#[derive(Debug)]
struct Group {
    connections: usize,
    young: Arc<Semaphore>,
}

/// Counts a connection against the node limit until dropped.
#[derive(Debug)]
pub(super) struct Place {
    _permit: Option<OwnedSemaphorePermit>,
}

/// Counts a connection against its client's limit until dropped.
#[derive(Debug)]
pub(super) struct Seat {
    crowd: Arc<Crowd>,
    client: IpAddr,
    young: Arc<Semaphore>,
}

/// Counts a connection against its client's handshake limit until dropped.
#[derive(Debug)]
pub(super) struct Young {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Crowd {
    pub(super) fn new(limits: Limits) -> Crowd {
        let node = Arc::new(Semaphore::new(places(limits)));
        Crowd { limits, node, clients: Mutex::default(), refusal_logged: Mutex::default() }
    }

    /// Waits until the node is below its limit, without reserving a permit.
    pub(super) async fn room(&self) {
        // The semaphore is never closed.
        drop(self.node.acquire().await);
    }

    /// Returns the permit for an accepted connection.
    ///
    /// Several workers may see the same free permit and each accept a connection. Those that lose
    /// the race get an empty permit, so the limit can be exceeded slightly.
    pub(super) fn place(&self) -> Place {
        Place { _permit: self.node.clone().try_acquire_owned().ok() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.node.available_permits() == 0
    }

    /// Returns true if no node permit is held.
    pub(super) fn is_gone(&self) -> bool {
        self.node.available_permits() == places(self.limits)
    }

    /// Returns a permit, or `None` if the client is at its limit.
    pub(super) fn seat(self: &Arc<Crowd>, client: IpAddr) -> Option<Seat> {
        let client = client_network(client);
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let group = clients.entry(client).or_insert_with(|| Group {
            connections: 0,
            young: Arc::new(Semaphore::new(self.limits.young.max(1))),
        });
        if group.connections >= self.limits.per_client() {
            return None;
        }
        group.connections += 1;
        Some(Seat { crowd: self.clone(), client, young: group.young.clone() })
    }

    /// Logs a rejected client, at most once per minute for all clients together.
    pub(super) fn log_refusal(&self, now: Mono, client: IpAddr) {
        if self.is_refusal_due(now) {
            tracing::warn!(
                %client,
                limit = self.limits.per_client(),
                key = "ingress.connections_per_client",
                "a client has too many connections and its new ones are refused"
            );
        }
    }

    fn is_refusal_due(&self, now: Mono) -> bool {
        let mut logged = self.refusal_logged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = logged.is_none_or(|last| now.since(last) >= REFUSALS_LOGGED_EVERY);
        if is_due {
            *logged = Some(now);
        }
        is_due
    }
}

impl Seat {
    /// Waits until the client is below its handshake limit.
    pub(super) async fn young(&self) -> Young {
        Young { _permit: self.young.clone().acquire_owned().await.ok() }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut clients = self.crowd.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(group) = clients.get_mut(&self.client) else { return };
        group.connections -= 1;
        if group.connections == 0 {
            clients.remove(&self.client);
        }
    }
}

fn places(limits: Limits) -> usize {
    limits.node.clamp(1, Semaphore::MAX_PERMITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crowd(client: usize, young: usize) -> Arc<Crowd> {
        Arc::new(Crowd::new(Limits { client, young, ..Limits::default() }))
    }

    fn at(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn each_client_has_its_own_seats_and_gets_them_back() {
        let crowd = crowd(2, 2);
        let first = crowd.seat(at("192.0.2.1")).expect("a seat");
        let _second = crowd.seat(at("::ffff:192.0.2.1")).expect("the same client's second");
        assert!(crowd.seat(at("192.0.2.1")).is_none());
        assert!(crowd.seat(at("192.0.2.2")).is_some());
        drop(first);
        assert!(crowd.seat(at("192.0.2.1")).is_some());
    }

    #[test]
    fn a_prefix_is_one_client() {
        let crowd = crowd(1, 1);
        let _held = crowd.seat(at("2001:db8::1")).expect("a seat");
        assert!(crowd.seat(at("2001:db8::ffff:1")).is_none());
        assert!(crowd.seat(at("2001:db8:0:1::1")).is_some());
    }

    #[test]
    fn a_client_has_a_quarter_of_the_node_unless_told_otherwise() {
        for (node, client, most) in [(4_000, 0, 1_000), (4_000, 700, 700), (768, 0, 512)] {
            let limits = Limits { node, client, ..Limits::default() };
            assert_eq!(limits.per_client(), most);
        }
        assert!(Limits::default().per_client() > 1_000_000);
    }

    #[test]
    fn refusals_are_logged_once_a_minute() {
        let crowd = crowd(1, 1);
        let at = |seconds| Mono::default().plus(Duration::from_secs(seconds));
        let due = [5, 6, 64, 65, 66, 300].map(|seconds| crowd.is_refusal_due(at(seconds)));
        assert_eq!(due, [true, false, false, true, false, true]);
    }

    #[test]
    fn nobody_is_remembered_who_is_gone() {
        let crowd = crowd(9, 9);
        let seats: Vec<_> = (0..9).filter_map(|_| crowd.seat(at("192.0.2.1"))).collect();
        assert_eq!(seats.len(), 9);
        drop(seats);
        assert!(crowd.clients.lock().expect("no panic").is_empty());
    }

    #[tokio::test]
    async fn the_young_wait_for_each_other() {
        let crowd = crowd(9, 1);
        let (one, other) = (crowd.seat(at("192.0.2.1")), crowd.seat(at("192.0.2.1")));
        let (one, other) = (one.expect("a seat"), other.expect("a seat"));
        let turn = one.young().await;
        let mut waiting = std::pin::pin!(other.young());
        tokio::select! {
            biased;
            _ = waiting.as_mut() => panic!("its turn has not come"),
            () = std::future::ready(()) => {}
        }
        drop(turn);
        waiting.await;
    }
}
