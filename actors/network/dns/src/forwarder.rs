//! Resolves external names through the cache and the upstream resolvers.

use crate::counters::{UpstreamView, count};
use crate::handler::QueryHandler;
use crate::upstream_client;
use crate::upstreams::Upstreams;
use arc_swap::ArcSwap;
use jaco_dns_core::{
    Cache, CacheKey, ConcurrencyLimiter, FORWARDS_PER_NODE, FORWARDS_PER_SOURCE, Query, Reply,
    Request, Transport, UpstreamHealth, UpstreamOrder, Zones, rcode,
};
use jaco_kit::Entropy;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// A container's query for an external name.
#[derive(Debug)]
pub(crate) struct ForwardRequest {
    pub(crate) source: Ipv4Addr,
    pub(crate) packet: Vec<u8>,
    /// The upstream resolvers of the container's service; `None` to use those of the node.
    pub(crate) upstreams: Option<Arc<[SocketAddr]>>,
    pub(crate) transport: Transport,
}

/// Forwarding state: upstream resolvers, their health, the cache and the in-flight limit.
pub(crate) struct Forwarder {
    pub(crate) upstreams: Upstreams,
    /// The addresses on which this responder listens.
    own: RefCell<BTreeSet<SocketAddr>>,
    cache: RefCell<Cache>,
    health: RefCell<UpstreamHealth>,
    in_flight: RefCell<ConcurrencyLimiter>,
    view: Arc<ArcSwap<Vec<UpstreamView>>>,
}

impl Forwarder {
    pub(crate) fn new(upstreams: Upstreams, view: Arc<ArcSwap<Vec<UpstreamView>>>) -> Forwarder {
        Forwarder {
            upstreams,
            own: RefCell::default(),
            cache: RefCell::default(),
            health: RefCell::default(),
            in_flight: RefCell::new(ConcurrencyLimiter::new(
                FORWARDS_PER_SOURCE,
                FORWARDS_PER_NODE,
            )),
            view,
        }
    }

    /// Adds or removes an address on which this responder listens.
    pub(crate) fn set_listening(&self, address: SocketAddr, is_listening: bool) {
        let mut own = self.own.borrow_mut();
        if is_listening {
            own.insert(address);
        } else {
            own.remove(&address);
        }
    }

    fn own(&self) -> Vec<SocketAddr> {
        self.own.borrow().iter().copied().collect()
    }

    /// Sends loop probes. [`Forwarder::detect_loop`] recognises those that come back.
    pub(crate) async fn probe_for_loops(&self, handler: &QueryHandler) {
        let zones = handler.zones.load_full();
        let own = self.own();
        self.upstreams.probe_for_loops(&zones, &own).await;
        self.forget_unused(&zones);
        self.publish_status();
    }

    /// Forgets the failures of resolvers that neither the node nor a service still uses.
    fn forget_unused(&self, zones: &Zones) {
        let known = self.upstreams.known();
        self.health.borrow_mut().retain(|upstream| {
            known.iter().any(|(address, _)| address == upstream) || zones.forwards_to(upstream)
        });
    }

    /// Checks whether an incoming message is one of this responder's loop probes.
    pub(crate) fn detect_loop(&self, packet: &[u8]) {
        if self.upstreams.detect_loop(packet) {
            self.publish_status();
        }
    }

