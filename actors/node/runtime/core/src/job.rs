//! The rules for work that ends: the instances of jobs, and runs beside the replicas.
//!
//! A job has no checks, no start limit and no drain. Its container starts only once the state holds
//! the container's id, so a recorded container that is missing counts as an attempt.
//!
//! Tested by `tests/testdata/41_jobs.txt` and `42_runs.txt`.

use crate::lifecycle::Context;
use crate::task::phase::stopping::AfterStop;
use crate::task::{Phase, Task};
use jaco_model::entity::InstanceState;
use jaco_model::spec::RestartCondition;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

/// The time for which the container of an attached run waits for its client.
const CLIENT_WITHIN: Duration = Duration::from_secs(30);

impl Task {
    /// Returns true if only an operator or a new lease may start the process a second time.
    pub(crate) fn has_one_attempt(&self) -> bool {
        let policy = &self.service.restart;
        self.is_job
            && (policy.condition == RestartCondition::None || policy.max_attempts == Some(0))
    }

    /// Returns true if the start of a job has to wait for the leader or for a client.
    pub(crate) fn awaits_job_start(&self, cx: &Context<'_>) -> bool {
        let id = self.container.as_ref().map(|container| &container.id);
        let is_unreported = self.instance.status.container_id.as_ref() != id;
        self.is_job && (cx.may_be_stale || is_unreported || self.lacks_client(cx))
    }

    /// Returns true for a job that waits for its first start. The engine may still carry out the
    /// request of an earlier daemon, and that start must count.
    pub(crate) fn is_unstarted_job(&self) -> bool {
        self.is_job && matches!(self.phase, Phase::Created) && self.started_at.is_none()
    }

    /// Fails an attached run whose client has not come in time.
    pub(crate) fn give_up_on_client(&mut self, cx: &Context<'_>) -> Option<Phase> {
        let now = cx.now.mono;
        let due = self.client_due.unwrap_or(now.plus(CLIENT_WITHIN));
        self.client_due = self.lacks_client(cx).then_some(due);
        self.client_due.filter(|due| now >= *due)?;
        let seconds = CLIENT_WITHIN.as_secs();
        let message = format!("not started: no client attached to it within {seconds} s");
        let hint = "run it again; `jaco run --detach` needs no connection";
        self.fault = Some(Fault::new(ErrorCode::WaitTimeout, message).with("hint", hint));
        Some(Phase::Ended { completed: false })
    }

    fn lacks_client(&self, cx: &Context<'_>) -> bool {
        self.instance.run.as_ref().is_some_and(|run| run.attached)
            && !cx.clients.contains(self.id())
    }

    /// Stops a job with one attempt whose namespaces are gone.
    pub(crate) fn end_without_host(&mut self, cx: &Context<'_>) -> Phase {
        let message = "stopped, because the service it shares a namespace with has restarted";
        self.fault = Some(Fault::new(ErrorCode::DependsOnUnmet, message));
        Phase::stop(AfterStop::End, cx.now)
    }

    /// Replaces `lost` by the state before it for a job. The loss of a node ends no process.
    pub(crate) fn state_before_loss(&self, state: InstanceState) -> InstanceState {
        let last = self.instance.status.history.last();
        let loss = last.filter(|step| step.to == InstanceState::Lost && step.to == state);
        loss.filter(|_| self.is_job).map_or(state, |step| step.from)
    }
}

/// Returns Docker's exit code for an error of runc or crun: 127 if the program is missing, and 126
/// if it is not executable.
pub fn exit_code_of_failed_start(reason: &str) -> Option<u8> {
    let lower = reason.to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| lower.contains(part));
    if !has(&["exec: \"", "executable"]) || has(&["chdir"]) {
        None
    } else if has(&["not found", "no such file"]) {
        Some(127)
    } else {
        has(&["permission denied", "is a directory", "not permitted"]).then_some(126)
    }
}
