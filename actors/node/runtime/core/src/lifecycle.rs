//! Advances an instance through its lifecycle, with one function per [`Phase`].

use crate::address_allocator::AddressAllocator;
use crate::bridge::BridgeConfig;
use crate::copies::not_primary_fault;
use crate::hold::Holds;
use crate::lease::Lease;
use crate::networks_volumes::Resources;
use crate::operations::{Operations, Subject};
use crate::shared_namespaces::{HostStatus, NamespaceHosts};
use crate::task::health::checks::HealthStatus;
use crate::task::phase::stopping::AfterStop;
use crate::task::restart_policy::RestartDecision;
use crate::task::{Phase, Task};
use crate::{Effect, EngineFacts, EngineFault, Host, PullFault, PullReason, Settings};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::spec::RestartCondition;
use jaco_model::{ErrorCode, Fault, InstanceId, WallMs};
use jaco_state::{ServiceKey, State, missing_volume_fault};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Delay before a failed inspection is retried.
const INSPECT_RETRY: Duration = Duration::from_secs(1);

/// The parts of the core that a task can use during a step.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) host: &'a Host,
    pub(crate) settings: &'a Settings,
    pub(crate) state: &'a State,
    /// The state may lack acknowledged writes.
    pub(crate) may_be_stale: bool,
    /// The runs for whose start a client waits.
    pub(crate) clients: &'a BTreeSet<InstanceId>,
    /// The runs whose input was cut.
    pub(crate) cut_inputs: &'a BTreeSet<InstanceId>,
    /// `None` while the engine is down.
    pub(crate) engine: Option<&'a EngineFacts>,
    pub(crate) namespaces: NamespaceHosts,
    pub(crate) ops: &'a mut Operations,
    pub(crate) resources: &'a mut Resources,
    pub(crate) addresses: &'a mut AddressAllocator,
    pub(crate) bridge_config: BridgeConfig,
    /// Engine names of the networks that may have running containers.
    pub(crate) attached: BTreeSet<String>,
    /// Set while the firewall is not ready. No container is created or started until it is.
    pub(crate) isolation_fault: Option<Fault>,
    pub(crate) lease: Lease,
    pub(crate) holds: &'a Holds,
    /// The instances of this node that run, or are meant to.
    pub(crate) active: BTreeSet<InstanceId>,
    /// Container names that orphans still hold.
    pub(crate) orphan_names: BTreeSet<InstanceId>,
    /// Remaining health restarts per service. A service without an entry has no limit.
    pub(crate) restart_budgets: BTreeMap<ServiceKey, usize>,
}

