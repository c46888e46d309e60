//! The faults that tell users why an instance does not run.

use crate::copies::not_primary_fault;
use crate::{EngineFault, ExecOutcome};
use jaco_kit_core::Now;
use jaco_model::entity::{Block, Scope};
use jaco_model::exit::{Exit, is_for_memory, is_kill, unclean_stop};
use jaco_model::{ErrorCode, Fault, Millis, ServiceName, WallMs};
use jaco_queries::missing_volume_fault;
use std::time::Duration;

/// The reasons for which an exit code proves nothing.
pub(super) const SIGNALLED: &str = "when it was stopped by a signal, Docker or the host";
pub(super) const INPUT_CUT: &str = "after it lost its client, so its input may have been cut";
pub(super) const END_UNKNOWN: &str =
    "while Docker or the host was down, so it is not known whether it finished";

/// Converts an engine error into a fault with an error code.
pub(super) fn engine_fault(fault: &EngineFault) -> Fault {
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
        .with_engine_operation(fault.op)
        .with("reason", &fault.reason)
}

pub(super) fn engine_silent() -> Fault {
    Fault::new(ErrorCode::DockerError, "the Docker Engine of its node does not answer")
        .with_engine_operation(EngineFault::CONNECT)
        .with("hint", "run `systemctl status docker` on that node")
}

pub(super) fn host_missing(host: ServiceName) -> Fault {
    let message = "the service it shares a namespace with is not running here";
    Fault::new(ErrorCode::DependsOnUnmet, message).with_dependency(host)
}

pub(super) fn host_restarted() -> Fault {
    let message = "stopped, because the service it shares a namespace with has restarted";
    Fault::new(ErrorCode::DependsOnUnmet, message)
}

pub(super) fn block_full(scope: &Scope, block: &Block) -> Fault {
    let message = format!("all addresses of {scope} on this node are taken");
    Fault::new(ErrorCode::NetworkBlockFull, message).with("network", scope).with("block", block.net)
}

pub(super) fn lease_expired() -> Fault {
    Fault::new(ErrorCode::QuorumLost, "stopped until its node reaches the majority again")
}

pub(super) fn stopped_with_data() -> Fault {
    let message = "stopped because its node has lost the majority or was shutting down, and the \
                   standby of its data may take over";
    Fault::new(ErrorCode::NodeLost, message)
}

/// Also tells the next daemon that the process has not ended by itself.
pub(super) fn stopped_with_daemon() -> Fault {
    let message = "stopped until its node's daemon runs again, because the standby of its data may \
                   take over";
    Fault::new(ErrorCode::NodeLost, message)
}

pub(super) fn no_client(within: Duration) -> Fault {
    let seconds = within.as_secs();
    let message = format!("not started: no client attached to it within {seconds} s");
    let hint = "run it again; `jaco run --detach` needs no connection";
    Fault::new(ErrorCode::WaitTimeout, message).with("hint", hint)
}

pub(super) fn hung_up() -> Fault {
    let hint = "with -T or --detach, `jaco run` outlives its connection";
    Fault::new(ErrorCode::Canceled, "hung up, because its terminal is gone").with("hint", hint)
}

pub(super) fn post_start_failed(result: Result<ExecOutcome, EngineFault>) -> Fault {
    match result {
        Ok(outcome) => Exit::with_code(outcome.exit_code)
            .fault(ErrorCode::HookFailed, "a post_start hook")
            .with_hook("post_start"),
        Err(error) => Fault::new(ErrorCode::HookFailed, error.reason).with_hook("post_start"),
    }
}

/// Returns the fault of a `pre_stop` hook that has failed. `used_up` is the grace period, if it has
/// passed. The engine's reason is left out, because it quotes the hook's output.
pub(super) fn pre_stop_failure(
    result: &Result<ExecOutcome, EngineFault>,
    used_up: Option<Millis>,
) -> Option<Fault> {
    let message = match (result, used_up) {
        (Ok(outcome), _) if outcome.exit_code == 0 => return None,
        (Ok(outcome), _) => format!("a pre_stop hook {}", Exit::with_code(outcome.exit_code)),
        (Err(_), Some(grace)) => format!("a pre_stop hook did not finish within {grace}"),
        (Err(_), None) => "a pre_stop hook could not be run".to_owned(),
    };
    Some(unclean_stop(Fault::new(ErrorCode::HookFailed, message)))
}

pub(super) fn killed_after(grace: Millis) -> Fault {
    let message = format!("the process was killed after its stop_grace_period of {grace}");
    unclean_stop(Fault::new(ErrorCode::ContainerExited, message))
}

pub(super) fn failed_in_stop(code: i64) -> Fault {
    let message = format!("the process {} after its stop signal", Exit::with_code(code));
    unclean_stop(Fault::new(ErrorCode::ContainerExited, message))
}

pub(super) fn exited(exit: Exit, restarts: u32) -> Fault {
    let fault = exit.fault(ErrorCode::ContainerExited, "process");
    fault.with("oom_killed", exit.memory_kill.is_some()).with("restart_count", restarts)
}

/// Rewrites the fault of an unexplained SIGKILL for `exit`, and keeps what was added to it since.
/// Returns any other fault unchanged.
pub(super) fn amend_kill(mut fault: Fault, exit: Exit) -> Fault {
    if !is_kill(&fault) || is_for_memory(&fault.details) || fault.is_interrupted() {
        return fault;
    }
    let subject = if fault.hook().is_some() { "a post_start hook" } else { "process" };
    let mut amended = exit.fault(fault.code, subject);
    if let Some(most) = fault.max_attempts() {
        amended = exhausted(amended, most);
    }
    fault.message = amended.message;
    fault.details.extend(amended.details);
    fault
}

/// Marks the fault of an exit whose code proves nothing, and appends the reason to its message
/// unless that has the cause already.
pub(super) fn interrupted(fault: Fault, reason: &str) -> Fault {
    if is_for_memory(&fault.details) {
        return fault.interrupted();
    }
    let message = format!("{} {reason}", fault.message);
    Fault { message, ..fault }.interrupted()
}

/// Returns true for the fault of a process that exited by itself.
pub(super) fn is_own_exit(fault: &Fault) -> bool {
    fault.code == ErrorCode::ContainerExited && !fault.is_interrupted()
}

/// Turns the fault of the last attempt into that of an instance which has no attempt left.
pub(super) fn exhausted(fault: Fault, most: u32) -> Fault {
    let message = format!("gave up after {most} restarts: {}", fault.message);
    Fault { code: ErrorCode::RestartExhausted, message, ..fault }.with_max_attempts(most)
}

/// Adds the time of the next attempt, which follows after `wait`.
pub(super) fn with_retry(fault: Fault, now: Now, wait: Duration) -> Fault {
    let wait = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    fault.with_next_attempt(WallMs(now.wall.0.saturating_add(wait)))
}

pub(super) fn without_retry(fault: &Fault) -> Fault {
    let mut fault = fault.clone();
    fault.remove_next_attempt();
    fault
}
