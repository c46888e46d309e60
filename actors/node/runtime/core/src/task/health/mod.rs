//! [`HealthMonitor`]: the checks, the open ports and the inspections of an instance's process.

mod checks;
mod early_check;
mod failing_check;
mod port_readiness;
mod port_trials;
mod postgres_start;
mod probe;
mod route_gate;

pub(super) use checks::HealthStatus;
pub(super) use probe::Pace;

use super::{Assignment, TrackedContainer};
use crate::context::Context;
use crate::{ContainerFacts, Health, PortTrial};
use checks::{Checks, extended_start_limit};
use failing_check::Inspections;
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::{InstanceStatus, RoutePorts};
use jaco_model::spec::ServiceSpec;
use jaco_model::{Fault, Millis, WallMs};
use jaco_queries::may_listen_later;
use port_readiness::PortWatch;
use port_trials::PortTrials;
use postgres_start::PostgresStart;
use probe::Target;
use std::collections::BTreeSet;

/// Maximum number of reported ports. The first few of a large range are enough.
const REPORTED_PORTS_MAX: usize = 16;

/// The default start limit of a program that has yet to listen. It is half of `apply`'s timeout.
const LATE_PORT_LIMIT: Millis = Millis::secs(300);

/// Finds out whether the process of an instance serves.
#[derive(Debug, Default)]
pub(super) struct HealthMonitor {
    checks: Checks,
    ports: PortWatch,
    postgres: PostgresStart,
    routes: PortTrials,
    inspections: Inspections,
    after_hold: Inspections,
    /// The open ports that are reported. They outlast the process.
    listening: Vec<u16>,
    last_passed_at: Option<WallMs>,
}

impl HealthMonitor {
    pub(super) fn new(reported: &InstanceStatus) -> HealthMonitor {
        HealthMonitor {
            listening: reported.listening.clone(),
            routes: PortTrials::start(Mono::default(), reported.route_ports.as_deref().cloned()),
            last_passed_at: reported.last_health_at,
            ..HealthMonitor::default()
        }
    }

    /// Begins anew for a process that started at `now`. `was_healthy` is the last reported health of
    /// an adopted container, which the probes start from.
    pub(super) fn restart(&mut self, service: &ServiceSpec, now: Mono, was_healthy: Option<bool>) {
        self.checks = Checks::start(service, now, was_healthy);
        self.ports = PortWatch::start(now);
        self.postgres = PostgresStart::start(service, now);
        let found = if was_healthy.is_some() { self.routes.found().cloned() } else { None };
        self.routes = PortTrials::start(now, found);
        self.inspections = Inspections::default();
        self.after_hold = Inspections::default();
    }

    /// Starts the probes and the polls of the ports that are due.
    pub(super) fn run_checks(
        &mut self,
        pace: Pace,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) {
        let Some(id) = container.id() else { return };
        let address = cx.namespaces.probe_address(assignment, container).unwrap_or_default();
        let target = Target { instance: assignment.id(), container: id, address: &address };
        self.checks.run_probes(cx.now.mono, pace, target, cx.ops);
        if self.checks.needs_ports() {
            self.ports.poll(cx.now.mono, target, cx.ops);
        }
        if matches!(pace, Pace::Starting) && self.checks.verdict() == HealthStatus::Unchecked {
            self.postgres.poll(cx.now.mono, target, cx.ops);
        } else {
            self.postgres.end();
        }
        if self.after_hold.is_due_after_hold(&self.checks, cx.now.mono) {
            self.after_hold.sent(cx.ops.inspect(assignment.id(), id));
        }
        // The wait for the ports of siblings is long, and the user learns its reason from a trial.
        let is_late = self.checks.verdict() == HealthStatus::Unchecked
            && self.ports.age(cx.now.mono) >= cx.settings.port_wait;
        if matches!(pace, Pace::Steady)
            || is_late
            || self.routes.has_begun()
            || self.has_started(assignment, cx)
        {
            self.routes.poll(assignment, target, cx);
        }
    }

    /// Starts the probes that are due, if the container has an address.
    pub(super) fn run_network_probes(
        &mut self,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) {
        let Some(id) = container.id() else { return };
        let Some(address) = cx.namespaces.probe_address(assignment, container) else { return };
        let target = Target { instance: assignment.id(), container: id, address: &address };
        self.checks.run_probes(cx.now.mono, Pace::Steady, target, cx.ops);
    }

