//! State shared by all connections of the transport.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jaco_kit::{Branch, Clock, Entropy, task};
use jaco_kit_core::Backoff;
use jaco_model::NodeId;
use jaco_wire::peer::{Method, Purpose};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::pki::PeerId;
use crate::tls::{Identity, Roster, RosterEntry};
use crate::transport::config::{Config, Handler};
use crate::transport::counters::{AtomicCounters, count};
use crate::transport::limiter::Limiter;
use crate::transport::peer::Peer;
use crate::transport::{raft_send, rpc_connection};

/// One per transport.
pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) identity: Identity,
    pub(super) roster: Roster,
    pub(super) handler: Arc<dyn Handler>,
    pub(super) counters: AtomicCounters,
    pub(super) clock: Clock,
    pub(super) runtime: Handle,
    /// Runs the streams, so that their traffic cannot delay raft messages and calls.
    pub(super) stream_runtime: Handle,
    /// All members except this node.
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    /// The same peers. A leader looks up each of them on each tick.
    by_raft_id: Mutex<BTreeMap<u64, Arc<Peer>>>,
    /// The local addresses at which a member has connected.
    pub(super) reached: Mutex<BTreeSet<SocketAddr>>,
    /// Notified on every roster change.
    changes: watch::Sender<()>,
    /// Incoming connections.
    pub(super) incoming: Limiter<(NodeId, Purpose)>,
    /// Outgoing streams. Each method has its own limit, so that logs cannot displace a download.
    pub(super) streams: Limiter<(NodeId, Method)>,
    /// Snapshots that are being sent.
    pub(super) sending: Limiter<u64>,
    /// Snapshots that are being received.
    pub(super) receiving: Limiter<NodeId>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("config", &self.config).finish_non_exhaustive()
    }
}

/// Locks a mutex and ignores poisoning, because a panic ends the process anyway.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    pub(super) fn new(
        config: Config,
        identity: Identity,
        handler: Arc<dyn Handler>,
        runtime: Handle,
        stream_runtime: Handle,
    ) -> Shared {
        Shared {
            identity,
            roster: Roster::default(),
            handler,
            counters: AtomicCounters::default(),
            clock: Clock::new(),
            runtime,
            stream_runtime,
            peers: Mutex::default(),
            by_raft_id: Mutex::default(),
            reached: Mutex::default(),
            changes: watch::Sender::new(()),
            incoming: Limiter::new(usize::MAX),
            streams: Limiter::new(usize::MAX),
            sending: Limiter::new(usize::MAX),
            receiving: Limiter::new(config.limits.snapshots),
            config,
        }
    }

    /// Replaces the roster, retires removed or changed peers, and starts tasks for new ones.
    pub(super) fn set_roster(self: &Arc<Shared>, entries: Vec<RosterEntry>) {
        self.roster.replace(entries);
        let members = self.roster.members();
        let mut peers = lock(&self.peers);
        let is_current =
            |peer: &Peer| members.get(&peer.node).is_some_and(|member| peer.matches(member));
        for (_, outdated) in peers.extract_if(.., |_, peer| !is_current(peer)) {
            outdated.retire();
        }
        for entry in members.values() {
            if entry.node != self.config.me && !peers.contains_key(&entry.node) {
                peers.insert(entry.node.clone(), self.start_peer(entry));
            }
        }
        *lock(&self.by_raft_id) = peers.values().map(|peer| (peer.raft_id, peer.clone())).collect();
        drop(peers);
        self.changes.send_replace(());
    }

    fn start_peer(self: &Arc<Shared>, entry: &RosterEntry) -> Arc<Peer> {
        let (peer, requests) = Peer::new(entry, &self.config.limits);
        let peer = Arc::new(peer);
        let raft = raft_send::run(self.clone(), peer.clone());
        let raft = self.runtime.spawn(task::essential(Branch::Control, "peer-raft", raft));
        let calls = rpc_connection::run(self.clone(), peer.clone(), requests);
        let calls = self.runtime.spawn(task::essential(Branch::Control, "peer-calls", calls));
        peer.register_task(raft.abort_handle());
        peer.register_task(calls.abort_handle());
        peer
    }

    /// Stops all outgoing traffic.
    pub(super) fn retire_all(&self) {
        let peers = std::mem::take(&mut *lock(&self.peers));
        lock(&self.by_raft_id).clear();
        for peer in peers.values() {
            peer.retire();
        }
    }

    pub(super) fn peer(&self, node: &NodeId) -> Option<Arc<Peer>> {
        lock(&self.peers).get(node).cloned()
    }

    pub(super) fn peer_by_raft_id(&self, raft_id: u64) -> Option<Arc<Peer>> {
        lock(&self.by_raft_id).get(&raft_id).cloned()
    }

    pub(super) fn record_contact(&self, node: &NodeId) {
        if let Some(peer) = self.peer(node) {
            peer.record_contact(self.clock.mono());
        }
    }

    /// Reports lost messages to the handler, rate-limited per peer.
    pub(super) fn report_unreachable(self: &Arc<Shared>, peer: &Peer) {
        let interval = self.config.limits.report_interval;
        if peer.may_report(self.clock.mono(), interval) {
            let handler = self.handler.clone();
            let raft_id = peer.raft_id;
            // Run on the transport's thread, because the handler may send to the caller's thread.
            let report = async move { handler.unreachable(raft_id) };
            self.runtime.spawn(task::isolated("unreachable-report", report));
        }
    }

    /// Counts and reports a protocol violation.
    pub(super) fn violation(&self, raft_id: u64, what: &'static str) {
        count(&self.counters.violations);
        tracing::debug!(raft_id, reason = what, "peer violated the protocol");
        self.handler.violation(raft_id, what);
    }

    /// Resolves when the roster no longer admits a connection: its node was removed, its
    /// certificate was replaced, or its raft id differs from `raft_id`.
    pub(super) async fn revoked(&self, id: &PeerId, raft_id: Option<u64>) {
        let mut changes = self.changes.subscribe();
        let counts = || match (self.roster.admit(id), raft_id) {
            (Ok(now), Some(bound)) => now == bound,
            (Ok(_), None) => true,
            (Err(_), _) => false,
        };
        while counts() {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Creates a reconnect back-off.
    pub(super) fn backoff(&self) -> Backoff {
        let limits = &self.config.limits;
        // A fixed seed only makes the jitter equal for all peers, which is harmless.
        let seed = Entropy.seed().unwrap_or(self.config.raft_id);
        Backoff::new(limits.backoff_first, limits.backoff_max, seed)
    }

    /// Waits before the next connection to a peer, given that the last attempt took `spent`.
    pub(super) async fn back_off(&self, peer: &Peer, backoff: &mut Backoff, spent: Duration) {
        let delay =
            backoff.next_delay().saturating_sub(spent).max(self.config.limits.backoff_first);
        let _ = tokio::time::timeout(delay, peer.alive.notified()).await;
    }
}
