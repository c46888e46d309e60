//! [`Task`]: the node-local state of one instance, composed of parts that each keep their own.
//!
//! A task decides only which part is asked, and in which order. The part takes the others that it
//! needs as arguments, and returns the next [`Phase`]. This file has the steps that need no input;
//! `inputs.rs` has the results of operations and the engine's events.

mod adopt;
mod assignment;
mod attempts;
mod container;
mod data_guard;
mod faults;
mod health;
mod inputs;
mod memory_kills;
mod phase;
mod restart_policy;
mod start_gate;
mod status;

pub(crate) use assignment::Assignment;
pub(crate) use container::{Run, TrackedContainer};
pub(crate) use phase::Phase;
pub(crate) use status::Status;

use crate::Settings;
use crate::context::Context;
use crate::lease::{Lease, LeasePolicy};
use crate::shared_namespaces::HostStatus;
use attempts::Attempts;
use health::HealthMonitor;
use jaco_kit_core::{Mono, Now};
use jaco_manifest::PrivateValues;
use jaco_model::WallMs;
use jaco_state::State;
use phase::{AfterStop, Quiescence, Running, Unseen};
use start_gate::StartGate;
use std::time::Duration;

/// One instance on this node.
#[derive(Debug)]
pub(crate) struct Task {
    assignment: Assignment,
    phase: Phase,
    container: TrackedContainer,
    attempts: Attempts,
    health: HealthMonitor,
    gate: StartGate,
    quiescence: Quiescence,
    lease: LeasePolicy,
    private_values: PrivateValues,
}

impl Task {
    /// Creates a task that goes on from the instance's last report.
    pub(crate) fn new(
        assignment: Assignment,
        phase: Phase,
        settings: &Settings,
        seed: u64,
    ) -> Task {
        let reported = &assignment.instance().status;
        Task {
            phase,
            container: TrackedContainer::new(reported),
            attempts: Attempts::new(&assignment, settings, seed),
            health: HealthMonitor::new(reported),
            gate: StartGate::default(),
            quiescence: Quiescence::default(),
            lease: LeasePolicy::new(reported),
            private_values: PrivateValues::of_service(assignment.service(), assignment.spec()),
            assignment,
        }
    }

