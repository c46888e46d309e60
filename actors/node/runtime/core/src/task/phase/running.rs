//! [`Running`]: turns the results of a running container's checks into readiness and restarts.

use super::Phase;
use crate::context::Context;
use crate::task::attempts::Attempts;
use crate::task::health::{HealthMonitor, HealthStatus, Pace};
use crate::task::{Assignment, TrackedContainer};
use crate::{ContainerFacts, Health, Settings};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::ErrorCode;
use jaco_model::data::may_migrate;
use jaco_model::entity::InstanceState;
use jaco_model::spec::RestartCondition;
use jaco_queries::{is_update_of_same_program, listens_elsewhere};

const LEFT_RUNNING: &str = "it is left running, because it may be migrating or recovering its data; see `jaco logs`. \
     It serves whenever it gets ready, but an apply would start it again, so raise `start_limit` only afterwards";

/// The readiness of a running process. A job is `Ready` at once; see `job.rs`.
///
/// | step | reported | transitions |
/// |---|---|---|
/// | `Verifying` | starting | checks pass → `Ready`; start limit → [`Phase::Stopping`] |
/// | `Ready` | running | a check fails → `Degraded` |
/// | `Degraded` | degraded | checks pass → `Ready`; too long → [`Phase::Stopping`] |
#[derive(Clone, Copy, Debug)]
pub(crate) enum Running {
    Verifying {
        since: Mono,
        /// The start limit has passed, and the process was left running.
        is_overdue: bool,
    },
    Ready {
        since: Mono,
    },
    Degraded {
        since: Mono,
        /// The inspection that fetches the healthcheck's output.
        detail: Option<OpId>,
    },
}

impl Running {
    pub(in crate::task) fn verify(now: Mono) -> Phase {
        Phase::Running(Running::Verifying { since: now, is_overdue: false })
    }

    pub(in crate::task) fn become_ready(
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
        now: Now,
    ) -> Phase {
        attempts.became_ready();
        health.mark_passed(now);
        Phase::Running(Running::Ready { since: now.mono })
    }

    /// Runs the checks that are due, and acts on their verdict.
    pub(in crate::task) fn advance(
        &mut self,
        assignment: &Assignment,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let pace = match self {
            Running::Verifying { .. } => Pace::Starting,
            Running::Ready { .. } | Running::Degraded { .. } => Pace::Steady,
        };
        health.run_checks(pace, assignment, container, cx);
        let is_unhealthy = health.checks().verdict() == HealthStatus::Unhealthy;
        match *self {
            Running::Verifying { since, .. } => {
                if health.fails_at_start(since, assignment, container, cx) {
                    report_failing_start(attempts, health);
                }
                if health.is_ready(assignment, cx) {
                    return Some(Running::become_ready(attempts, health, cx.now));
                }
                self.enforce_start_limit(assignment, attempts, health, cx)
            }
            Running::Ready { .. } if is_unhealthy => {
                degrade(assignment, container, attempts, health, cx)
            }
            Running::Ready { .. } => None,
            Running::Degraded { since, .. } if is_unhealthy => {
                restart_if_due(since, assignment, attempts, health, cx)
            }
            Running::Degraded { .. } => Some(Running::become_ready(attempts, health, cx.now)),
        }
    }

    fn enforce_start_limit(
        &mut self,
        assignment: &Assignment,
        attempts: &mut Attempts,
        health: &HealthMonitor,
        cx: &Context<'_>,
    ) -> Option<Phase> {
        let Running::Verifying { since, is_overdue } = self else { return None };
        let limit = health.start_limit(assignment.service());
        if *is_overdue || health.awaits_trial() || cx.now.mono < since.plus(limit.std()) {
            return None;
        }
        let fault = match health.route_fault(assignment, cx) {
            Some(fault) => fault.with("limit", limit),
            None => health.checks().start_timeout(limit),
        };
        if !may_migrate(assignment.spec(), assignment.service()) {
            return Some(attempts.fail(fault, assignment, cx));
        }
        *is_overdue = true;
        // In these cases the scheduler rolls back, so the hint would not be true for long.
        if health.route_ports().is_some_and(listens_elsewhere)
            || is_update_of_same_program(cx.state, assignment.instance())
        {
            attempts.set_fault(fault);
        } else {
            attempts.set_fault(fault.with("hint", left_running(assignment, cx)));
        }
        None
    }

