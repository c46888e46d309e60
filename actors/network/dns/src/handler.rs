//! Handles one incoming message over either transport: client check, rate limit and lookup.

use crate::counters::{Counters, count};
use crate::forwarder::{ForwardRequest, Forwarder};
use arc_swap::ArcSwap;
use jaco_dns_core::{
    CONNECTIONS_PER_SOURCE, ConcurrencyLimiter, RateLimiter, RecordShuffler, Response, Transport,
    Zones, respond,
};
use jaco_kit::Clock;
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::watch;

/// The state that all listeners share. It stays on the responder's thread.
pub(crate) struct QueryHandler {
    pub(crate) zones: Arc<ArcSwap<Zones>>,
    pub(crate) clock: Clock,
    pub(crate) counters: Arc<Counters>,
    pub(crate) forwarder: Forwarder,
    pub(crate) connections: RefCell<ConcurrencyLimiter>,
    /// Leaves new queries and connections in the sockets, for the next process.
    pub(crate) is_stopping: Cell<bool>,
    /// Has a receiver for each forwarded query and TCP connection, so that a stop can wait for them.
    pub(crate) in_flight: watch::Sender<()>,
    rate_limiter: RefCell<RateLimiter>,
    /// Memory address of the zones for which the rate limiter was last pruned.
    pruned_for: Cell<usize>,
    shuffler: RefCell<RecordShuffler>,
}

/// The result of handling a message.
pub(crate) enum Outcome {
    /// Send nothing.
    Ignore,
    /// The answer is in the buffer.
    Answered,
    /// The query must go to an upstream resolver.
    Forward(ForwardRequest),
}

impl QueryHandler {
    pub(crate) fn new(
        zones: Arc<ArcSwap<Zones>>,
        clock: Clock,
        counters: Arc<Counters>,
        forwarder: Forwarder,
        seed: u64,
    ) -> Rc<QueryHandler> {
        let connections = ConcurrencyLimiter::new(CONNECTIONS_PER_SOURCE, usize::MAX);
        Rc::new(QueryHandler {
            zones,
            clock,
            counters,
            forwarder,
            connections: RefCell::new(connections),
            is_stopping: Cell::new(false),
            in_flight: watch::Sender::new(()),
            rate_limiter: RefCell::default(),
            pruned_for: Cell::new(0),
            shuffler: RefCell::new(RecordShuffler::new(seed)),
        })
    }

    /// Returns true if `source` is the address of a local container.
    pub(crate) fn is_known(&self, source: Ipv4Addr) -> bool {
        self.zones.load().source(source).is_some()
    }

    /// Handles one message; `out` is replaced by the answer.
    pub(crate) fn handle(
        &self,
        source: Ipv4Addr,
        packet: &[u8],
        transport: Transport,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let zones = self.zones.load();
        // This precedes the client check, because a looping resolver is usually not a container.
        self.forwarder.detect_loop(packet);
        if zones.source(source).is_none() {
            count(&self.counters.ignored);
            return Outcome::Ignore;
        }
        self.prune_rate_limiter(&zones);
        if !self.rate_limiter.borrow_mut().admit(self.clock.mono(), source) {
            count(&self.counters.rate_limited);
            return Outcome::Ignore;
        }
        let mut shuffler = self.shuffler.borrow_mut();
        match respond(&zones, source, packet, transport, &mut shuffler, out) {
            Response::Ignore => {
                count(&self.counters.ignored);
                Outcome::Ignore
            }
            Response::Written => {
                count(&self.counters.answered);
                Outcome::Answered
            }
            Response::Forward(client) => {
                count(&self.counters.forwarded);
                let upstreams = client.forwarders().cloned();
                Outcome::Forward(ForwardRequest {
                    source,
                    packet: packet.to_vec(),
                    upstreams,
                    transport,
                })
            }
        }
    }

    /// Drops the token buckets of removed containers, once per change of the zones.
    fn prune_rate_limiter(&self, zones: &Arc<Zones>) {
        let tables = Arc::as_ptr(zones).addr();
        if self.pruned_for.replace(tables) != tables {
            self.rate_limiter.borrow_mut().retain(zones);
        }
    }
}