    /// Takes at most one step. Returns true if the phase changed.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> bool {
        let is_frozen = cx.holds.freezes(&self.assignment);
        let is_ready = self.phase.is_ready();
        let patience = if is_frozen { None } else { self.patience_of_planned_stop(cx) };
        self.quiescence.advance(patience, is_ready, &self.assignment, cx);
        let is_signal_delayed = !is_ready && self.quiescence.delays_signal(cx.now.mono);
        if is_frozen || self.quiescence.delays_report() || is_signal_delayed {
            return false;
        }
        let next = if self.assignment.is_wanted() {
            self.advance_wanted(cx)
        } else {
            self.advance_retired(cx)
        };
        let Some(mut next) = next else { return false };
        if let Phase::Stopping(stop) = &mut next
            && self.quiescence.is_withdrawing()
        {
            stop.skip_drain();
        }
        self.phase = next;
        true
    }

    /// Returns the time for which a stop may wait for slow requests, if the next step of a ready
    /// instance is a stop on purpose.
    fn patience_of_planned_stop(&self, cx: &Context<'_>) -> Option<Duration> {
        let Task { assignment, phase, container, attempts, lease, .. } = self;
        let must_stop =
            lease.has_expired(cx.lease, cx.now.mono) || lease.stops_with_daemon(cx.lease);
        if !phase.is_ready() || must_stop {
            return None;
        }
        // A backup has a deadline, and a guest has already lost the namespaces of its host.
        let follows_host = assignment.is_wanted()
            && cx.namespaces.host_status(assignment, container) != HostStatus::Unchanged;
        if cx.holds.awaits_stop_of(container) || follows_host {
            return Some(Duration::ZERO);
        }
        if assignment.is_wanted() && !attempts.is_restart_requested(assignment) {
            return None;
        }
        // A switch of data has a deadline too.
        if cx.state.restore_locking_slot(&assignment.id().replica).is_some() {
            return Some(Duration::ZERO);
        }
        Some(assignment.service().drain_timeout.std())
    }

    /// Returns the next phase of an instance that should run.
    fn advance_wanted(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        if let Some(next) = self.overrule_phase(cx) {
            return Some(next);
        }
        let Task { assignment, phase, container, attempts, health, gate, lease, .. } = self;
        match phase {
            Phase::Provisioning(step) => step.advance(assignment, container, attempts, cx),
            Phase::Created => gate.advance(assignment, container, attempts, *lease, cx),
            Phase::Starting(startup) => startup.advance(assignment, container, cx),
            // Only its exit judges a job.
            Phase::Running(_) if assignment.is_job() => None,
            Phase::Running(running) => running.advance(assignment, container, attempts, health, cx),
            Phase::Backoff { until } => attempts.end_backoff(*until, container, cx.now),
            Phase::Stopping(stop) => stop.advance(assignment, container, attempts, *lease, cx),
            Phase::Unseen(_) | Phase::Completed | Phase::Failed | Phase::Gone => None,
        }
    }

    /// Returns the next phase if something takes precedence over the course of the current one.
    fn overrule_phase(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        let Task { assignment, phase, container, attempts, health, lease, .. } = self;
        if assignment.is_job() && phase.is_unready() {
            return Some(Running::become_ready(attempts, health, cx.now));
        }
        if matches!(phase, Phase::Running(_)) && cx.holds.awaits_stop_of(container) {
            return Some(Phase::stop(AfterStop::Hold, cx.now));
        }
        if phase.can_be_restarted() && attempts.is_restart_requested(assignment) {
            return Some(attempts.restart_on_request(assignment, container, cx.now));
        }
        if !matches!(phase, Phase::Running(_)) {
            return None;
        }
        if cx.clients.has_hung_up(assignment) {
            attempts.set_fault(faults::hung_up());
            return Some(Phase::stop(AfterStop::End, cx.now));
        }
        let has_expired = lease.has_expired(cx.lease, cx.now.mono);
        if has_expired {
            cx.ops.log_expired_lease(assignment.id());
        }
        let must_stop = has_expired || lease.stops_with_daemon(cx.lease);
        // Unlike `on_node_loss: retry`, a standby does not permit a second attempt.
        if must_stop && lease.has_data_lease() && assignment.has_one_attempt() {
            attempts.set_fault(faults::stopped_with_data());
            return Some(Phase::stop(AfterStop::End, cx.now));
        }
        if lease.stops_with_daemon(cx.lease) {
            attempts.set_fault(faults::stopped_with_daemon());
            return Some(Phase::stop(AfterStop::Hold, cx.now));
        }
        let after = match cx.namespaces.host_status(assignment, container) {
            // The restart waits for a new lease.
            HostStatus::Unchanged if must_stop => AfterStop::Restart(Duration::ZERO),
            HostStatus::Unchanged => return None,
            HostStatus::Restarted | HostStatus::Replaced if assignment.has_one_attempt() => {
                attempts.set_fault(faults::host_restarted());
                return Some(Phase::stop(AfterStop::End, cx.now));
            }
            HostStatus::Restarted => AfterStop::Restart(Duration::ZERO),
            HostStatus::Replaced => AfterStop::Recreate,
        };
        attempts.clear_fault();
        Some(Phase::stop(after, cx.now))
    }

    /// Returns the next phase of an instance that should be removed.
    fn advance_retired(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        let Task { assignment, phase, container, attempts, lease, .. } = self;
        match phase {
            Phase::Gone => None,
            // The engine's answer determines what has to be removed.
            _ if phase.awaits_engine() => None,
            Phase::Stopping(stop) if stop.is_final() => {
                stop.advance(assignment, container, attempts, *lease, cx)
            }
            Phase::Stopping(stop) => Some(Phase::Stopping(stop.followed_by(AfterStop::Retire))),
            _ if container.exists() => Some(Phase::stop(AfterStop::Retire, cx.now)),
            // The last report of the instance must have the volume, or no deletion would find it.
            _ if cx.is_creating_volume_of(assignment) => None,
            _ => Some(Phase::Gone),
        }
    }

    /// The times at which the task can advance without an input. Some may have passed.
    pub(crate) fn deadlines(&self, settings: &Settings) -> impl Iterator<Item = Mono> + use<> {
        self.quiescence.deadlines().into_iter().flatten().chain(self.deadline_of_phase(settings))
    }

    fn deadline_of_phase(&self, settings: &Settings) -> Option<Mono> {
        match &self.phase {
            Phase::Provisioning(step) => step.deadline(settings),
            Phase::Created => self.gate.deadline(),
            Phase::Starting(startup) => startup.deadline(),
            Phase::Running(running) => running.deadline(&self.assignment, &self.health, settings),
            Phase::Backoff { until } => Some(*until),
            Phase::Stopping(stop) => stop.deadline(),
            Phase::Unseen(_) | Phase::Completed | Phase::Failed | Phase::Gone => None,
        }
    }

    /// The status to report. Every fault leaves the node this way, so the values are hidden here.
    pub(crate) fn status(&self) -> Status {
        if let Phase::Unseen(unseen) = &self.phase {
            return Status { data_lease: self.lease.claim(), ..unseen.status().clone() };
        }
        let fault = match &self.phase {
            Phase::Running(Running::Ready { .. }) => self.health.checks().pause_fault(),
            Phase::Gone => self.attempts.unclean_stop().cloned(),
            phase if phase.may_await_retry() => self.attempts.fault().cloned(),
            _ => self.attempts.fault().map(faults::without_retry),
        };
        let is_kept_back = self.gate.is_staged() || self.attempts.is_data_in_use();
        let container = self.container.get();
        Status {
            state: self.phase.state(is_kept_back, fault.is_some()),
            fault: fault.map(|fault| self.private_values.hide_in_fault(fault)),
            container_id: container.map(|container| container.id.clone()),
            addresses: container.map(|container| container.addresses.clone()).unwrap_or_default(),
            restarts: self.attempts.restarts(),
            exit_code: self.attempts.exit_code(),
            in_place_done: self.attempts.in_place_done(),
            leased: self.lease.is_leased(),
            data_lease: self.lease.claim(),
            listening: self.health.listening().to_vec(),
            memory_killed_at: self.container.memory_kills().reported_at(),
            route_ports: self.health.route_ports().cloned().map(Box::new),
            has_anonymous_volumes: self.container.has_anonymous_volumes(),
            mounts: container.map(|container| container.mounts.clone()).unwrap_or_default(),
        }
    }

    /// Marks the container's state as unknown after the engine connection was lost.
    pub(crate) fn mark_unknown(&mut self) {
        // Its call is forgotten with the other operations, and its request hold lapses.
        self.quiescence = Quiescence::default();
        if matches!(self.phase, Phase::Unseen(_) | Phase::Gone) {
            return;
        }
        self.phase = Phase::Unseen(Box::new(Unseen::after_outage(self.status(), &self.phase)));
        self.attempts.refund();
    }

    pub(crate) fn update_lease_policy(
        &mut self,
        state: &State,
        lease: Lease,
        may_be_stale: bool,
        now: Mono,
    ) {
        // An earlier daemon may have started a container that it has not reported.
        let is_watchable = !may_be_stale && !matches!(self.phase, Phase::Unseen(_));
        self.lease.update(&self.assignment, state, lease, is_watchable, now);
    }

    pub(crate) fn standby_confirmed(&mut self, record: u64, asked_at: Mono) {
        self.lease.standby_confirmed(record, asked_at);
    }

    pub(crate) fn mark_stale_network(&mut self) {
        self.container.mark_stale_network();
    }

    pub(crate) fn suspend_checks(&mut self) {
        self.health.checks_mut().hold();
    }

    pub(crate) fn resume_checks(&mut self, now: Now) {
        self.health.checks_mut().release(now.mono);
    }

    /// Stops the container. A running one does so in its next step, which may be a quiesce.
    pub(crate) fn stop_for_hold(&mut self, now: Now) {
        if !matches!(self.phase, Phase::Running(_)) {
            self.phase = Phase::stop(AfterStop::Hold, now);
        }
    }

    /// Returns true while its stop waits for requests.
    pub(crate) fn is_quiescing(&self) -> bool {
        self.quiescence.delays_report()
    }

    /// Returns true while the proxies hold requests until the state shows it as not ready.
    pub(crate) fn is_withdrawing(&self) -> bool {
        self.quiescence.is_withdrawing()
    }

    /// Returns true if the container may be running, which prevents replacing its networks.
    pub(crate) fn is_attached(&self) -> bool {
        self.phase.awaits_engine() || self.container.is_running()
    }

    pub(crate) fn is_health_restart(&self) -> bool {
        self.attempts.is_health_restart()
    }

    pub(crate) fn last_health_at(&self) -> Option<WallMs> {
        self.health.last_passed_at()
    }

    pub(crate) fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    pub(crate) fn assignment_mut(&mut self) -> &mut Assignment {
        &mut self.assignment
    }

    pub(crate) fn phase(&self) -> &Phase {
        &self.phase
    }

    pub(crate) fn container(&self) -> &TrackedContainer {
        &self.container
    }

    pub(crate) fn lease(&self) -> LeasePolicy {
        self.lease
    }
}