    /// Returns the encoded answer to a query; `SERVFAIL` if the name cannot be resolved.
    pub(crate) async fn resolve(&self, handler: &QueryHandler, forward: ForwardRequest) -> Vec<u8> {
        let mut out = Vec::new();
        let Some(request) = Request::parse(&forward.packet) else { return out };
        if !request.wants_recursion() {
            request.write_error(rcode::REFUSED, &mut out);
            return out;
        }
        let zones = handler.zones.load_full();
        let list = self.upstreams.usable(forward.upstreams.as_ref(), &zones, &self.own());
        // Do not keep replaced zones alive while waiting for a resolver.
        drop(zones);
        let key = CacheKey::new(&request, &list);
        let fresh = self.cache.borrow().fresh(handler.clock.mono(), &key);
        if let Some((reply, age)) = fresh {
            count(&handler.counters.from_cache);
            reply.write(&request, forward.transport, age, false, &mut out);
            return out;
        }
        if !self.in_flight.borrow_mut().try_acquire(forward.source) {
            count(&handler.counters.overloaded);
            count(&handler.counters.failed);
            request.write_error(rcode::SERVFAIL, &mut out);
            return out;
        }
        let permit = ForwardPermit { forwarder: self, source: forward.source };
        let found = self.query_upstreams(handler, &request, &list).await;
        drop(permit);
        let now = handler.clock.mono();
        if let Some(reply) = found {
            let reply = Arc::new(reply);
            self.cache.borrow_mut().insert(now, key, reply.clone());
            reply.write(&request, forward.transport, 0, false, &mut out);
        } else if let Some(reply) = self.cache.borrow().stale(now, &key) {
            reply.write(&request, forward.transport, 0, true, &mut out);
        } else {
            count(&handler.counters.failed);
            request.write_error(rcode::SERVFAIL, &mut out);
        }
        out
    }

    /// Tries the upstream resolvers in turn until one gives a final reply.
    async fn query_upstreams(
        &self,
        handler: &QueryHandler,
        request: &Request<'_>,
        list: &Arc<[SocketAddr]>,
    ) -> Option<Reply> {
        let mut resolvers = UpstreamOrder::new(handler.clock.mono(), list, &self.health.borrow());
        loop {
            let (upstream, wait) = resolvers.next_attempt(handler.clock.mono())?;
            // A predictable id and letter case would allow spoofing, so fail without randomness.
            let random = Entropy.bytes::<18>().ok()?;
            let (id, case) = random.split_first_chunk::<2>()?;
            let case = u128::from_le_bytes(case.try_into().ok()?);
            let query = Query::new(request, u16::from_le_bytes(*id), case);
            match upstream_client::send_query(upstream, &query, wait).await {
                Ok(reply) if reply.is_final() => {
                    self.record_success(upstream);
                    return Some(reply);
                }
                Ok(_) => self.record_failure(handler, upstream, "it answered with an error code"),
                Err(error) => self.record_failure(handler, upstream, &error.to_string()),
            }
        }
    }

    fn record_success(&self, upstream: SocketAddr) {
        if self.health.borrow_mut().record_success(upstream) {
            tracing::info!(%upstream, "upstream resolver recovered");
            self.publish_status();
        }
    }

    fn record_failure(&self, handler: &QueryHandler, upstream: SocketAddr, reason: &str) {
        if self.health.borrow_mut().record_failure(handler.clock.mono(), upstream) {
            tracing::warn!(%upstream, reason, "upstream resolver failed, temporarily tried last");
            self.publish_status();
        }
    }

    /// Publishes the status of the upstream resolvers to the handles.
    fn publish_status(&self) {
        let failing: BTreeSet<SocketAddr> = self.health.borrow().failing().collect();
        let known = self.upstreams.known().into_iter();
        let view = known.map(|(address, is_loop)| UpstreamView {
            address,
            is_failing: failing.contains(&address),
            is_loop,
        });
        self.view.store(Arc::new(view.collect()));
    }
}

/// A permit for one forwarded query; released on drop, so also on cancellation.
struct ForwardPermit<'f> {
    forwarder: &'f Forwarder,
    source: Ipv4Addr,
}

impl Drop for ForwardPermit<'_> {
    fn drop(&mut self) {
        self.forwarder.in_flight.borrow_mut().release(self.source);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_unused_resolvers_are_forgotten() {
        let [used, unused] = [1, 2].map(|host| SocketAddr::from(([192, 0, 2, host], 53)));
        let upstreams = Upstreams::new(vec![used], "unread".into(), jaco_kit::Clock::new());
        let forwarder = Forwarder::new(upstreams, Arc::default());
        for upstream in [used, unused] {
            forwarder.health.borrow_mut().record_failure(jaco_kit_core::Mono(0), upstream);
        }
        forwarder.forget_unused(&Zones::default());
        assert!(forwarder.health.borrow().failing().eq([used]));
    }
}
