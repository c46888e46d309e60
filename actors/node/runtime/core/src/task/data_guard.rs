//! Delays the start of a container while the state does not record its data, or another container
//! owns the data. The rules are in [`jaco_queries::Claim`].
//!
//! Tested by `tests/testdata/25_data_owner.txt` and `29_recorded_data.txt`.

use super::attempts::Attempts;
use super::{Assignment, TrackedContainer, faults};
use crate::context::Context;
use crate::operations::Subject;
use crate::recording::is_data_recorded;
use crate::{Effect, EngineFault};
use jaco_kit_core::Mono;
use jaco_model::ErrorCode;
use jaco_queries::{Claim, Writer};
use jaco_state::State;
use std::time::Duration;

/// Interval between checks while a container of this cluster stops. It adds to the downtime.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks while a foreign container runs or the engine fails.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Progress of the check that precedes each start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DataCheck {
    #[default]
    Due,
    /// The container may start in this step. A later start needs a new check.
    Passed,
    Blocked {
        until: Mono,
    },
}

impl DataCheck {
    /// Returns true if the container has data to check, and lists the node's writers when due.
    pub(super) fn awaits_check(
        self,
        assignment: &Assignment,
        container: &TrackedContainer,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(container) = container.id().map(str::to_owned) else { return false };
        if assignment.data_user().mounts().is_empty() {
            return false;
        }
        let is_due = self.deadline().is_none_or(|until| cx.now.mono >= until);
        if is_due && !cx.ops.has_pending(assignment.id()) {
            let subject = Subject::Launch(assignment.id().clone());
            cx.ops.issue(subject, |op| Effect::ListWriters { op, container });
        }
        true
    }

    /// Decides from the node's writers whether the container may start, and updates the fault.
    pub(super) fn judge(
        writers: Result<Vec<Writer>, EngineFault>,
        assignment: &Assignment,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        cx: &Context<'_>,
    ) -> DataCheck {
        let blocked_for = |interval| DataCheck::Blocked { until: cx.now.mono.plus(interval) };
        let writers = match writers {
            Ok(writers) => writers,
            Err(failure) => {
                attempts.set_fault(faults::engine_fault(&failure));
                return blocked_for(SLOW_POLL_INTERVAL);
            }
        };
        let Some(own) = writers.iter().find(|writer| container.id() == Some(writer.id.as_str()))
        else {
            // If the container is gone, an event or the next observation reports that.
            return blocked_for(SLOW_POLL_INTERVAL);
        };
        let user = assignment.data_user();
        let current = user.current(cx.state);
        let claim = Claim { state: cx.state, node: &cx.host.node, user, current, container: own };
        let Some(fault) = claim.blocker(&writers) else {
            attempts.clear_fault_of(&[ErrorCode::InUse]);
            return DataCheck::Passed;
        };
        let is_foreign = writers
            .iter()
            .any(|writer| writer.instance.is_none() && fault.user() == Some(&writer.name));
        attempts.set_fault(fault);
        blocked_for(if is_foreign { SLOW_POLL_INTERVAL } else { POLL_INTERVAL })
    }

    /// Returns true once after the check has passed.
    pub(super) fn take_passed(&mut self) -> bool {
        let has_passed = *self == DataCheck::Passed;
        if has_passed {
            *self = DataCheck::Due;
        }
        has_passed
    }

    pub(super) fn deadline(self) -> Option<Mono> {
        match self {
            DataCheck::Blocked { until } => Some(until),
            DataCheck::Due | DataCheck::Passed => None,
        }
    }
}

/// Returns true if a first start has to wait for the report of its data. A restart never waits, so
/// it needs no leader.
pub(super) fn awaits_record(
    assignment: &Assignment,
    container: &TrackedContainer,
    state: &State,
) -> bool {
    if container.started_at().is_some() {
        return false;
    }
    let user = assignment.data_user();
    !is_data_recorded(&user, state, assignment.instance(), container.has_anonymous_volumes())
}
