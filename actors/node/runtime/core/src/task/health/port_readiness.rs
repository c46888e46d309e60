//! Readiness of a container without a health check, from the ports it listens on.
//!
//! | declared TCP ports | ready when it listens on | else after |
//! |---|---|---|
//! | some | all of them; one, while no other replica serves | 5 s |
//! | none | any port | 1 s |
//!
//! While the serving replicas have a port open that this one lacks, the wait is three quarters of
//! the start limit: they can take the traffic meanwhile. It never fails for that, because a standby
//! opens its port only when the active replica is gone. The ports of routes have a stricter
//! rule, in `route_gate.rs`.
//!
//! The wait is as long for a container without an open port, if nothing else serves and its slot has
//! listened before. Held requests are released by its readiness, and would be refused.

use super::probe::Target;
use crate::context::Context;
use crate::operations::Operations;
use crate::task::Assignment;
use crate::{Effect, Settings};
use jaco_kit_core::{Mono, OpId};
use jaco_model::database::Database;
use jaco_model::spec::{NetworkMode, ServiceSpec};
use jaco_queries::has_sidecar;
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest and the longest interval between two polls.
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(2);

/// Time after which a container without declared ports counts as ready.
const WORKER_SETTLE: Duration = Duration::from_secs(1);

/// The polls of one run of a container's process.
#[derive(Debug, Default)]
pub(super) struct PortWatch {
    started: Mono,
    poll: Poll,
    /// The open ports that count; `None` while they cannot be read.
    open: Option<BTreeSet<u16>>,
    /// True while a process that is expected to listen has no open port. The first poll decides that
    /// expectation, because its result replaces the reported ports.
    lacks_expected_port: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Poll {
    #[default]
    None,
    Due(Mono),
    InFlight(OpId),
}

impl PortWatch {
    pub(super) fn start(now: Mono) -> PortWatch {
        PortWatch { started: now, poll: Poll::Due(now), ..PortWatch::default() }
    }

    /// Lists the open ports if a poll is due.
    pub(super) fn poll(&mut self, now: Mono, target: Target<'_>, ops: &mut Operations) {
        if self.deadline().is_some_and(|at| at <= now) {
            let list = |op| Effect::ListPorts { op, container: target.container.to_owned() };
            self.poll = Poll::InFlight(ops.issue_for(target.instance, list));
        }
    }

    pub(super) fn awaits(&self, op: OpId) -> bool {
        self.poll == Poll::InFlight(op)
    }

    /// Records the result of the awaited poll, and returns the open ports that count.
    ///
    /// Polling continues after a replica became ready by timeout, so that the ports of a slow
    /// starter are reported for its successor.
    pub(super) fn listed(
        &mut self,
        open: Option<BTreeSet<u16>>,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Option<&BTreeSet<u16>> {
        let lacks_port = self
            .lacks_expected_port
            .get_or_insert_with(|| has_listened_before(assignment, cx.state));
        *lacks_port &= open.as_ref().is_none_or(BTreeSet::is_empty);
        let service = assignment.service();
        let declared = assignment.declared_ports();
        // In a shared namespace, an undeclared port may belong to another container or the host.
        let any_counts =
            declared.is_empty() && service.container.network_mode == NetworkMode::Networks;
        self.open = open.map(|open| if any_counts { open } else { &open & &declared });

        let age = cx.now.mono.since(self.started);
        self.poll = if self.listens_on(&declared) || age >= service.start_limit.std() {
            Poll::None
        } else {
            let is_awaited = self.open.is_some()
                && !assignment.instance().status.state.is_ready()
                && !assignment.has_serving_sibling(cx.state);
            let interval = up_to_timeouts(poll_interval(age, is_awaited), age, cx.settings);
            Poll::Due(cx.now.mono.plus(interval))
        };
        self.open.as_ref()
    }

    /// Returns true if a container without a health check is ready.
    pub(super) fn seems_ready(&self, assignment: &Assignment, cx: &Context<'_>) -> bool {
        let age = cx.now.mono.since(self.started);
        let limit = assignment.service().start_limit.std();
        let port_wait = cx.settings.port_wait.min(limit);
        let Some(open) = &self.open else { return age >= port_wait };
        let declared = assignment.declared_ports();
        if self.listens_on(&declared) {
            return true;
        }
        let is_alone = !assignment.has_serving_sibling(cx.state);
        if !open.is_empty() && is_alone {
            return true;
        }
        let least = if declared.is_empty() { WORKER_SETTLE } else { port_wait };
        if age < least {
            return false;
        }
        let counts = |port: &u16| declared.is_empty() || declared.contains(port);
        let is_behind = if is_alone {
            self.lacks_expected_port == Some(true)
        } else {
            ports_of_siblings(assignment, cx.state).difference(open).any(counts)
        };
        // A sidecar opens its ports only after this container is ready.
        !is_behind
            || age >= longest_wait(assignment.service())
            || has_sidecar(assignment.spec(), &assignment.service().name)
    }

    pub(super) fn age(&self, now: Mono) -> Duration {
        now.since(self.started)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        match self.poll {
            Poll::Due(at) => Some(at),
            Poll::None | Poll::InFlight(_) => None,
        }
    }

    fn listens_on(&self, declared: &BTreeSet<u16>) -> bool {
        self.open.as_ref().is_some_and(|open| !open.is_empty() && open.is_superset(declared))
    }
}

/// Returns the time after which a process without a health check is ready, whatever it lacks.
pub(super) fn longest_wait(service: &ServiceSpec) -> Duration {
    service.start_limit.std() * 3 / 4
}

/// Polls less often over time. `is_awaited` means that nothing serves until the process is ready, so
/// that the interval adds to the downtime.
pub(super) fn poll_interval(age: Duration, is_awaited: bool) -> Duration {
    let share = if is_awaited { age / 16 } else { age / 4 };
    share.clamp(POLL_MIN, POLL_MAX)
}

/// Shortens an interval, so that a poll is due exactly when a readiness timeout expires.
fn up_to_timeouts(mut interval: Duration, age: Duration, settings: &Settings) -> Duration {
    for timeout in [WORKER_SETTLE, settings.port_wait] {
        if age < timeout {
            interval = interval.min(timeout - age);
        }
    }
    interval
}

/// Returns true if the last ready process of the slot had a port open, and this one should too: it has
/// the same spec, or is a known database. A new version of another program may have no port.
fn has_listened_before(assignment: &Assignment, state: &State) -> bool {
    let Some(last) = assignment.last_ready_of_slot(state) else { return false };
    let is_alike = last.spec_hash == assignment.instance().spec_hash
        || Database::of_server(&assignment.service().container).is_some();
    is_alike && !last.status.listening.is_empty()
}

/// The ports that all serving replicas have open.
fn ports_of_siblings(assignment: &Assignment, state: &State) -> BTreeSet<u16> {
    let ports = assignment
        .serving_siblings(state)
        .map(|other| other.status.listening.iter().copied().collect::<BTreeSet<_>>());
    ports.reduce(|all, more| &all & &more).unwrap_or_default()
}