    /// Handles an inspection that fetched the results of Docker's healthcheck.
    pub(in crate::task) fn inspected(
        &mut self,
        op: OpId,
        facts: Option<&ContainerFacts>,
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
    ) {
        health.inspected_after_hold(op, facts);
        match self {
            Running::Verifying { .. } => health.inspected_at_start(op, facts),
            Running::Degraded { detail, .. } if *detail == Some(op) => {
                *detail = None;
                if let Some(facts) = facts
                    && matches!(facts.health, Health::Unhealthy | Health::Suspended)
                {
                    health.checks_mut().update_docker_health(facts);
                    attempts.set_fault(health.checks().fault());
                }
            }
            Running::Ready { .. } | Running::Degraded { .. } => {}
        }
    }

    pub(super) fn state(self) -> InstanceState {
        match self {
            Running::Verifying { .. } => InstanceState::Starting,
            Running::Ready { .. } => InstanceState::Running,
            Running::Degraded { .. } => InstanceState::Degraded,
        }
    }

    pub(in crate::task) fn deadline(
        self,
        assignment: &Assignment,
        health: &HealthMonitor,
        settings: &Settings,
    ) -> Option<Mono> {
        let service = assignment.service();
        let limit = match self {
            Running::Ready { .. } if assignment.is_job() => return None,
            Running::Ready { .. } | Running::Verifying { is_overdue: true, .. } => None,
            Running::Verifying { .. } if health.awaits_trial() => None,
            Running::Verifying { since, is_overdue: false } => {
                Some(since.plus(health.start_limit(service).std()))
            }
            Running::Degraded { since, .. } => {
                health.checks().restart_at(service, since, settings.unhealthy_grace)
            }
        };
        limit.into_iter().chain(health.deadline()).min()
    }
}

fn left_running(assignment: &Assignment, cx: &Context<'_>) -> String {
    if assignment.routed_ports().is_empty() || assignment.has_serving_sibling(cx.state) {
        return LEFT_RUNNING.to_owned();
    }
    format!("its visitors get 503 until it is ready or replaced; {LEFT_RUNNING}")
}

/// Sets the fault only once: the output may change with every check, and each change is reported.
fn report_failing_start(attempts: &mut Attempts, health: &HealthMonitor) {
    if attempts.fault().is_none_or(|fault| fault.code == ErrorCode::ContainerExited) {
        attempts.set_fault(health.checks().fault());
    }
}

fn degrade(
    assignment: &Assignment,
    container: &TrackedContainer,
    attempts: &mut Attempts,
    health: &HealthMonitor,
    cx: &mut Context<'_>,
) -> Option<Phase> {
    let id = container.id()?;
    // Docker's health event does not include the output of the check.
    let detail = if health.checks().is_docker_unhealthy() {
        Some(cx.ops.inspect(assignment.id(), id))
    } else {
        None
    };
    // Set only once: output and counts change with every check, and each change would be reported.
    attempts.set_fault(health.checks().fault());
    Some(Phase::Running(Running::Degraded { since: cx.now.mono, detail }))
}

/// Restarts a container that is degraded since `since`, once its policy and the budget allow it.
fn restart_if_due(
    since: Mono,
    assignment: &Assignment,
    attempts: &mut Attempts,
    health: &HealthMonitor,
    cx: &mut Context<'_>,
) -> Option<Phase> {
    let service = assignment.service();
    let due = health.checks().restart_at(service, since, cx.settings.unhealthy_grace)?;
    if service.restart.condition == RestartCondition::None || cx.now.mono < due {
        return None;
    }
    if !cx.restart_budgets.take(&assignment.service_key()) {
        return None;
    }
    Some(attempts.fail_checks(health.checks().fault(), assignment, cx))
}
