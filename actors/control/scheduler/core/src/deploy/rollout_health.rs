//! Health evaluation of the new instances of a rollout.
//!
//! | the instance | result |
//! |---|---|
//! | stayed ready for `monitor`, or completed with exit code 0 | healthy |
//! | cannot pull its image, or not within 10 minutes | failed |
//! | failed permanently, or became unhealthy | failed |
//! | exited within `monitor`, or three times before it was ready | failed |
//! | was not ready within `start_limit` | failed |
//! | was not started within `start_limit`, and at least a minute | failed |
//! | anything else | waiting until the next deadline |
//!
//! Exits are ignored while another service of the deployment is starting.

use crate::pass::timers::PhaseTimer;
use jaco_kit_core::Mono;
use jaco_model::data::may_migrate;
use jaco_model::entity::{Instance, InstanceState, InstanceStatus};
use jaco_model::error::PullReason;
use jaco_model::spec::{DeploymentSpec, RestartCondition, ServiceSpec};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_queries::{is_update_of_same_program, listens_elsewhere};
use jaco_state::State;
use std::time::Duration;

/// Maximum duration of an image pull.
const PULL_DEADLINE: Duration = Duration::from_mins(10);

/// The time that the engine has to start a process, however short `start_limit` is. It is longer
/// than the detection of a defect, such as a hanging disk.
const ENGINE_LIMIT_MIN: Millis = Millis::secs(60);

/// Number of exits after which an instance that was never ready has failed.
const START_EXITS_MAX: u32 = 3;

/// Health of a new instance, for the purposes of a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaHealth {
    /// Not decided yet.
    Waiting {
        /// The next deadline, or `None` if only a status report can change the result.
        until: Option<Mono>,
    },
    Healthy,
    Failed(Fault),
}

/// Startup phase of an instance. Each phase has its own timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Waiting for the image and other prerequisites.
    Preparing,
    /// Waiting to become ready.
    Starting,
    Ready,
    /// Terminated, stopping or unhealthy.
    Down,
}

impl Phase {
    pub(crate) fn of(status: &InstanceStatus) -> Phase {
        let pulling = |fault: &Fault| fault.code == ErrorCode::ImagePullFailed;
        match status.state {
            InstanceState::Pending if status.fault.as_ref().is_none_or(pulling) => Phase::Preparing,
            InstanceState::Pending if status.awaits_engine() => Phase::Preparing,
            InstanceState::Pulling => Phase::Preparing,
            InstanceState::Pending | InstanceState::Starting => Phase::Starting,
            InstanceState::Running => Phase::Ready,
            InstanceState::Degraded
            | InstanceState::Updating
            | InstanceState::Draining
            | InstanceState::Completed
            | InstanceState::Failed
            | InstanceState::Lost
            | InstanceState::Stopped => Phase::Down,
        }
    }
}

/// Timeouts and options of the evaluation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) monitor: Millis,
    pub(crate) start_limit: Millis,
    /// An older instance serves until this one takes over.
    pub(crate) takes_over: bool,
    /// Ignores earlier failures of an instance that is ready again. Set for a paused rollout, which
    /// completes once its replicas have recovered.
    pub(crate) allow_recovery: bool,
}

/// Evaluates an instance that the current rollout monitors.
pub(crate) fn evaluate(
    instance: &Instance,
    phase_timer: PhaseTimer,
    limits: Limits,
    now: Mono,
) -> ReplicaHealth {
    let Limits { monitor, start_limit, takes_over, allow_recovery } = limits;
    let status = &instance.status;
    // Past readiness is not enough to retire an old instance that is still serving.
    let history_counts = status.state.is_ready() || !takes_over;
    if status.state == InstanceState::Completed
        || (history_counts && was_ready_for(status, monitor))
    {
        return ReplicaHealth::Healthy;
    }
    let recovered = allow_recovery && status.state.is_ready();
    if !recovered && let Some(fault) = immediate_failure(status, phase_timer.ignored_exits) {
        return ReplicaHealth::Failed(fault);
    }
    let (limit, on_limit) = match Phase::of(status) {
        Phase::Preparing => (PULL_DEADLINE, ReplicaHealth::Failed(pull_timeout(instance))),
        // The node enforces the timeout of a running process, because only the node can see the
        // image's own health check.
        Phase::Starting if has_started(status) => {
            return ReplicaHealth::Waiting { until: None };
        }
        // The engine has not answered. If its host is at fault, the instance moves before this.
        Phase::Starting if status.fault.is_none() => {
            let limit = Millis(start_limit.0.max(ENGINE_LIMIT_MIN.0));
            (limit.std(), ReplicaHealth::Failed(start_timeout(status, limit)))
        }
        Phase::Starting => {
            (start_limit.std(), ReplicaHealth::Failed(start_timeout(status, start_limit)))
        }
        Phase::Ready => (monitor.std(), ReplicaHealth::Healthy),
        Phase::Down => return ReplicaHealth::Waiting { until: None },
    };
    let until = phase_timer.since.plus(limit);
    if now >= until { on_limit } else { ReplicaHealth::Waiting { until: Some(until) } }
}

