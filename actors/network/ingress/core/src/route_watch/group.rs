//! The judgement of the routes that reach one service in the same way.
//!
//! | health | after a failure | after a success |
//! |---|---|---|
//! | `Serving` | `Suspect` | `Serving` |
//! | `Suspect` | `Failing`, once it has been suspect for [`HOLD`] | `Serving` |
//! | `Failing` | `Failing`; its cause changes after [`HOLD`] without the former one | `Serving` |

use super::ROUND;
use super::check::{Check, Extent, Probe, service_of, upstreams};
use super::pacing::{Pacer, QUIET};
use super::visits::{AbandonedStreak, Failure, Visits};
use crate::table::{Route, Table};
use jaco_kit_core::Mono;
use jaco_model::entity::{FailingRoute, RouteCause};
use jaco_model::spec::{DeploymentSpec, UpstreamProtocol};
use jaco_model::{DeploymentName, ServiceName};
use std::collections::VecDeque;
use std::time::Duration;

/// The time for which a route must fail without a break. Restarts and most updates are shorter.
const HOLD: Duration = Duration::from_secs(40);

/// The number of rounds whose requests count.
const RECENT_ROUNDS: usize = 6;

/// The properties that the routes of a group share. A service with many domains gets one check.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    deployment: DeploymentName,
    service: ServiceName,
    port: u16,
    protocol: UpstreamProtocol,
    verify: bool,
    timeouts: [Duration; 2],
    auth: Option<(DeploymentName, ServiceName, u16)>,
}

impl GroupKey {
    /// Returns `None` for a route that is not meant to reach a replica.
    pub(super) fn of(table: &Table, route: &Route) -> Option<GroupKey> {
        let target = route.spec.target.as_ref()?;
        let options = &route.spec.options;
        let is_dashboard =
            (route.deployment.as_str(), target.service.as_str()) == DeploymentSpec::DASHBOARD;
        let is_answered_locally = options.maintenance.is_some() || options.redirect.is_some();
        if is_dashboard || is_answered_locally || service_of(table, route)?.wanted == 0 {
            return None;
        }
        let auth = options.forward_auth.as_ref().map(|auth| {
            let owner = auth.deployment.as_ref().unwrap_or(&route.deployment);
            (owner.clone(), auth.service.clone(), auth.port)
        });
        Some(GroupKey {
            deployment: route.deployment.clone(),
            service: target.service.clone(),
            port: target.port,
            protocol: target.protocol,
            verify: target.verify,
            timeouts: [options.timeouts.response.std(), options.timeouts.request.std()],
            auth,
        })
    }
}

#[derive(Clone, Copy, Debug)]
enum Health {
    Serving { seen: Mono },
    Suspect { since: Mono },
    Failing { failure: Failure, seen: Mono },
}

/// The evidence about one group of routes.
#[derive(Debug)]
pub(super) struct Group {
    key: GroupKey,
    /// The domain and path of its first route.
    name: String,
    health: Health,
    is_judged: bool,
    had_replicas: bool,
    /// The requests of each recent round, the oldest first.
    rounds: VecDeque<Visits>,
    streak: AbandonedStreak,
    check: Option<Check>,
    turn: usize,
}

impl Group {
    pub(super) fn new(now: Mono, key: GroupKey) -> Group {
        Group {
            key,
            name: String::new(),
            health: Health::Serving { seen: now },
            is_judged: false,
            had_replicas: false,
            rounds: VecDeque::new(),
            streak: AbandonedStreak::default(),
            check: None,
            turn: 0,
        }
    }

