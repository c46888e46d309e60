//! [`Startup`]: starts a container, runs its `post_start` hooks, and inspects it.

use super::{AfterStop, Phase};
use crate::context::Context;
use crate::operations::Subject;
use crate::task::attempts::Attempts;
use crate::task::health::HealthMonitor;
use crate::task::{Assignment, TrackedContainer, faults};
use crate::{Effect, EngineFault, ExecOutcome, directories};
use jaco_kit_core::{Mono, OpId};
use std::time::Duration;

/// Delay before a failed inspection is retried.
const INSPECT_RETRY: Duration = Duration::from_secs(1);

/// The steps from a created container to a running one.
///
/// | step | transitions |
/// |---|---|
/// | `Requested` | started → `PostStart` or `Inspecting`; error → [`Phase::Backoff`], [`Phase::Stopping`] |
/// | `PostStart` | the last hook exited with 0 → `Inspecting`; one failed → [`Phase::Stopping`] |
/// | `Inspecting` | running → [`Phase::Running`]; exited or gone → as after any exit; error → `InspectionDue` |
/// | `InspectionDue` | its time has come → `Inspecting` |
#[derive(Clone, Copy, Debug)]
pub(crate) enum Startup {
    Requested {
        op: OpId,
        /// The `die` event has overtaken the response to the start.
        has_exited: bool,
    },
    PostStart {
        op: OpId,
        index: usize,
    },
    Inspecting {
        op: OpId,
        retry_at: Mono,
    },
    InspectionDue {
        at: Mono,
    },
}

impl Startup {
    /// Asks the engine to start the container.
    pub(in crate::task) fn request(
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let id = container.id()?.to_owned();
        let instance = assignment.instance();
        // Before API 1.42, only the first start creates a new directory.
        let directories = if container.started_at().is_some() {
            directories::required(cx.state, instance)
        } else {
            Vec::new()
        };
        let files = assignment.service().container.files.iter();
        let files = files.map(|file| (instance.deployment.clone(), file.clone())).collect();
        let subject = Subject::Launch(instance.id.clone());
        let op =
            cx.ops.issue(subject, |op| Effect::Start { op, container: id, files, directories });
        Some(Phase::Starting(Startup::Requested { op, has_exited: false }))
    }

    pub(in crate::task) fn is_start(self, op: OpId) -> bool {
        matches!(self, Startup::Requested { op: awaited, .. } if awaited == op)
    }

    pub(in crate::task) fn started(
        self,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        health: &mut HealthMonitor,
        cx: &mut Context<'_>,
    ) -> Phase {
        attempts.started(assignment);
        health.restart(assignment.service(), cx.now.mono, None);
        container.started();
        if matches!(self, Startup::Requested { has_exited: true, .. }) {
            return Startup::inspect(assignment, container, cx);
        }
        Startup::run_hook(0, assignment, container, cx)
    }

    /// Handles a start that has failed.
    pub(in crate::task) fn failed(
        failure: &EngineFault,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        cx: &mut Context<'_>,
    ) -> Phase {
        let now = cx.now.mono;
        if failure.is_address_conflict() && !container.reserved_addresses().is_empty() {
            // Addresses are fixed at creation, so changing them takes a new container.
            cx.addresses.quarantine(now, container.give_up_addresses());
            return Phase::stop(AfterStop::Recreate, cx.now);
        }
        match failure.op {
            EngineFault::NOT_PRIMARY => {
                // A create is repeated until the primary is there, and uses up no attempt.
                attempts.set_fault(faults::engine_fault(failure));
                Phase::stop(AfterStop::Recreate, cx.now)
            }
            // The process may have started, and may even have ended.
            EngineFault::CONNECT if assignment.is_job() => {
                Phase::Starting(Startup::InspectionDue { at: attempts.retry_at(now) })
            }
            EngineFault::CONNECT => attempts.start_unanswered(failure, now),
            _ => attempts.start_rejected(failure, assignment, cx),
        }
    }

    /// Runs the hook at `index`, or inspects the container if no hook is left.
    pub(in crate::task) fn run_hook(
        index: usize,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> Phase {
        let service = assignment.service();
        let Some(id) = container.id() else { return Phase::IDLE };
        let Some(hook) = service.container.post_start.get(index) else {
            return Startup::inspect(assignment, container, cx);
        };
        let op = cx.ops.issue_for(assignment.id(), |op| Effect::Exec {
            op,
            instance: assignment.id().clone(),
            container: id.to_owned(),
            hook: hook.clone(),
            timeout: service.start_limit,
        });
        Phase::Starting(Startup::PostStart { op, index })
    }

    /// Handles the result of a hook. Returns `None` if `op` is not the one in flight.
    pub(in crate::task) fn executed(
        self,
        op: OpId,
        result: Result<ExecOutcome, EngineFault>,
        assignment: &Assignment,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let Startup::PostStart { op: awaited, index } = self else { return None };
        if awaited != op {
            return None;
        }
        if result.as_ref().is_ok_and(|outcome| outcome.exit_code == 0) {
            return Some(Startup::run_hook(index + 1, assignment, container, cx));
        }
        Some(attempts.fail(faults::post_start_failed(result), assignment, cx))
    }

    /// Inspects the container after a start.
    pub(in crate::task) fn inspect(
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> Phase {
        let Some(id) = container.id() else { return Phase::IDLE };
        let op = cx.ops.inspect(assignment.id(), id);
        Phase::Starting(Startup::Inspecting { op, retry_at: cx.now.mono.plus(INSPECT_RETRY) })
    }

    pub(in crate::task) fn is_inspection(self, op: OpId) -> bool {
        matches!(self, Startup::Inspecting { op: awaited, .. } if awaited == op)
    }

    pub(in crate::task) fn repeat_inspection(&mut self) {
        if let Startup::Inspecting { retry_at, .. } = *self {
            *self = Startup::InspectionDue { at: retry_at };
        }
    }

    pub(in crate::task) fn advance(
        self,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        if cx.now.mono < self.deadline()? {
            return None;
        }
        Some(Startup::inspect(assignment, container, cx))
    }

    pub(in crate::task) fn deadline(self) -> Option<Mono> {
        match self {
            Startup::InspectionDue { at } => Some(at),
            Startup::Requested { .. } | Startup::PostStart { .. } | Startup::Inspecting { .. } => {
                None
            }
        }
    }
}
