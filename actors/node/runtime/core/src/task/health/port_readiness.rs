//! Readiness of a container without a health check, from the ports it listens on.
//!
//! | declared TCP ports | ready when it listens on | else after |
//! |---|---|---|
//! | some | all of them; one, while no other replica serves | 5 s |
//! | none | any port | 1 s |
//!
//! While the serving replicas have a port open that this one lacks, the wait is three quarters of
//! the start limit: they can take the traffic meanwhile. It never fails for that, because a standby
//! opens its port only when the active replica is gone.

use crate::lifecycle::Context;
use crate::operations::Subject;
use crate::task::Task;
use crate::{Effect, EngineFault};
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::{Desired, Instance};
use jaco_model::level;
use jaco_model::spec::{NetworkMode, Protocol};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The shortest and the longest pause between two polls.
const POLL: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Time after which a container without declared ports counts as ready.
const WORKER_SETTLE: Duration = Duration::from_secs(1);

/// Maximum number of reported ports. The first few of a large range are enough.
const REPORTED_MAX: usize = 16;

/// The polls of one run of a container's process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listening {
    started: Mono,
    op: Option<OpId>,
    /// Time of the next poll; `None` while one is in flight and after the last.
    pub(crate) poll_at: Option<Mono>,
    /// The open ports that count; `None` while they cannot be read.
    open: Option<BTreeSet<u16>>,
}

impl Listening {
    pub(crate) fn start(now: Mono) -> Listening {
        Listening { started: now, poll_at: Some(now), ..Listening::default() }
    }
}

impl Task {
    /// Lists the open ports if a poll is due.
    pub(crate) fn poll_ports(&mut self, container: String, cx: &mut Context<'_>) {
        if self.checks.listening.poll_at.take_if(|at| *at <= cx.now.mono).is_some() {
            let op = cx
                .ops
                .issue(Subject::Task(self.id().clone()), |op| Effect::ListPorts { op, container });
            self.checks.listening.op = Some(op);
        }
    }

    /// Records the open ports. Polling continues after a replica became ready by timeout, so that
    /// the ports of a slow starter are reported for its successor.
    pub(crate) fn ports_listed(
        &mut self,
        op: OpId,
        result: Result<BTreeSet<u16>, EngineFault>,
        cx: &Context<'_>,
    ) {
        if self.checks.listening.op.take_if(|of| *of == op).is_none() {
            return;
        }
        let declared = self.declared_ports();
        // In a shared namespace, an undeclared port may belong to another container or the host.
        let any_counts =
            declared.is_empty() && self.service.container.network_mode == NetworkMode::Networks;
        let open = result.ok().map(|open| if any_counts { open } else { &open & &declared });
        if let Some(open) =
            open.as_ref().filter(|_| cx.state.feature_level() >= level::LISTENING_PORTS)
        {
            self.listening = open.iter().copied().take(REPORTED_MAX).collect();
        }
        if open.as_ref().is_some_and(|open| !open.is_empty()) {
            self.checks.begin_early_check(cx.now.mono);
        }
        self.checks.listening.open = open;
        let age = cx.now.mono.since(self.checks.listening.started);
        if !self.listens() && age < self.service.start_limit.std() {
            // Poll less often over time, but exactly when a readiness timeout expires.
            let pause = (age / 4).clamp(POLL.0, POLL.1);
            let marks = [WORKER_SETTLE, cx.settings.port_wait].map(|mark| mark.saturating_sub(age));
            let pause = marks.into_iter().filter(|left| !left.is_zero()).fold(pause, Duration::min);
            self.checks.listening.poll_at = Some(cx.now.mono.plus(pause));
        }
    }

    /// Returns true if a container without a health check is ready.
    pub(crate) fn seems_ready(&self, cx: &Context<'_>) -> bool {
        let (declared, limit) = (self.declared_ports(), self.service.start_limit.std());
        let age = cx.now.mono.since(self.checks.listening.started);
        let Some(open) = &self.checks.listening.open else {
            return age >= cx.settings.port_wait.min(limit);
        };
        let least =
            if declared.is_empty() { WORKER_SETTLE } else { cx.settings.port_wait.min(limit) };
        let is_behind = || {
            let counts = |port: &u16| declared.is_empty() || declared.contains(port);
            // A sidecar opens its ports only after this container is ready.
            let sidecar = NetworkMode::Service(self.service.name.clone());
            age < limit * 3 / 4
                && self.record.spec.services.values().all(|it| it.container.network_mode != sidecar)
                && self.ports_of_siblings(cx).difference(open).any(counts)
        };
        let is_needed = !open.is_empty() && self.serving_siblings(cx).next().is_none();
        self.listens() || is_needed || (age >= least && !is_behind())
    }

    fn listens(&self) -> bool {
        let open = self.checks.listening.open.as_ref();
        open.is_some_and(|open| !open.is_empty() && open.is_superset(&self.declared_ports()))
    }

    fn declared_ports(&self) -> BTreeSet<u16> {
        let ports = self.service.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        ports.map(|port| port.target).chain(self.routed_ports()).collect()
    }

    /// The other instances of its service that take traffic, on any node.
    pub(crate) fn serving_siblings<'a>(
        &'a self,
        cx: &'a Context<'_>,
    ) -> impl Iterator<Item = &'a Arc<Instance>> {
        cx.state.instances_of_service(&self.service_key()).filter(|other| {
            other.id != *self.id()
                && other.desired == Desired::Run
                && jaco_state::shown_state(cx.state, other).is_ready()
        })
    }

    /// The ports that all serving replicas have open.
    fn ports_of_siblings(&self, cx: &Context<'_>) -> BTreeSet<u16> {
        let ports = self
            .serving_siblings(cx)
            .map(|other| other.status.listening.iter().copied().collect::<BTreeSet<_>>());
        ports.reduce(|all, more| &all & &more).unwrap_or_default()
    }
}
