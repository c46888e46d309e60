//! Decides which routes a proxy mostly answers itself, from its counters and probes (ADR 0087).
//!
//! The driver calls [`RouteWatch::round`] once in each [`ROUND`], sends the probes that it returns,
//! and passes their results to [`RouteWatch::probed`]. The findings never change the routing.

mod abandoned;
mod check;
mod group;
mod pacing;
mod visits;

pub use abandoned::AbandonedRequest;
pub use check::{Probe, WHOLE_SERVER};
pub use pacing::ProbeMode;
pub use visits::{Failure, Visits};

use crate::table::{Route, Table};
use check::{service_of, upstreams};
use group::{Group, GroupKey};
use jaco_kit_core::Mono;
use jaco_model::entity::{FailingRoutes, RouteCause};
use jaco_state::ServiceKey;
use pacing::{Pacer, is_asked_from_here};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time between two rounds.
pub const ROUND: Duration = Duration::from_secs(5);

/// A longer time between two rounds means that the proxy itself did not run.
const ROUND_GAP_MAX: Duration = Duration::from_secs(15);

/// The longest time for which a new proxy leaves the findings of its predecessor in place.
const STARTUP_MAX: Duration = Duration::from_secs(100);

/// The state of all routes of one proxy.
#[derive(Debug, Default)]
pub struct RouteWatch {
    groups: BTreeMap<GroupKey, Group>,
    pacer: Pacer,
    lacks_listeners: bool,
    hold_ends: BTreeMap<ServiceKey, Mono>,
    first_round: Option<Mono>,
    last_round: Mono,
}

impl RouteWatch {
    /// A proxy without listeners watches only the services that get their routine requests from it.
    pub fn set_listening(&mut self, is_listening: bool) {
        self.lacks_listeners = !is_listening;
    }

    /// Takes the result of [`RequestHolds::ends`](crate::RequestHolds::ends). A route is not judged
    /// while its requests are held.
    pub fn set_hold_ends(&mut self, hold_ends: BTreeMap<ServiceKey, Mono>) {
        self.hold_ends = hold_ends;
    }

    /// Returns the probes to send. `take_visits` returns a route's requests since the last round.
    pub fn round(
        &mut self,
        now: Mono,
        table: &Table,
        mut take_visits: impl FnMut(&Route) -> Visits,
    ) -> Vec<Probe> {
        if self.was_stalled(now) {
            self.groups.values_mut().for_each(|group| group.discard_evidence(now));
        }
        self.first_round.get_or_insert(now);
        self.last_round = now;
        self.pacer.expire(now);
        let mut watched: BTreeMap<GroupKey, (&Arc<Route>, Visits)> = BTreeMap::new();
        let hosts = table.virtual_hosts.iter().filter(|host| !host.is_fallback());
        for route in hosts.flat_map(|host| host.routes.iter()) {
            let visits = take_visits(route);
            if self.watches(table, route)
                && let Some(key) = GroupKey::of(table, route)
            {
                let (_, sum) = watched.entry(key).or_insert_with(|| (route, Visits::default()));
                sum.merge(&visits);
            }
        }
        self.groups.retain(|key, _| watched.contains_key(key));
        let mut probes = Vec::new();
        for (key, (route, visits)) in watched {
            let is_held = self.is_held(now, route);
            let group = self.groups.entry(key.clone()).or_insert_with(|| Group::new(now, key));
            if is_held {
                group.skip_round(now);
            } else {
                probes.extend(group.round(now, table, route, visits, &mut self.pacer));
            }
        }
        probes
    }

    /// Takes the result of a probe. A response with any status is a success.
    pub fn probed(&mut self, now: Mono, probe: &Probe, result: Result<(), RouteCause>) {
        if !self.was_stalled(now)
            && let Some(group) = self.groups.get_mut(&probe.group)
        {
            group.probed(now, probe, result);
        }
    }

    /// Returns the failing routes, or `None` while a new proxy has not judged all routes.
    pub fn failing(&self) -> Option<FailingRoutes> {
        let is_new = self.last_round.since(self.first_round?) < STARTUP_MAX;
        if is_new && !self.groups.values().all(Group::is_judged) {
            return None;
        }
        Some(self.groups.values().filter_map(Group::finding).collect())
    }

    fn watches(&self, table: &Table, route: &Route) -> bool {
        let mut services = upstreams(route).filter_map(|(upstream, _)| service_of(table, upstream));
        !self.lacks_listeners || services.any(is_asked_from_here)
    }

    fn is_held(&self, now: Mono, route: &Route) -> bool {
        upstreams(route).any(|(upstream, _)| {
            let Some(target) = &upstream.spec.target else { return false };
            let key = (upstream.deployment.clone(), target.service.clone());
            self.hold_ends.get(&key).is_some_and(|end| now < *end)
        })
    }

    fn was_stalled(&self, now: Mono) -> bool {
        now.since(self.last_round) > ROUND_GAP_MAX
    }
}
