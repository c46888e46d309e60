//! Mutable state of routes and replicas, which outlives routing table updates.
//!
//! [`UpstreamRegistry`] shares the state between workers behind locks. Each worker caches its
//! lookups in a [`RouteCache`], so requests take these locks only after a route or its replicas
//! changed.

use super::wait_queue::WaitQueue;
use crate::holds::Gate;
use crate::http::shared::Shared;
use crate::http::telemetry::request_metrics::RequestMetrics;
use crate::http::telemetry::visits::VisitCounter;
use jaco_ingress_core::request::{EndpointState, RateLimiter, RetryBudget, sticky};
use jaco_ingress_core::route_watch::Visits;
use jaco_ingress_core::{Endpoint, Route, Service, Table};
use jaco_kit_core::Mono;
use jaco_kit_core::hash::{fnv, mix};
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The state of a route that all workers share.
#[derive(Debug, Default)]
pub(crate) struct RouteCounters {
    pub(crate) budget: RetryBudget,
    pub(crate) rate_limiter: Mutex<RateLimiter>,
    pub(crate) requests: RequestMetrics,
    pub(crate) visits: VisitCounter,
}

/// The shared state of all routes and replicas.
#[derive(Debug, Default)]
pub(crate) struct UpstreamRegistry {
    /// By replica and port.
    loads: Mutex<BTreeMap<(InstanceId, u16), Arc<EndpointState>>>,
    /// By service and port.
    queues: Mutex<BTreeMap<(DeploymentName, ServiceName, u16), Arc<WaitQueue>>>,
    /// By domain and path.
    routes: Mutex<BTreeMap<(String, String), Arc<RouteCounters>>>,
}

impl UpstreamRegistry {
    fn endpoint_states(&self, service: &Service, port: u16, now: Mono) -> Vec<Arc<EndpointState>> {
        let mut loads = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        let load = |endpoint: &Endpoint| {
            let new = || Arc::new(EndpointState::new(endpoint.address, now));
            loads.entry((endpoint.instance.clone(), port)).or_insert_with(new).clone()
        };
        service.endpoints.iter().map(load).collect()
    }

    fn queue(&self, service: &Service, port: u16) -> Arc<WaitQueue> {
        let key = (service.deployment.clone(), service.name.clone(), port);
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.entry(key).or_default().clone()
    }

    /// Returns the state of every route that has received a request.
    pub(crate) fn routes(&self) -> BTreeMap<(String, String), Arc<RouteCounters>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the requests of a route since the last call.
    pub(crate) fn take_visits(&self, route: &Route) -> Visits {
        let key = (route.spec.domain.clone(), route.spec.path.clone());
        let routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        routes
            .get(&key)
            .map(|counters| counters.visits.take(&counters.requests))
            .unwrap_or_default()
    }

    fn counters(&self, route: &Route) -> Arc<RouteCounters> {
        let key = (route.spec.domain.clone(), route.spec.path.clone());
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        routes.entry(key).or_default().clone()
    }

    /// Drops entries that are no longer in the table, except replicas with active requests.
    pub(crate) fn prune(&self, table: &Table) {
        let endpoints = table.services.values().flat_map(|service| &service.endpoints);
        let current: BTreeSet<&InstanceId> = endpoints.map(|endpoint| &endpoint.instance).collect();
        let mut loads = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        loads.retain(|(instance, _), load| load.running() > 0 || current.contains(instance));
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|(deployment, name, _), _| table.service(deployment, name).is_some());
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        routes.retain(|(domain, path), _| table.route(domain, path).is_some());
    }
}

/// Counts a request against a replica until dropped.
#[derive(Debug)]
pub(crate) struct UpstreamPermit {
    upstreams: Rc<UpstreamSet>,
    at: usize,
}

impl UpstreamPermit {
    /// Returns `None` if the replica is at its limit.
    pub(crate) fn begin(
        upstreams: &Rc<UpstreamSet>,
        at: usize,
        max: Option<u32>,
    ) -> Option<UpstreamPermit> {
        let load = upstreams.loads.get(at)?;
        load.begin(max).then(|| UpstreamPermit { upstreams: upstreams.clone(), at })
    }
}

impl Drop for UpstreamPermit {
    fn drop(&mut self) {
        self.upstreams.loads[self.at].end();
        self.upstreams.queue.notify_next();
    }
}

/// A snapshot of a route's replicas with their shared state.
#[derive(Debug)]
pub(crate) struct UpstreamSet {
    service: Arc<Service>,
    /// Parallel to the service's endpoints.
    pub(crate) loads: Vec<Arc<EndpointState>>,
    pub(crate) queue: Arc<WaitQueue>,
    pub(crate) gate: Arc<Gate>,
    /// The cookie value of each endpoint; empty without sticky sessions.
    pub(crate) cookie_values: Vec<String>,
}

