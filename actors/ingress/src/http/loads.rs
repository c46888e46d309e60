//! Mutable state of routes and replicas, which outlives routing table updates.
//!
//! [`UpstreamRegistry`] shares the state between workers behind locks. Each worker caches its
//! lookups in a [`RouteCache`], so requests take these locks only after a route or its replicas
//! changed.

use super::driver::Shared;
use super::line::Line;
use super::meter::Requests;
use jaco_ingress_core::request::{Buckets, Budget, Load, sticky};
use jaco_ingress_core::{Endpoint, Route, Service, Table};
use jaco_kit_core::Mono;
use jaco_kit_core::mix::{fnv, mix};
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The state of a route that all workers share.
#[derive(Debug, Default)]
pub(super) struct Meter {
    pub(super) budget: Budget,
    pub(super) buckets: Mutex<Buckets>,
    pub(super) requests: Requests,
}

/// The shared state of all routes and replicas.
#[derive(Debug, Default)]
pub(super) struct Loads {
    /// By replica and port.
    loads: Mutex<BTreeMap<(InstanceId, u16), Arc<Load>>>,
    /// By service and port.
    lines: Mutex<BTreeMap<(DeploymentName, ServiceName, u16), Arc<Line>>>,
    /// By domain and path.
    meters: Mutex<BTreeMap<(String, String), Arc<Meter>>>,
}

impl Loads {
    fn of(&self, service: &Service, port: u16, now: Mono) -> Vec<Arc<Load>> {
        let mut loads = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        let endpoints = service.endpoints.iter();
        let mut load = |endpoint: &Endpoint| {
            let key = (endpoint.instance.clone(), port);
            loads.entry(key).or_insert_with(|| Arc::new(Load::new(endpoint.address, now))).clone()
        };
        endpoints.map(&mut load).collect()
    }

    fn line(&self, service: &Service, port: u16) -> Arc<Line> {
        let key = (service.deployment.clone(), service.name.clone(), port);
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        lines.entry(key).or_default().clone()
    }

    /// Returns the state of every route that has received a request.
    pub(super) fn meters(&self) -> BTreeMap<(String, String), Arc<Meter>> {
        self.meters.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn meter(&self, route: &Route) -> Arc<Meter> {
        let key = (route.spec.domain.clone(), route.spec.path.clone());
        let mut meters = self.meters.lock().unwrap_or_else(PoisonError::into_inner);
        meters.entry(key).or_default().clone()
    }

    /// Drops entries that are no longer in the table, except replicas with active requests.
    pub(super) fn keep(&self, table: &Table) {
        let endpoints = table.services.values().flat_map(|service| &service.endpoints);
        let known: BTreeSet<&InstanceId> = endpoints.map(|endpoint| &endpoint.instance).collect();
        let mut loads = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        loads.retain(|(instance, _), load| load.running() > 0 || known.contains(instance));
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        lines.retain(|(deployment, name, _), _| table.service(deployment, name).is_some());
        let mut meters = self.meters.lock().unwrap_or_else(PoisonError::into_inner);
        meters.retain(|(domain, path), _| table.route(domain, path).is_some());
    }
}

/// Counts a request against a replica until dropped.
#[derive(Debug)]
pub(super) struct Running {
    load: Arc<Load>,
    line: Arc<Line>,
}

impl Running {
    /// Returns `None` if the replica is at its limit.
    pub(super) fn begin(crew: &Crew, at: usize, most: Option<u32>) -> Option<Running> {
        let load = crew.loads.get(at)?;
        load.begin(most).then(|| Running { load: load.clone(), line: crew.line.clone() })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.load.end();
        self.line.move_up();
    }
}

/// A snapshot of a route's replicas with their shared state.
#[derive(Debug)]
pub(super) struct Crew {
    service: Arc<Service>,
    /// Parallel to the service's endpoints.
    pub(super) loads: Vec<Arc<Load>>,
    pub(super) line: Arc<Line>,
    /// The cookie value of each endpoint; empty without sticky sessions.
    pub(super) marks: Vec<String>,
}

impl Crew {
    pub(super) fn endpoints(&self) -> &[Endpoint] {
        &self.service.endpoints
    }

    pub(super) fn awaits_successor(&self) -> bool {
        self.service.awaits_successor
    }