    pub(super) fn round(
        &mut self,
        now: Mono,
        table: &Table,
        route: &Route,
        visits: Visits,
        pacer: &mut Pacer,
    ) -> Vec<Probe> {
        self.name = format!("{}{}", route.spec.domain, route.spec.path);
        let is_served = visits.are_served();
        let has_failed = visits.prevailing_failure().is_some();
        self.streak.record_round(now, &visits);
        self.rounds.push_back(visits);
        if self.rounds.len() > RECENT_ROUNDS {
            self.rounds.pop_front();
        }
        for (upstream, is_auth) in upstreams(route) {
            let service = service_of(table, upstream);
            if service.is_some_and(|service| !service.endpoints.is_empty()) {
                continue;
            }
            // A first start may take long, and is an outage only if visitors come.
            let is_first_start = !self.had_replicas
                && service.is_some_and(|service| {
                    service.wanted > 0 && !service.awaited.contains(&service.name)
                });
            if has_failed || !is_first_start {
                self.fail(now, Failure { cause: RouteCause::NoReplica, is_auth });
            } else {
                self.is_judged = true;
            }
            return Vec::new();
        }
        self.had_replicas = true;
        if is_served && self.recent_visits().are_served() {
            self.succeed(now);
        } else if has_failed && matches!(self.health, Health::Serving { .. }) {
            self.health = Health::Suspect { since: now };
            self.check = None;
        }
        self.start_due_check(now, table, route, pacer)
    }

    /// Passes a round in which the requests are held. Neither its time nor its probes count.
    pub(super) fn skip_round(&mut self, now: Mono) {
        self.check = None;
        if let Health::Suspect { since } = &mut self.health {
            *since = since.plus(ROUND).min(now);
        }
    }

    fn start_due_check(
        &mut self,
        now: Mono,
        table: &Table,
        route: &Route,
        pacer: &mut Pacer,
    ) -> Vec<Probe> {
        if self.check.is_some() {
            return Vec::new();
        }
        let extent = match self.health {
            Health::Serving { seen } if now.since(seen) < QUIET => return Vec::new(),
            Health::Serving { .. } => {
                self.turn += 1;
                Extent::Routine { turn: self.turn }
            }
            Health::Suspect { .. } | Health::Failing { .. } => Extent::Full,
        };
        self.check.insert(Check::new(now, extent)).start(&self.key, table, route, pacer)
    }

    pub(super) fn probed(&mut self, now: Mono, probe: &Probe, result: Result<(), RouteCause>) {
        if let Some(check) = &mut self.check {
            check.record(probe, result);
        }
        let Some(check) = self.check.take_if(|check| check.is_complete()) else { return };
        if let Some(failure) = check.failure() {
            self.fail(now, failure);
        } else if !self.recent_visits().keep_failing() && !self.streak.overrules_probes() {
            self.succeed(now);
        } else if let Some(failure) = self.rounds.back().and_then(Visits::prevailing_failure) {
            self.fail(now, failure);
        }
    }

    fn recent_visits(&self) -> Visits {
        let mut sum = Visits::default();
        for visits in &self.rounds {
            sum.merge(visits);
        }
        sum
    }

    fn succeed(&mut self, now: Mono) {
        self.check = None;
        self.health = Health::Serving { seen: now };
        self.is_judged = true;
    }

    fn fail(&mut self, now: Mono, failure: Failure) {
        self.check = None;
        match self.health {
            Health::Serving { .. } => self.health = Health::Suspect { since: now },
            Health::Suspect { since } if now.since(since) < HOLD => {}
            // Each change of the cause is a log entry.
            Health::Failing { failure: former, seen }
                if former != failure && now.since(seen) < HOLD => {}
            Health::Suspect { .. } | Health::Failing { .. } => {
                self.health = Health::Failing { failure, seen: now };
                self.is_judged = true;
            }
        }
    }

    /// Drops the failures that a stall of the proxy itself may have caused.
    pub(super) fn discard_evidence(&mut self, now: Mono) {
        self.check = None;
        self.rounds.clear();
        self.streak = AbandonedStreak::default();
        if let Health::Suspect { since } = &mut self.health {
            *since = now;
        }
    }

    pub(super) fn is_judged(&self) -> bool {
        self.is_judged
    }

    pub(super) fn finding(&self) -> Option<FailingRoute> {
        let Health::Failing { failure, .. } = self.health else { return None };
        let GroupKey { deployment, service, port, auth, .. } = self.key.clone();
        let auth = if failure.is_auth { auth.map(|(owner, name, _)| (owner, name)) } else { None };
        let name = self.name.clone();
        Some(FailingRoute { deployment, service, port, name, auth, cause: failure.cause })
    }
}
