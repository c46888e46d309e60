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

use super::probe::Target;
use crate::context::Context;
use crate::operations::Operations;
use crate::task::Assignment;
use crate::{Effect, Settings};
use jaco_kit_core::{Mono, OpId};
use jaco_model::spec::NetworkMode;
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
        PortWatch { started: now, poll: Poll::Due(now), open: None }
    }

    /// Lists the open ports if a poll is due.
    pub(super) fn poll(&mut self, now: Mono, target: Target<'_>, ops: &mut Operations) {
        if self.deadline().is_some_and(|at| at <= now) {
            let list = |op| Effect::ListPorts { op, container: target.container.to_owned() };
            self.poll = Poll::InFlight(ops.issue_for(target.instance, list));
        }
    }

    /// Records the result of a poll, and returns the open ports that count.
    ///
    /// Polling continues after a replica became ready by timeout, so that the ports of a slow
    /// starter are reported for its successor.
    pub(super) fn listed(
        &mut self,
        op: OpId,
        open: Option<BTreeSet<u16>>,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) -> Option<&BTreeSet<u16>> {
        if self.poll != Poll::InFlight(op) {
            return None;
        }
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
            Poll::Due(cx.now.mono.plus(poll_interval(age, cx.settings)))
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
        if !open.is_empty() && !assignment.has_serving_sibling(cx.state) {
            return true;
        }
        let least = if declared.is_empty() { WORKER_SETTLE } else { port_wait };
        if age < least {
            return false;
        }
        let counts = |port: &u16| declared.is_empty() || declared.contains(port);
        let is_behind = ports_of_siblings(assignment, cx.state).difference(open).any(counts);
        // A sidecar opens its ports only after this container is ready.
        !is_behind
            || age >= limit * 3 / 4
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

/// Polls less often over time, but exactly when a readiness timeout expires.
fn poll_interval(age: Duration, settings: &Settings) -> Duration {
    let mut interval = (age / 4).clamp(POLL_MIN, POLL_MAX);
    for timeout in [WORKER_SETTLE, settings.port_wait] {
        if age < timeout {
            interval = interval.min(timeout - age);
        }
    }
    interval
}

/// The ports that all serving replicas have open.
fn ports_of_siblings(assignment: &Assignment, state: &State) -> BTreeSet<u16> {
    let ports = assignment
        .serving_siblings(state)
        .map(|other| other.status.listening.iter().copied().collect::<BTreeSet<_>>());
    ports.reduce(|all, more| &all & &more).unwrap_or_default()
}
