//! [`RouteWatch`]: connects to the ports of an instance's routes until each has accepted once.
//!
//! The routes are those of the current revision, since a change of them replaces no container.

use super::checks::{Checks, HealthStatus};
use super::probe::Target;
use crate::context::Context;
use crate::task::Assignment;
use crate::{Effect, PortTrial};
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::RoutePorts;
use jaco_model::{Revision, level};
use jaco_queries::judged_ports;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

/// The shortest and the longest interval between two trials, and the one for overdue ports.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(1);
const INTERVAL_OVERDUE: Duration = Duration::from_secs(5);

const REPORTED_LISTENERS_MAX: usize = 16;

/// The trials of one run of a container's process.
#[derive(Debug, Default)]
pub(super) struct RouteWatch {
    started: Mono,
    /// The revision from which `ports` are. `None` until the trials begin.
    revision: Option<Revision>,
    ports: BTreeSet<u16>,
    /// Takes the place of the start limit if the routes change after all ports were open.
    overdue_at: Option<Mono>,
    next_at: Option<Mono>,
    op: Option<OpId>,
    found: Option<RoutePorts>,
}

impl RouteWatch {
    /// `found` is the earlier result for the same process.
    pub(super) fn start(started: Mono, found: Option<RoutePorts>) -> RouteWatch {
        RouteWatch { started, found, ..RouteWatch::default() }
    }

    /// Starts a trial if one is due.
    pub(super) fn poll(
        &mut self,
        assignment: &Assignment,
        target: Target<'_>,
        cx: &mut Context<'_>,
    ) {
        self.follow_routes(assignment, cx);
        if self.next_at.take_if(|at| *at <= cx.now.mono).is_none() {
            return;
        }
        let ports = self.unopened();
        self.op = Some(cx.ops.issue_for(target.instance, |op| Effect::TryPorts {
            op,
            container: target.container.to_owned(),
            address: target.address.to_owned(),
            ports,
        }));
    }

    fn follow_routes(&mut self, assignment: &Assignment, cx: &Context<'_>) {
        let Some(current) = cx.state.current(&assignment.instance().deployment) else { return };
        if self.revision == Some(current.number) || cx.state.feature_level() < level::ROUTE_PORTS {
            return;
        }
        self.revision = Some(current.number);
        let ports = judged_ports(&current.spec, &assignment.service().name);
        if ports == self.ports {
            return;
        }
        self.ports = ports;
        self.op = None;
        let was_all_open = self.found.as_ref().is_some_and(|found| found.closed.is_empty());
        if was_all_open {
            self.overdue_at = Some(cx.now.mono.plus(cx.settings.port_wait));
        }
        let is_unchanged = was_all_open && self.unopened().is_empty();
        self.next_at = if is_unchanged { None } else { Some(cx.now.mono) };
    }

    /// Records the result of a trial, and schedules the next one while a port is closed.
    pub(super) fn tried(
        &mut self,
        op: OpId,
        trial: PortTrial,
        checks: &Checks,
        assignment: &Assignment,
        now: Mono,
    ) {
        if self.op.take_if(|awaited| *awaited == op).is_none() {
            return;
        }
        let limit = checks.start_limit(assignment.service()).std();
        let found = self.found.get_or_insert_default();
        let open = &found.open | &trial.accepted;
        let closed = &self.ports - &open;
        if closed.is_empty() {
            *found = RoutePorts { open, ..RoutePorts::default() };
            return;
        }
        // Each change is a log entry, so the listeners of an overdue process are not followed.
        if !found.is_overdue || found.closed != closed {
            *found = RoutePorts {
                listeners: trial.listeners.map(|listeners| reported(listeners, &closed)),
                open,
                closed,
                is_overdue: now >= self.overdue_at.unwrap_or(self.started.plus(limit)),
                passes_checks: checks.verdict() == HealthStatus::Healthy,
            };
        }
        let interval = if found.is_overdue {
            INTERVAL_OVERDUE
        } else {
            (now.since(self.started) / 4).clamp(INTERVAL_MIN, INTERVAL_MAX)
        };
        self.next_at = Some(now.plus(interval));
    }

    pub(super) fn has_begun(&self) -> bool {
        self.revision.is_some()
    }

    /// Returns true while a port is tried for the first time.
    pub(super) fn is_undecided(&self) -> bool {
        let is_known = |found: &RoutePorts| self.unopened().is_subset(&found.closed);
        self.op.is_some() && !self.found.as_ref().is_some_and(is_known)
    }

    pub(super) fn found(&self) -> Option<&RoutePorts> {
        self.found.as_ref()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.next_at
    }

    fn unopened(&self) -> BTreeSet<u16> {
        match &self.found {
            Some(found) => &self.ports - &found.open,
            None => self.ports.clone(),
        }
    }
}

/// Returns the first listeners, beginning with those on a closed port.
fn reported(listeners: BTreeSet<SocketAddr>, closed: &BTreeSet<u16>) -> Vec<SocketAddr> {
    let mut listeners = Vec::from_iter(listeners);
    listeners.sort_by_key(|listener| !closed.contains(&listener.port()));
    listeners.truncate(REPORTED_LISTENERS_MAX);
    listeners
}
