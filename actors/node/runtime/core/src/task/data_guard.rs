//! Delays the start of a container while the state does not record its data, or another container
//! owns the data. The rules are in [`jaco_state::ownership`].
//!
//! Tested by `tests/testdata/25_data_owner.txt` and `29_recorded_data.txt`.

use crate::lifecycle::{Context, engine_fault};
use crate::operations::Subject;
use crate::task::{Phase, Task};
use crate::{Effect, EngineFault};
use jaco_kit_core::Mono;
use jaco_model::ErrorCode;
use jaco_state::ownership::{Claim, DataUser, Writer};
use std::time::Duration;

/// Interval between checks while a container of this cluster stops. It adds to the downtime.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks while a foreign container runs or the engine fails.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Progress of the check that precedes each start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DataCheck {
    #[default]
    Due,
    /// The container may start in this step. A later start needs a new check.
    Passed,
    Blocked {
        until: Mono,
    },
}

impl DataCheck {
    pub(crate) fn deadline(self) -> Option<Mono> {
        match self {
            DataCheck::Blocked { until } => Some(until),
            DataCheck::Due | DataCheck::Passed => None,
        }
    }

    /// Returns true once after the check has passed.
    pub(crate) fn take_passed(&mut self) -> bool {
        let has_passed = *self == DataCheck::Passed;
        if has_passed {
            *self = DataCheck::Due;
        }
        has_passed
    }
}

impl Task {
    /// Returns true if a first start has to wait for the report of its data. A restart never waits,
    /// so it needs no leader.
    pub(crate) fn awaits_record(&self, cx: &Context<'_>) -> bool {
        self.started_at.is_none()
            && !self.data_user().is_recorded(cx.state, &self.instance, self.has_anonymous_volumes)
    }

    /// Returns true if the container has data to check, and lists the node's writers when due.
    pub(crate) fn awaits_data_check(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(container) = self.container.as_ref().map(|it| it.id.clone()) else { return false };
        if self.data_user().mounts().is_empty() {
            return false;
        }
        let is_due = self.data_check.deadline().is_none_or(|until| cx.now.mono >= until);
        if is_due && !cx.ops.has_pending(self.id()) {
            let subject = Subject::Launch(self.id().clone());
            cx.ops.issue(subject, |op| Effect::ListWriters { op, container });
        }
        true
    }

    pub(crate) fn writers_listed(
        &mut self,
        result: Result<Vec<Writer>, EngineFault>,
        cx: &mut Context<'_>,
    ) {
        if !matches!(self.phase, Phase::Created) || !self.is_wanted() {
            return;
        }
        self.data_check = DataCheck::Blocked { until: cx.now.mono.plus(SLOW_POLL_INTERVAL) };
        let writers = match result {
            Ok(writers) => writers,
            Err(fault) => return self.fault = Some(engine_fault(&fault)),
        };
        let id = self.container.as_ref().map(|it| &it.id);
        // If the container is gone, an event or the next observation reports that.
        let Some(container) = writers.iter().find(|it| Some(&it.id) == id) else { return };
        let (state, node, user) = (cx.state, &cx.host.node, self.data_user());
        let claim = Claim { state, node, user, current: user.current(state), container };
        let Some(fault) = claim.blocker(&writers) else {
            self.data_check = DataCheck::Passed;
            return self.clear_fault(&[ErrorCode::InUse]);
        };
        let is_foreign =
            |it: &Writer| it.instance.is_none() && fault.detail("by") == Some(&it.name);
        if !writers.iter().any(is_foreign) {
            self.data_check = DataCheck::Blocked { until: cx.now.mono.plus(POLL_INTERVAL) };
        }
        self.fault = Some(fault);
    }

    /// Returns true if another container owns the data.
    pub(crate) fn is_blocked(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::InUse)
    }

    pub(crate) fn data_user(&self) -> DataUser<'_> {
        DataUser { spec: &self.record.spec, service: &self.service, slot: &self.instance.slot }
    }
}
