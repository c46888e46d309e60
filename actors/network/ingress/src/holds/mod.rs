//! Request holds (ADR 0137): clients wait at the gate of their service while [`RequestHolds`] says so.
//!
//! The HTTP proxy and the port balancer each have their own [`Holds`], because each has its own limit
//! of connections. Both get the same tables and calls.

mod gate;
mod place;

pub use gate::HoldCounts;
pub(crate) use gate::{Gate, RunningRequest};
pub(crate) use place::{Place, Turn};

use jaco_ingress_core::{RequestHolds, Table};
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_state::ServiceKey;
use place::Places;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The gates of all services, and the places of the clients that wait at them.
#[derive(Debug)]
pub(crate) struct Holds {
    pub(crate) clock: Clock,
    places: Places,
    gates: Mutex<Gates>,
}

#[derive(Debug, Default)]
struct Gates {
    core: RequestHolds,
    by_service: BTreeMap<ServiceKey, Arc<Gate>>,
    /// The proxy gets no further table.
    is_final: bool,
}

impl Holds {
    pub(crate) fn new(clock: Clock, max_connections: usize) -> Holds {
        Holds { clock, places: Places::new(max_connections), gates: Mutex::default() }
    }

    /// Takes a table, which `publish` makes visible to requests. Its holds begin before that and the
    /// others end after it, so that no request sees a table without its holds.
    pub(crate) fn serve(&self, table: &Table, publish: impl FnOnce()) {
        let mut gates = self.lock();
        gates.core.serve(self.clock.mono(), table);
        for (service, end) in gates.ends() {
            gates.gate(service).extend_hold(end);
        }
        publish();
        gates.apply();
        gates.by_service.retain(|service, gate| {
            let stays = table.services.contains_key(service);
            if !stays {
                gate.set_hold(None);
            }
            stays
        });
    }

    /// Begins or ends the call's hold, and then counts the running requests.
    pub(crate) fn quiesce(&self, call: &Quiesce) -> RunningRequests {
        let now = self.clock.mono();
        let mut gates = self.lock();
        gates.core.quiesce(now, call);
        gates.apply();
        let keys = call.affected.iter().map(|service| (call.deployment.clone(), service.clone()));
        let affected = keys.filter_map(|key| gates.by_service.get(&key));
        affected.fold(RunningRequests::default(), |sum, gate| sum + gate.running(now))
    }

    /// Lets all holds expire, also later ones. Without new tables, nothing would release them.
    pub(crate) fn expire_all(&self) {
        let mut gates = self.lock();
        gates.is_final = true;
        gates.apply();
    }

    pub(crate) fn gate(&self, service: ServiceKey) -> Arc<Gate> {
        self.lock().gate(service).clone()
    }

    /// Returns a place that counts `weight` times, or `None` if the queue is full.
    pub(crate) fn enter<'a>(&'a self, gate: &'a Gate, weight: usize) -> Option<Place<'a>> {
        self.places.take(self.clock, gate, weight)
    }

    /// See [`RequestHolds::ends`].
    pub(crate) fn ends(&self) -> BTreeMap<ServiceKey, Mono> {
        self.lock().ends()
    }

    /// Returns the counts of the services that have had a held client, by `<dep>/<service>`.
    pub(crate) fn counts(&self) -> Vec<(String, HoldCounts)> {
        let gates = self.lock();
        let counts = gates.by_service.iter().filter_map(|((deployment, service), gate)| {
            let counts = gate.counts()?;
            Some((format!("{deployment}/{service}"), counts))
        });
        counts.collect()
    }

    fn lock(&self) -> MutexGuard<'_, Gates> {
        self.gates.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Gates {
    fn gate(&mut self, service: ServiceKey) -> &Arc<Gate> {
        self.by_service.entry(service).or_default()
    }

    fn ends(&self) -> BTreeMap<ServiceKey, Mono> {
        let mut ends = self.core.ends();
        if self.is_final {
            ends.values_mut().for_each(|end| *end = Mono::default());
        }
        ends
    }

    /// Gives each gate the end of its hold.
    fn apply(&mut self) {
        let ends = self.ends();
        for (service, gate) in &self.by_service {
            if !ends.contains_key(service) {
                gate.set_hold(None);
            }
        }
        for (service, end) in ends {
            self.gate(service).set_hold(Some(end));
        }
    }
}