impl UpstreamSet {
    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        &self.service.endpoints
    }

    /// Returns true if the replica at index `at` is no longer in `table`.
    pub(crate) fn is_retired(&self, at: usize, table: &Table) -> bool {
        let instance = self.service.endpoints.get(at).map(|endpoint| &endpoint.instance);
        let now = table.service(&self.service.deployment, &self.service.name);
        now.is_none_or(|now| {
            now.endpoints.iter().all(|endpoint| Some(&endpoint.instance) != instance)
        })
    }

    /// Returns the address of the replica at index `at`.
    pub(crate) fn address(&self, at: usize, port: u16) -> SocketAddr {
        let endpoint = self.service.endpoints.get(at);
        (endpoint.map_or(Ipv4Addr::UNSPECIFIED, |endpoint| endpoint.address), port).into()
    }
}

/// A worker's state for one route.
#[derive(Debug)]
pub(crate) struct RouteState {
    pub(crate) route: Arc<Route>,
    pub(crate) counters: Arc<RouteCounters>,
    turn: Cell<u64>,
    upstreams: RefCell<Option<ResolvedUpstreams>>,
}

/// The upstreams of a route and the table they were resolved from.
#[derive(Debug)]
struct ResolvedUpstreams {
    /// Keeps the allocation from being reused, so that comparing pointers is sound.
    table: Weak<Table>,
    upstreams: Rc<UpstreamSet>,
}

impl RouteState {
    /// Returns the next value of the round-robin counter.
    pub(crate) fn turn(&self) -> u64 {
        self.turn.replace(self.turn.get().wrapping_add(1))
    }

    /// Returns the route's upstreams in `table`, from the cache if the service is unchanged.
    pub(crate) fn upstreams(&self, table: &Arc<Table>, shared: &Shared) -> Option<Rc<UpstreamSet>> {
        let mut resolved = self.upstreams.borrow_mut();
        let before = resolved.as_ref();
        if let Some(same) = before.filter(|resolved| resolved.table.as_ptr() == Arc::as_ptr(table))
        {
            return Some(same.upstreams.clone());
        }
        let target = self.route.spec.target.as_ref()?;
        let service = table.service(&self.route.deployment, &target.service)?;
        let upstreams =
            match before.filter(|resolved| Arc::ptr_eq(&resolved.upstreams.service, service)) {
                Some(same) => same.upstreams.clone(),
                None => Rc::new(self.build_upstreams(service, target.port, shared)),
            };
        resolved.replace(ResolvedUpstreams {
            table: Arc::downgrade(table),
            upstreams: upstreams.clone(),
        });
        Some(upstreams)
    }

    fn build_upstreams(&self, service: &Arc<Service>, port: u16, shared: &Shared) -> UpstreamSet {
        let Shared { config, registry, holds, .. } = shared;
        let instances = service.endpoints.iter().map(|endpoint| &endpoint.instance);
        let cookie_values = if self.route.spec.options.sticky.is_some() {
            instances.map(|instance| sticky::mark(&config.cookie_key, instance)).collect()
        } else {
            Vec::new()
        };
        UpstreamSet {
            service: service.clone(),
            loads: registry.endpoint_states(service, port, config.clock.mono()),
            queue: registry.queue(service, port),
            gate: holds.gate((service.deployment.clone(), service.name.clone())),
            cookie_values,
        }
    }
}

/// A worker's route states, keyed by the address of the `Route`.
#[derive(Debug, Default)]
pub(crate) struct RouteCache(
    RefCell<HashMap<usize, Rc<RouteState>, BuildHasherDefault<PointerHasher>>>,
);

/// A fast hasher for pointers. Clients cannot choose the keys, so it need not resist collisions.
#[derive(Debug, Default)]
struct PointerHasher(u64);

impl Hasher for PointerHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = mix(self.0 ^ fnv(bytes.iter().copied(), 0));
    }

    fn write_usize(&mut self, number: usize) {
        self.0 = mix(self.0 ^ number as u64);
    }
}

impl RouteCache {
    /// Returns the state of a route. `turn` gives a new route its initial round-robin position.
    pub(crate) fn get(
        &self,
        route: &Arc<Route>,
        registry: &UpstreamRegistry,
        turn: impl FnOnce() -> u64,
    ) -> Rc<RouteState> {
        // The entry holds the `Arc`, so no other route can get this address.
        let key = Arc::as_ptr(route).addr();
        let mut routes = self.0.borrow_mut();
        let fresh = || {
            Rc::new(RouteState {
                route: route.clone(),
                counters: registry.counters(route),
                turn: Cell::new(turn()),
                upstreams: RefCell::default(),
            })
        };
        routes.entry(key).or_insert_with(fresh).clone()
    }

    /// Drops routes that are no longer in the table.
    pub(crate) fn prune(&self, table: &Table) {
        self.0.borrow_mut().retain(|_, route_state| {
            let spec = &route_state.route.spec;
            let now = table.route(&spec.domain, &spec.path);
            now.is_some_and(|route| Arc::ptr_eq(route, &route_state.route))
        });
    }
}