    /// Returns true if the replica at index `at` is no longer in `table`.
    pub(super) fn is_retired(&self, at: usize, table: &Table) -> bool {
        let instance = self.service.endpoints.get(at).map(|endpoint| &endpoint.instance);
        let now = table.service(&self.service.deployment, &self.service.name);
        now.is_none_or(|now| now.endpoints.iter().all(|it| Some(&it.instance) != instance))
    }

    /// Returns the address of the replica at index `at`.
    pub(super) fn address(&self, at: usize, port: u16) -> SocketAddr {
        let endpoint = self.service.endpoints.get(at);
        (endpoint.map_or(Ipv4Addr::UNSPECIFIED, |endpoint| endpoint.address), port).into()
    }
}

/// A worker's state for one route.
#[derive(Debug)]
pub(super) struct Known {
    route: Arc<Route>,
    pub(super) meter: Arc<Meter>,
    turn: Cell<u64>,
    crew: RefCell<Option<Seen>>,
}

/// The upstreams of a route and the table they were resolved from.
#[derive(Debug)]
struct Seen {
    /// Keeps the allocation from being reused, so that comparing pointers is sound.
    table: Weak<Table>,
    crew: Rc<Crew>,
}

impl Known {
    /// Returns the next value of the round-robin counter.
    pub(super) fn turn(&self) -> u64 {
        self.turn.replace(self.turn.get().wrapping_add(1))
    }

    /// Returns the route's upstreams in `table`, from the cache if the service is unchanged.
    pub(super) fn crew(&self, table: &Arc<Table>, config: &Config, registry: &Loads) -> Option<Rc<Crew>> {
        let mut seen = self.crew.borrow_mut();
        let before = seen.as_ref();
        if let Some(same) = before.filter(|seen| seen.table.as_ptr() == Arc::as_ptr(table)) {
            return Some(same.crew.clone());
        }
        let target = self.route.spec.target.as_ref()?;
        let service = table.service(&self.route.deployment, &target.service)?;
        let crew = match before.filter(|seen| Arc::ptr_eq(&seen.crew.service, service)) {
            Some(same) => same.crew.clone(),
            None => Rc::new(self.assemble(service, target.port, config, registry)),
        };
        seen.replace(Seen { table: Arc::downgrade(table), crew: crew.clone() });
        Some(crew)
    }

    fn assemble(&self, service: &Arc<Service>, port: u16, config: &Config, registry: &Loads) -> Crew {
        let instances = service.endpoints.iter().map(|endpoint| &endpoint.instance);
        let is_sticky = self.route.spec.options.sticky.is_some();
        let marks = instances.filter(|_| is_sticky).map(|it| sticky::mark(&config.cookie_key, it));
        Crew {
            service: service.clone(),
            loads: registry.of(service, port, config.clock.mono()),
            line: registry.line(service, port),
            marks: marks.collect(),
        }
    }
}

/// A worker's route states, keyed by the address of the `Route`.
#[derive(Debug, Default)]
pub(super) struct Routes(RefCell<HashMap<usize, Rc<Known>, BuildHasherDefault<Address>>>);

/// A fast hasher for pointers. Clients cannot choose the keys, so it need not resist collisions.
#[derive(Debug, Default)]
struct Address(u64);

impl Hasher for Address {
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

impl Routes {
    /// Returns the state of a route. `turn` gives a new route its initial round-robin position.
    pub(super) fn get(
        &self,
        route: &Arc<Route>,
        loads: &Loads,
        turn: impl FnOnce() -> u64,
    ) -> Rc<Known> {
        // The entry holds the `Arc`, so no other route can get this address.
        let key = Arc::as_ptr(route).addr();
        let mut known = self.0.borrow_mut();
        let fresh = || {
            Rc::new(Known {
                route: route.clone(),
                meter: loads.meter(route),
                turn: Cell::new(turn()),
                crew: RefCell::default(),
            })
        };
        known.entry(key).or_insert_with(fresh).clone()
    }

    /// Drops routes that are no longer in the table.
    pub(super) fn keep(&self, table: &Table) {
        self.0.borrow_mut().retain(|_, known| {
            let spec = &known.route.spec;
            let now = table.route(&spec.domain, &spec.path);
            now.is_some_and(|route| Arc::ptr_eq(route, &known.route))
        });
    }
}
