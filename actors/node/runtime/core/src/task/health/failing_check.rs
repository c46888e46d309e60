//! Reports a check that fails before the container was ever ready, with the check's output.

use crate::lifecycle::Context;
use crate::operations::Subject;
use crate::task::Task;
use crate::{ContainerFacts, Effect};
use jaco_kit_core::{Mono, OpId};
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

/// Delay of the first inspection that fetches the results of Docker's healthcheck; later delays
/// double. The engine sends no event before `retries` checks have failed, and no output with it.
const FIRST_INSPECTION_AFTER: Duration = Duration::from_secs(3);

/// The schedule of the inspections of a container whose healthcheck has not passed yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inspections {
    op: Option<OpId>,
    pub(crate) next_at: Option<Mono>,
    /// The engine's `unhealthy` event has caused an inspection.
    has_followed_event: bool,
}

impl Task {
    /// Looks for a failing check of a container that started at `since` and is not ready.
    pub(crate) fn watch_checks(&mut self, since: Mono, cx: &mut Context<'_>) {
        let now = cx.now.mono;
        if self.checks.fails_at_start(now.since(since)) {
            self.checks.inspections = Inspections::default();
            // Set only once: the output may change with every check, and each change is reported.
            if self.fault.as_ref().is_none_or(|it| it.code == ErrorCode::ContainerExited) {
                self.fault = Some(self.checks.fault());
            }
            return;
        }
        let is_unhealthy = self.checks.is_docker_unhealthy();
        let is_needed = is_unhealthy || self.checks.awaits_engine();
        let inspections = &mut self.checks.inspections;
        if inspections.op.is_some() || !is_needed {
            inspections.next_at = None;
            return;
        }
        if is_unhealthy && !std::mem::replace(&mut inspections.has_followed_event, true) {
            inspections.next_at = Some(now);
        }
        let delay = now.since(since).max(FIRST_INSPECTION_AFTER);
        let due = *inspections.next_at.get_or_insert(now.plus(delay));
        if let Some(container) = self.container.as_ref().filter(|_| now >= due) {
            let (subject, container) =
                (Subject::Task(self.instance.id.clone()), container.id.clone());
            inspections.op = Some(cx.ops.issue(subject, |op| Effect::Inspect { op, container }));
            inspections.next_at = None;
        }
    }

    /// Records the result of such an inspection. The health status itself comes from events, which
    /// may be newer.
    pub(crate) fn checks_inspected(&mut self, op: OpId, facts: Option<&ContainerFacts>) {
        if self.checks.inspections.op.take_if(|of| *of == op).is_some()
            && let Some(facts) = facts
        {
            self.checks.set_docker_results(&facts.health_output, facts.failing_streak);
        }
    }

    /// Builds the fault of a container that was not ready within `limit`.
    pub(crate) fn start_timeout(&self, limit: jaco_model::Millis) -> Fault {
        let cause = self.checks.failure().map(|failure| format!(": {failure}")).unwrap_or_default();
        Fault::new(ErrorCode::StartTimeout, format!("not ready within the start limit{cause}"))
            .with("limit", limit)
            .with("output", self.checks.output())
    }
}
