//! [`PortTrials`]: connects to the ports of an instance's routes until each has accepted once.
//!
//! The routes are those of the current revision, since a change of them replaces no container.

use super::checks::{Checks, HealthStatus};
use super::probe::Target;
use crate::context::Context;
use crate::task::Assignment;
use crate::{Effect, PortTrial};
use jaco_kit_core::{Mono, OpId};
use jaco_model::Revision;
use jaco_model::entity::RoutePorts;
use jaco_queries::{judged_ports, may_listen_later};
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
pub(super) struct PortTrials {
    started: Mono,
    /// The revision from which `ports` are. `None` until the trials begin.
    revision: Option<Revision>,
    ports: BTreeSet<u16>,
    /// Takes the place of the start limit if a process that serves gets a route to another port.
    overdue_at: Option<Mono>,
    /// The listeners of the last trial, which may not be reported yet.
    last_listeners: Option<Vec<SocketAddr>>,
    next_at: Option<Mono>,
    op: Option<OpId>,
    found: Option<RoutePorts>,
}

impl PortTrials {
    /// `found` is the earlier result for the same process.
    pub(super) fn start(started: Mono, found: Option<RoutePorts>) -> PortTrials {
        PortTrials { started, found, ..PortTrials::default() }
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
        if self.revision == Some(current.number) {
            return;
        }
        let is_past_start = self.has_begun()
            && cx.now.mono.since(self.started) >= assignment.service().start_limit.std();
        self.revision = Some(current.number);
        let ports = judged_ports(&current.spec, &assignment.service().name);
        if ports == self.ports {
            return;
        }
        self.ports = ports;
        self.op = None;
        let was_all_open = self.found.as_ref().is_some_and(|found| found.closed.is_empty());
        let has_served = self.found.as_ref().is_some_and(|found| !found.open.is_empty());
        let gets_first_route = is_past_start && self.found.is_none();
        if (has_served || gets_first_route) && self.has_untried_port() {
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
        let listeners = trial.listeners.map(|listeners| reported(listeners, &closed));
        let is_overdue = match self.overdue_at {
            // Visitors get 502 meanwhile, so only a failure that load may explain is tried again.
            Some(at) => now >= at || lacks_sockets(listeners.as_deref(), &closed),
            None => now >= self.started.plus(limit),
        };
        let is_steady = listeners == self.last_listeners;
        self.last_listeners.clone_from(&listeners);
        let passes_checks = checks.verdict() == HealthStatus::Healthy;
        let latest = RoutePorts { open, closed, listeners, is_overdue, passes_checks };
        if !found.is_overdue || found.closed != latest.closed {
            *found = latest;
        } else if is_steady && may_listen_later(found) && !may_listen_later(&latest) {
            // Each change is a log entry, so an overdue process reports only the end of its start.
            // That takes two trials, since a program opens its ports one after the other.
            *found = RoutePorts { is_overdue: true, ..latest };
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
        self.op.is_some() && self.has_untried_port()
    }

    pub(super) fn found(&self) -> Option<&RoutePorts> {
        self.found.as_ref()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.next_at
    }

    fn has_untried_port(&self) -> bool {
        self.found.as_ref().is_none_or(|found| !self.unopened().is_subset(&found.closed))
    }

    fn unopened(&self) -> BTreeSet<u16> {
        match &self.found {
            Some(found) => &self.ports - &found.open,
            None => self.ports.clone(),
        }
    }
}

/// Returns true if the listeners are known, and none could accept the proxy on a closed port.
fn lacks_sockets(listeners: Option<&[SocketAddr]>, closed: &BTreeSet<u16>) -> bool {
    let Some(listeners) = listeners else { return false };
    listeners
        .iter()
        .all(|listener| listener.ip().is_loopback() || !closed.contains(&listener.port()))
}

/// Returns the first listeners, beginning with those on a closed port.
fn reported(listeners: BTreeSet<SocketAddr>, closed: &BTreeSet<u16>) -> Vec<SocketAddr> {
    let mut listeners = Vec::from_iter(listeners);
    listeners.sort_by_key(|listener| !closed.contains(&listener.port()));
    listeners.truncate(REPORTED_LISTENERS_MAX);
    listeners
}
