//! Handles one incoming message over either transport: client check, rate limit and lookup.

use crate::counters::{Counters, count};
use crate::forwarder::{Asked, Forwarder};
use arc_swap::ArcSwap;
use jaco_dns_core::{
    CONNECTIONS_PER_SOURCE, Dice, InFlight, Rates, Response, Transport, Zones, respond,
};
use jaco_kit::Clock;
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;

/// The state that all listeners share. It stays on the responder's thread.
pub(crate) struct Shared {
    pub(crate) zones: Arc<ArcSwap<Zones>>,
    pub(crate) clock: Clock,
    pub(crate) counters: Arc<Counters>,
    pub(crate) forwarder: Forwarder,
    pub(crate) connections: RefCell<InFlight>,
    rates: RefCell<Rates>,
    /// Memory address of the zones for which the rate limiter was last pruned.
    tidied_for: Cell<usize>,
    dice: RefCell<Dice>,
}

/// The result of handling a message.
pub(crate) enum Taken {
    /// Send nothing.
    Silence,
    /// The answer is in the buffer.
    Answered,
    /// The query must go to an upstream resolver.
    Forward(Asked),
}

impl Shared {
    pub(crate) fn new(
        zones: Arc<ArcSwap<Zones>>,
        clock: Clock,
        counters: Arc<Counters>,
        forwarder: Forwarder,
        seed: u64,
    ) -> Rc<Shared> {
        let connections = InFlight::new(CONNECTIONS_PER_SOURCE, usize::MAX);
        Rc::new(Shared {
            zones,
            clock,
            counters,
            forwarder,
            connections: RefCell::new(connections),
            rates: RefCell::default(),
            tidied_for: Cell::new(0),
            dice: RefCell::new(Dice::new(seed)),
        })
    }

    /// Returns true if `source` is the address of a local container.
    pub(crate) fn is_known(&self, source: Ipv4Addr) -> bool {
        self.zones.load().source(source).is_some()
    }

    /// Handles one message; `out` is replaced by the answer.
    //~ handle
    pub(crate) fn take(
        &self,
        source: Ipv4Addr,
        packet: &[u8],
        transport: Transport,
        out: &mut Vec<u8>,
    ) -> Taken {
        let zones = self.zones.load();
        // This precedes the client check, because a looping resolver is usually not a container.
        self.forwarder.notice(packet);
        if zones.source(source).is_none() {
            count(&self.counters.ignored);
            return Taken::Silence;
        }
        self.tidy(&zones);
        if !self.rates.borrow_mut().admit(self.clock.mono(), source) {
            count(&self.counters.excess);
            return Taken::Silence;
        }
        let mut dice = self.dice.borrow_mut();
        match respond(&zones, source, packet, transport, &mut dice, out) {
            Response::Silence => {
                count(&self.counters.ignored);
                Taken::Silence
            }
            Response::Written => {
                count(&self.counters.answered);
                Taken::Answered
            }
            Response::Forward(asker) => {
                count(&self.counters.forwarded);
                let upstreams = asker.forwarders().cloned();
                Taken::Forward(Asked { source, packet: packet.to_vec(), upstreams, transport })
            }
        }
    }

    /// Drops the token buckets of removed containers, once per change of the zones.
    fn tidy(&self, zones: &Arc<Zones>) {
        let tables = Arc::as_ptr(zones).addr();
        if self.tidied_for.replace(tables) != tables {
            self.rates.borrow_mut().retain(zones);
        }
    }
}