impl Task {
    /// Takes at most one step. Returns true if the phase changed.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> bool {
        if cx.holds.freezes(self) {
            return false;
        }
        let next =
            if self.is_wanted() { self.advance_wanted(cx) } else { self.advance_retired(cx) };
        match next {
            Some(phase) => {
                self.phase = phase;
                true
            }
            None => false,
        }
    }

    /// Returns the next phase of an instance that should run.
    fn advance_wanted(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        match self.phase.clone() {
            Phase::Idle => self.while_idle(cx),
            Phase::Pulling { op, since } => self.while_pulling(op, since, cx),
            Phase::Waiting { until } => (cx.now.mono >= until).then_some(Phase::Idle),
            Phase::Preparing => self.while_preparing(cx),
            Phase::Created => self.give_up_on_client(cx).or_else(|| self.while_created(cx)),
            Phase::Inspecting { op: None, at } if cx.now.mono >= at => Some(self.inspect(cx)),
            Phase::Verifying { .. } | Phase::Degraded { .. } if self.is_job => {
                Some(self.mark_ready(cx.now))
            }
            Phase::Ready { .. } if self.is_job => self.stop_if_required(cx),
            Phase::Verifying { since } => self.while_verifying(since, cx),
            Phase::Ready { .. } => self.while_ready(cx),
            Phase::Degraded { since, .. } => self.while_degraded(since, cx),
            Phase::Backoff { until } => self.while_backoff(until, cx),
            Phase::Ended { .. } => self.is_restart_requested().then(|| self.restart_at_once(cx)),
            Phase::Stopping(stop) => self.advance_stop(stop, cx),
            Phase::Unseen { .. }
            | Phase::Creating { .. }
            | Phase::Starting { .. }
            | Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Gone => None,
        }
    }

    /// Returns the next phase of an instance that should be removed.
    fn advance_retired(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        match self.phase.clone() {
            // Wait for the engine: the result determines what has to be removed.
            Phase::Unseen { .. } | Phase::Creating { .. } | Phase::Starting { .. } => None,
            Phase::Gone => None,
            Phase::Stopping(stop) if stop.is_final() => self.advance_stop(stop, cx),
            Phase::Stopping(stop) => Some(Phase::Stopping(stop.followed_by(AfterStop::Retire))),
            Phase::Idle
            | Phase::Pulling { .. }
            | Phase::Waiting { .. }
            | Phase::Preparing
            | Phase::Created
            | Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Verifying { .. }
            | Phase::Ready { .. }
            | Phase::Degraded { .. }
            | Phase::Backoff { .. }
            | Phase::Ended { .. } => Some(match self.container {
                Some(_) => Phase::stop(AfterStop::Retire, cx.now),
                None => Phase::Gone,
            }),
        }
    }

    fn while_idle(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        if cx.orphan_names.contains(self.id()) {
            // An orphan has this container name, so a create would conflict.
            return None;
        }
        if let Err(host) = cx.namespaces.hosts(self) {
            self.fault = Some(
                Fault::new(
                    ErrorCode::DependsOnUnmet,
                    "the service it shares a namespace with is not running here",
                )
                .with("depends_on", host),
            );
            return None;
        }
        self.clear_fault(&[ErrorCode::DependsOnUnmet]);
        // Instances with the same image share one download, and so one permit.
        let pulling = cx.ops.pulls().filter_map(|id| cx.state.instances.get(id));
        let mut images: BTreeSet<_> = pulling.map(|it| it.image.exact_name()).collect();
        images.insert(self.instance.image.exact_name());
        if images.len() > cx.settings.max_concurrent_pulls {
            return None;
        }
        let container = &self.service.container;
        let op = cx.ops.issue(Subject::Pull(self.id().clone()), |op| Effect::Pull {
            op,
            instance: self.id().clone(),
            image: self.instance.image.clone(),
            policy: container.pull_policy,
            platform: container.platform.clone(),
        });
        Some(Phase::Pulling { op, since: cx.now.mono })
    }

    fn while_pulling(&mut self, op: OpId, since: Mono, cx: &mut Context<'_>) -> Option<Phase> {
        if cx.now.mono < since.plus(cx.settings.pull_timeout) {
            return None;
        }
        cx.ops.forget(op);
        let fault = PullFault::new(PullReason::Network, "the pull timed out");
        Some(self.pull_failed(&fault, cx.now))
    }

    /// Inspects the container after a start.
    pub(crate) fn inspect(&mut self, cx: &mut Context<'_>) -> Phase {
        let Some(container) = self.container.as_ref().map(|c| c.id.clone()) else {
            return Phase::Idle;
        };
        let op =
            cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Inspect { op, container });
        Phase::Inspecting { op: Some(op), at: cx.now.mono.plus(INSPECT_RETRY) }
    }

    fn while_verifying(&mut self, since: Mono, cx: &mut Context<'_>) -> Option<Phase> {
        if let Some(phase) = self.stop_if_required(cx) {
            return Some(phase);
        }
        self.drive_checks(false, cx);
        self.watch_checks(since, cx);

        let limit = self.checks.start_limit(&self.service);
        match self.checks.verdict() {
            HealthStatus::Unchecked if self.seems_ready(cx) => Some(self.mark_ready(cx.now)),
            HealthStatus::Healthy => Some(self.mark_ready(cx.now)),
            _ if cx.now.mono >= since.plus(limit.std()) && !self.checks.is_overdue => {
                let fault = self.start_timeout(limit);
                if !self.service.writes_data() {
                    return Some(self.fail(fault, cx));
                }
                self.checks.is_overdue = true;
                let hint = "it is left running, because it may be migrating or recovering its data; see `jaco logs`";
                self.fault = Some(fault.with("hint", hint));
                None
            }
            _ => None,
        }
    }

    fn while_ready(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        if let Some(phase) = self.stop_if_required(cx) {
            return Some(phase);
        }
        self.drive_checks(true, cx);
        if self.checks.verdict() != HealthStatus::Unhealthy {
            return None;
        }
        let container = self.container.as_ref()?.id.clone();
        // Docker's health event does not include the output of the check.
        let detail = self.checks.is_docker_unhealthy().then(|| {
            cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Inspect { op, container })
        });
        // Set only once: output and counts change with every check, and each change would be
        // reported.
        self.fault = Some(self.checks.fault());
        Some(Phase::Degraded { since: cx.now.mono, detail })
    }

    fn while_degraded(&mut self, since: Mono, cx: &mut Context<'_>) -> Option<Phase> {
        if let Some(phase) = self.stop_if_required(cx) {
            return Some(phase);
        }
        self.drive_checks(true, cx);
        if self.checks.verdict() != HealthStatus::Unhealthy {
            return Some(self.mark_ready(cx.now));
        }
        let due = self.checks.restart_at(&self.service, since, cx.settings.unhealthy_grace)?;
        let forbidden = self.service.restart.condition == RestartCondition::None;
        if forbidden || cx.now.mono < due {
            return None;
        }
        if let Some(left) = cx.restart_budgets.get_mut(&self.service_key()) {
            *left = left.checked_sub(1)?;
        }
        self.is_health_restart = true;
        let fault = self.checks.fault();
        Some(self.fail(fault, cx))
    }

    fn while_backoff(&mut self, until: Mono, cx: &mut Context<'_>) -> Option<Phase> {
        if self.is_restart_requested() {
            return Some(self.restart_at_once(cx));
        }
        if cx.now.mono < until {
            return None;
        }
        // Recreate a container that failed to start twice: a network or volume that it refers to
        // may be gone.
        if self.retries.start_failures >= 2 && self.container.is_some() {
            self.restarts += 1;
            return Some(Phase::stop(AfterStop::Recreate, cx.now));
        }
        Some(self.start_again())
    }

    /// Stops a running container if an operator requested a restart, the lease expired, or its
    /// namespace host changed.
    fn stop_if_required(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        if self.is_restart_requested() {
            return Some(self.restart_at_once(cx));
        }
        let after = match cx.namespaces.host_status(self) {
            // The restart waits for a new lease.
            HostStatus::Unchanged if self.lease_has_expired(cx) => {
                AfterStop::Restart(Duration::ZERO)
            }
            HostStatus::Unchanged => return None,
            _ if self.has_one_attempt() => return Some(self.end_without_host(cx)),
            HostStatus::Restarted => AfterStop::Restart(Duration::ZERO),
            HostStatus::Replaced => AfterStop::Recreate,
        };
        self.fault = None;
        Some(Phase::stop(after, cx.now))
    }

    pub(crate) fn lease_has_expired(&self, cx: &Context<'_>) -> bool {
        self.lease_term.is_some_and(|term| cx.lease.has_expired(cx.now.mono, term))
    }

    fn restart_at_once(&mut self, cx: &mut Context<'_>) -> Phase {
        // Mark the request as done first, so that a failed start gets the usual back-off.
        self.in_place_done = self.instance.in_place;
        self.retries.reset();
        self.fault = None;
        self.is_health_restart = false;
        match self.running() {
            Some(_) => Phase::stop(AfterStop::Restart(Duration::ZERO), cx.now),
            None => self.start_again(),
        }
    }

    /// Restarts the container, or creates one if it is gone.
    pub(crate) fn start_again(&mut self) -> Phase {
        self.restarts = self.restarts.saturating_add(1);
        if self.container.is_some() { Phase::Created } else { Phase::Idle }
    }

    pub(crate) fn mark_ready(&mut self, now: Now) -> Phase {
        self.fault = None;
        self.is_health_restart = false;
        self.mark_healthy(now);
        Phase::Ready { since: now.mono }
    }

    fn drive_checks(&mut self, ready: bool, cx: &mut Context<'_>) {
        let Some(container) = self.container.as_ref() else { return };
        let address = cx.namespaces.probe_address(self).unwrap_or_default();
        let at = (&self.instance.id, container.id.as_str(), address.as_str());
        self.checks.drive(cx.now.mono, ready, cx.ops, at);
        if self.checks.needs_ports() {
            self.poll_ports(container.id.clone(), cx);
        }
    }

    /// Stops a running container that has failed. The restart policy decides what follows.
    pub(crate) fn fail(&mut self, fault: Fault, cx: &mut Context<'_>) -> Phase {
        let after = match self.decide_restart(1, Duration::ZERO, fault, cx) {
            RestartDecision::RestartAfter(wait) => AfterStop::Restart(wait),
            RestartDecision::Completed
            | RestartDecision::Failed
            | RestartDecision::Exhausted(_) => AfterStop::End,
        };
        Phase::stop(after, cx.now)
    }

    /// Applies the restart policy and records the reason in `self.fault`.
    pub(crate) fn decide_restart(
        &mut self,
        code: i64,
        ready: Duration,
        fault: Fault,
        cx: &Context<'_>,
    ) -> RestartDecision {
        // A server exits with 0 when it is signalled, even by a host shutdown that the engine does
        // not see. That must not count as completion.
        let policy = &self.service.restart;
        let was_stopped = self.is_signalled
            || (policy.condition == RestartCondition::UnlessCompleted
                && !self.is_job
                && !self.listening.is_empty());
        let succeeded = code == 0 && !was_stopped;
        let decision = self.retries.after_exit(policy, succeeded, ready, cx.settings);
        if matches!(decision, RestartDecision::RestartAfter(_)) {
            self.retries.record_cause(&fault);
        }
        self.fault = match decision {
            RestartDecision::RestartAfter(wait) => {
                Some(fault.with("next_attempt_at", wall_time_after(cx.now, wait)))
            }
            RestartDecision::Completed => None,
            RestartDecision::Failed => Some(fault),
            RestartDecision::Exhausted(most) => {
                let message = format!("gave up after {most} restarts: {}", fault.message);
                Some(
                    Fault { code: ErrorCode::RestartExhausted, message, ..fault }
                        .with("max_attempts", most),
                )
            }
        };
        decision
    }

    /// Backs off after a failed pull.
    pub(crate) fn pull_failed(&mut self, fault: &PullFault, now: Now) -> Phase {
        let until = self.retries.retry_at(now.mono, fault.retry_after_ms);
        let message = format!("cannot pull: {}", fault.message);
        self.fault = Some(
            Fault::new(ErrorCode::ImagePullFailed, message)
                .with("image", &self.instance.image.reference)
                .with("reason", fault.reason.as_str())
                .with("attempt", self.retries.engine_backoff.failures())
                .with("next_attempt_at", wall_time_after(now, until.since(now.mono))),
        );
        Phase::Waiting { until }
    }

    /// Backs off after a failure to create a network, volume or container. Gives up if the error is
    /// permanent.
    pub(crate) fn create_failed(&mut self, fault: &EngineFault, cx: &Context<'_>) -> Phase {
        let now = cx.now;
        let reported = match fault.op == EngineFault::MISSING_VOLUME {
            true => cx.state.missing_volume_fault_of(&self.instance, &fault.reason),
            false => engine_fault(fault),
        };
        if !fault.retry {
            self.fault = Some(reported);
            return Phase::Ended { completed: false };
        }
        let until = self.retries.retry_at(now.mono, None);
        self.fault =
            Some(reported.with("next_attempt_at", wall_time_after(now, until.since(now.mono))));
        Phase::Waiting { until }
    }
}

/// Converts an engine error into a fault with an error code.
pub(crate) fn engine_fault(fault: &EngineFault) -> Fault {
    if fault.op == EngineFault::MISSING_VOLUME {
        return missing_volume_fault(&fault.reason);
    }
    if fault.op == EngineFault::NOT_PRIMARY {
        return not_primary_fault(&fault.reason);
    }
    let code = if fault.reason.contains("address pool") {
        ErrorCode::SubnetPoolExhausted
    } else {
        ErrorCode::DockerError
    };
    Fault::new(code, format!("{} failed: {}", fault.op, fault.reason))
        .with("op", fault.op)
        .with("reason", &fault.reason)
}

fn wall_time_after(now: Now, wait: Duration) -> WallMs {
    let wait = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    WallMs(now.wall.0.saturating_add(wait))
}