/// Evaluates the instance of a job. Once it has started, only its exits count: the last one, or the
/// third if its attempts are unlimited.
pub(crate) fn evaluate_job(
    instance: &Instance,
    spec: &ServiceSpec,
    phase_timer: PhaseTimer,
    now: Mono,
) -> ReplicaHealth {
    let status = &instance.status;
    let n_exits = exits(status);
    let has_begun = status.state.has_process() || status.started_at.is_some() || n_exits > 0;
    if status.state.has_ended() || !has_begun {
        let limits = Limits {
            monitor: Millis(u64::MAX),
            start_limit: spec.start_limit,
            takes_over: true,
            allow_recovery: false,
        };
        return evaluate(instance, phase_timer, limits, now);
    }
    let is_unlimited =
        spec.restart.condition != RestartCondition::None && spec.restart.max_attempts.is_none();
    if is_unlimited && n_exits.saturating_sub(phase_timer.ignored_exits) >= START_EXITS_MAX {
        let fault = reported_or(status, ErrorCode::ContainerExited, "the job keeps failing");
        return ReplicaHealth::Failed(fault);
    }
    ReplicaHealth::Waiting { until: None }
}

/// Returns true if the status history contains a ready period of at least `monitor`. Only
/// timestamps within the history are compared, so the leader's clock does not matter.
pub(crate) fn was_ready_for(status: &InstanceStatus, monitor: Millis) -> bool {
    let mut ready_since = None;
    for step in &status.history {
        if let Some(since) = ready_since.take()
            && step.ts.0 >= monitor.0.saturating_add(since)
        {
            return true;
        }
        if step.to.is_ready() {
            ready_since = Some(step.ts.0);
        }
    }
    false
}

/// Returns true if a new version with data is running, has not crashed and is not ready yet. It may
/// be migrating its data to a format that the old version cannot read.
pub(crate) fn may_be_migrating(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    instance: &Instance,
) -> bool {
    let status = &instance.status;
    may_migrate(spec, service)
        && has_started(status)
        && status.restarts == 0
        && !has_failed_only_routes(status)
        && !is_update_of_same_program(state, instance)
}

/// Returns true if the program is past its start and its limit, but out of the proxy's reach.
fn has_failed_only_routes(status: &InstanceStatus) -> bool {
    status.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::StartTimeout)
        && status.route_ports.as_deref().is_some_and(listens_elsewhere)
}

fn has_started(status: &InstanceStatus) -> bool {
    status.state == InstanceState::Starting && status.started_at.is_some()
}

/// Returns the number of times the process has exited.
pub(crate) fn exits(status: &InstanceStatus) -> u32 {
    let has_exited =
        status.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::ContainerExited);
    status.restarts.saturating_add(u32::from(has_exited && status.state == InstanceState::Pending))
}

/// Returns true if another service of the deployment is starting. Many programs exit while their
/// database is unavailable and rely on being restarted.
pub(crate) fn other_services_starting(state: &State, instance: &Instance) -> bool {
    let others = state.services_with_replicas(&instance.deployment).into_iter();
    others.filter(|other| *other != instance.service).any(|other| {
        let key = (instance.deployment.clone(), other);
        state.instances_of_service(&key).any(|instance| is_starting(state, instance))
    })
}

fn is_starting(state: &State, instance: &Instance) -> bool {
    let status = &instance.status;
    // A check that fails before the start limit may still pass.
    let may_start = status.fault.as_ref().is_none_or(|fault| {
        fault.code == ErrorCode::Unhealthy && status.restarts == 0
            || fault.code == ErrorCode::InUse
            || fault.awaits_deploy_backup()
    });
    matches!(Phase::of(status), Phase::Preparing | Phase::Starting)
        && may_start
        && state.is_alive(&instance.node)
}

fn immediate_failure(status: &InstanceStatus, ignored_exits: u32) -> Option<Fault> {
    if let Some(fault) = &status.fault
        && fault.code == ErrorCode::ImagePullFailed
    {
        let is_final = fault.pull_reason().is_some_and(PullReason::is_final);
        return if is_final { Some(fault.clone()) } else { None };
    }
    if status.state == InstanceState::Failed {
        let message = "the container exited and will not be restarted";
        return Some(reported_or(status, ErrorCode::ContainerExited, message));
    }
    if status.state == InstanceState::Degraded {
        return Some(reported_or(status, ErrorCode::Unhealthy, "its health check fails"));
    }
    if let Some(fault) = &status.fault
        && fault.code == ErrorCode::StartTimeout
    {
        return Some(fault.clone());
    }
    let has_served = status.history.iter().any(|step| step.from.is_ready());
    let exits_max = if has_served { 1 } else { START_EXITS_MAX };
    if exits(status).saturating_sub(ignored_exits) >= exits_max {
        let message = "the container exited during the rollout";
        return Some(reported_or(status, ErrorCode::ContainerExited, message));
    }
    None
}

fn pull_timeout(instance: &Instance) -> Fault {
    let known = instance.status.fault.clone();
    known.unwrap_or_else(|| {
        Fault::new(ErrorCode::ImagePullFailed, "the image was not pulled within 10 minutes")
            .with_image(&instance.image.reference)
    })
}

fn start_timeout(status: &InstanceStatus, start_limit: Millis) -> Fault {
    let message = format!("the container was not ready within {start_limit}");
    reported_or(status, ErrorCode::StartTimeout, &message)
}

/// Returns the error that the node has reported, or else a new one.
fn reported_or(status: &InstanceStatus, code: ErrorCode, message: &str) -> Fault {
    status.fault.clone().unwrap_or_else(|| Fault::new(code, message))
}