    /// Returns true if a check of a process that started at `since` fails before it was ever ready.
    /// Until then, fetches the results of Docker's healthcheck from time to time.
    pub(super) fn fails_at_start(
        &mut self,
        since: Mono,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> bool {
        let now = cx.now.mono;
        if self.checks.fails_at_start(now.since(since)) {
            self.inspections = Inspections::default();
            return true;
        }
        if self.inspections.is_due(&self.checks, since, now)
            && let Some(id) = container.id()
        {
            self.inspections.sent(cx.ops.inspect(assignment.id(), id));
        }
        false
    }

    /// Records the result of such an inspection. The health status itself comes from events, which
    /// may be newer.
    pub(super) fn inspected_at_start(&mut self, op: OpId, facts: Option<&ContainerFacts>) {
        if self.inspections.complete(op)
            && let Some(facts) = facts
        {
            self.checks.update_docker_results(facts);
        }
    }

    /// Records the result of an inspection after a hold, unless an event has overtaken it.
    pub(super) fn inspected_after_hold(&mut self, op: OpId, facts: Option<&ContainerFacts>) {
        if self.after_hold.complete(op)
            && self.checks.is_unconfirmed_since_hold()
            && let Some(facts) = facts
        {
            self.checks.update_docker_health(facts);
        }
    }

    pub(super) fn probed(&mut self, op: OpId, result: Result<(), String>, now: Now) {
        let has_passed = result.is_ok();
        self.postgres.answered(op, has_passed, now.mono);
        if self.checks.probed(op, result, now.mono) && has_passed {
            self.mark_passed(now);
        }
    }

    /// Records the open ports, which are `None` if they could not be read.
    pub(super) fn ports_listed(
        &mut self,
        op: OpId,
        open: Option<BTreeSet<u16>>,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) {
        if !self.ports.awaits(op) {
            return;
        }
        if let Some(open) = &open {
            self.postgres.ports_listed(open, cx.now.mono);
        }
        let Some(open) = self.ports.listed(open, assignment, cx) else { return };
        self.listening = open.iter().copied().take(REPORTED_PORTS_MAX).collect();
        if !open.is_empty() {
            self.checks.begin_early_check(cx.now.mono);
        }
    }

    pub(super) fn ports_tried(
        &mut self,
        op: OpId,
        trial: PortTrial,
        assignment: &Assignment,
        now: Mono,
    ) {
        self.routes.tried(op, trial, &self.checks, assignment, now);
    }

    /// Handles the engine's event about its healthcheck.
    pub(super) fn docker_reported(&mut self, health: Health, now: Now) {
        self.checks.docker_reported(health);
        if health == Health::Healthy {
            self.mark_passed(now);
        }
    }

    pub(super) fn mark_passed(&mut self, now: Now) {
        self.last_passed_at = Some(WallMs(now.wall.0));
    }

    /// Returns true if a process that is starting may take traffic.
    pub(super) fn is_ready(&self, assignment: &Assignment, cx: &Context<'_>) -> bool {
        self.has_started(assignment, cx)
            && !self.awaits_trial()
            && self.route_fault(assignment, cx).is_none()
    }

    /// Returns true while the port of a route is tried for the first time.
    pub(super) fn awaits_trial(&self) -> bool {
        self.routes.is_undecided()
    }

    /// Returns the fault of a process that is kept from traffic by the ports of its routes.
    pub(super) fn route_fault(&self, assignment: &Assignment, cx: &Context<'_>) -> Option<Fault> {
        route_gate::refusal(assignment, self.routes.found()?, cx.state)
    }

    /// Returns the time that the process may take to become ready.
    pub(super) fn start_limit(&self, service: &ServiceSpec) -> Millis {
        let limit = self.checks.start_limit(service);
        if self.routes.found().is_some_and(may_listen_later) {
            return limit.max(extended_start_limit(service, LATE_PORT_LIMIT));
        }
        limit
    }

    fn has_started(&self, assignment: &Assignment, cx: &Context<'_>) -> bool {
        match self.checks.verdict() {
            HealthStatus::Healthy => true,
            HealthStatus::Unchecked => {
                self.ports.seems_ready(assignment, cx) && !self.postgres.is_starting()
            }
            HealthStatus::Undecided | HealthStatus::Unhealthy => false,
        }
    }

    /// The time of the next probe, poll or inspection, or the end of a tolerated pause.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let poll = if self.checks.needs_ports() { self.ports.deadline() } else { None };
        let is_healthy = self.checks.verdict() == HealthStatus::Healthy;
        let inspection = if is_healthy { None } else { self.inspections.deadline() };
        [
            self.checks.deadline(),
            poll,
            self.postgres.deadline(),
            inspection,
            self.after_hold.deadline(),
            self.routes.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    pub(super) fn checks(&self) -> &Checks {
        &self.checks
    }

    pub(super) fn checks_mut(&mut self) -> &mut Checks {
        &mut self.checks
    }

    pub(super) fn listening(&self) -> &[u16] {
        &self.listening
    }

    pub(super) fn route_ports(&self) -> Option<&RoutePorts> {
        self.routes.found()
    }

    pub(super) fn last_passed_at(&self) -> Option<WallMs> {
        self.last_passed_at
    }
}
