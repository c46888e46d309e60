//! [`Quiescence`]: makes all proxies hold requests before the planned stop of a service's last ready
//! replica, and waits for the running ones (ADR 0137). It takes the place of the drain.
//!
//! It is no [`super::Phase`], because it spans several: the instance stays ready until no request runs,
//! and the request hold must last until the state shows that it is not, however far the stop has got.
//!
//! | stage | the proxies | transitions |
//! |---|---|---|
//! | `Idle` | | a planned stop is due → `Counting`, or without patience `Holding` |
//! | `Counting` | forward and count | no request is slow, or no patience is left → `Holding` |
//! | `Holding` | hold and count | a request is slow, with patience left → `Counting`; none runs, or its time is over → `Withdrawing` |
//! | `Withdrawing` | hold | the state shows the report → `AwaitingFirewalls` or `Idle` |
//! | `AwaitingFirewalls` | hold by the state | [`FIREWALL_WAIT`] → `Idle` |
//!
//! Each stage ends with a release of the requests once the stop is called off, or would affect no visitor.
//! The stop is delayed by at most its patience, [`HOLDING_MAX`], [`REPORT_WAIT`] and [`FIREWALL_WAIT`].
//!
//! Tested by `tests/testdata/57_quiesce.txt` and `tests/runtime/quiesce.rs`.

use crate::context::Context;
use crate::task::Assignment;
use crate::{Effect, QuiesceAnswers};
use jaco_kit_core::{Mono, OpId};
use jaco_model::ServiceName;
use jaco_model::entity::NodeStatus;
use jaco_model::request_hold::{MAX_HOLD, Quiesce, RunningRequests, SLOW_AFTER};
use jaco_queries::{HOLDING_MAX, delays_connections};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time from an answer to the next call, in each stage that repeats it.
const COUNTING_INTERVAL: Duration = Duration::from_millis(250);
const HOLDING_INTERVAL: Duration = Duration::from_millis(20);
const WITHDRAWING_INTERVAL: Duration = Duration::from_millis(500);

/// Visitors wait for running requests and silent nodes for `drain_timeout`, between this bound and
/// [`HOLDING_MAX`]. It lets a request that began just before the first call turn slow.
const HOLDING_MIN: Duration = SLOW_AFTER.saturating_add(Duration::from_millis(250));

/// The longest wait of the stop signal for the report, because a stop needs no leader.
const REPORT_WAIT: Duration = Duration::from_millis(500);

/// The time in which all firewalls withdraw a slot address, so that no connection to it is refused.
const FIREWALL_WAIT: Duration = Duration::from_millis(100);

/// The quiesce of one instance.
#[derive(Debug, Default)]
pub(in crate::task) struct Quiescence {
    stage: Stage,
    /// The call in flight. There is only one, so that a release overtakes no hold.
    call: Option<OpId>,
    /// The last call has asked for a hold, and the state has not taken over.
    is_holding: bool,
    answered_at: Option<Mono>,
    /// The result of the last call, until the next step.
    answers: Option<QuiesceAnswers>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    Counting {
        began: Mono,
        patient_until: Mono,
    },
    Holding {
        began: Mono,
        until: Mono,
    },
    /// The stop has begun, and the state still shows the instance as ready.
    Withdrawing {
        since: Mono,
    },
    AwaitingFirewalls {
        until: Mono,
    },
}

impl Quiescence {
    /// Takes the next step. `patience` is set while a planned stop is due, and is the time from its
    /// beginning for which it waits for slow requests.
    pub(in crate::task) fn advance(
        &mut self,
        patience: Option<Duration>,
        is_ready: bool,
        assignment: &Assignment,
        cx: &mut Context<'_>,
    ) {
        if self.stage == Stage::Idle && !self.is_holding && patience.is_none() {
            return;
        }
        let now = cx.now.mono;
        let affected = assignment.services_to_quiesce(cx.state);
        let answers = self.answers.take();
        self.stage = match (self.stage, patience) {
            (Stage::Withdrawing { since }, _) if !assignment.is_shown_ready() => {
                // No release: a node that lags needs the hold until its state shows the report too.
                self.is_holding = false;
                after_report(since, assignment, cx)
            }
            (Stage::AwaitingFirewalls { until }, _) if now < until => self.stage,
            _ if affected.is_empty() => Stage::Idle,
            (Stage::Withdrawing { since }, _) if !is_ready && now < since.plus(MAX_HOLD) => {
                self.stage
            }
            (_, Some(patience)) => self.await_requests(patience, answers, assignment, now),
            (_, None) => Stage::Idle,
        };
        self.call_if_due(affected, assignment, cx);
    }

    /// Handles the result of a call.
    pub(in crate::task) fn answered(&mut self, op: OpId, answers: QuiesceAnswers, now: Mono) {
        if self.call != Some(op) {
            return;
        }
        self.call = None;
        self.answered_at = Some(now);
        // A count from before the hold does not show that no request runs.
        if self.delays_report() && self.is_holding == self.needs_hold() {
            self.answers = Some(answers);
        }
    }

    /// Returns true while the instance must go on serving, although its stop is due.
    pub(in crate::task) fn delays_report(&self) -> bool {
        matches!(self.stage, Stage::Counting { .. } | Stage::Holding { .. })
    }

    /// Returns true from the last request until the state shows the instance as not ready.
    pub(in crate::task) fn is_withdrawing(&self) -> bool {
        matches!(self.stage, Stage::Withdrawing { .. })
    }

    /// Returns true while a stop that has begun must not go on.
    pub(in crate::task) fn delays_signal(&self, now: Mono) -> bool {
        match self.stage {
            Stage::Withdrawing { since } => now < since.plus(REPORT_WAIT),
            Stage::AwaitingFirewalls { .. } => true,
            Stage::Idle | Stage::Counting { .. } | Stage::Holding { .. } => false,
        }
    }

    /// The end of the stage's wait, and the time of the next call. The first may have passed.
    pub(in crate::task) fn deadlines(&self) -> [Option<Mono>; 2] {
        let wait_ends = match self.stage {
            Stage::Idle => None,
            Stage::Counting { patient_until, .. } => Some(patient_until),
            Stage::Holding { until, .. } => Some(until),
            Stage::Withdrawing { since } => Some(since.plus(REPORT_WAIT)),
            Stage::AwaitingFirewalls { until } => Some(until),
        };
        [wait_ends, self.repeat_at()]
    }

    /// Returns the next stage of an instance that still serves.
    fn await_requests(
        &self,
        patience: Duration,
        answers: Option<QuiesceAnswers>,
        assignment: &Assignment,
        now: Mono,
    ) -> Stage {
        let began = match self.stage {
            Stage::Counting { began, .. } | Stage::Holding { began, .. } => began,
            Stage::Idle | Stage::Withdrawing { .. } | Stage::AwaitingFirewalls { .. } => now,
        };
        let patient_until = began.plus(patience);
        let is_patient = now < patient_until;
        let has_slow = answers.is_some_and(|answers| answers.running.n_slow > 0);
        let is_quiet = answers.is_some_and(|answers| {
            answers.is_complete && answers.running == RunningRequests::default()
        });
        let holding_time = assignment.service().drain_timeout.std().clamp(HOLDING_MIN, HOLDING_MAX);
        match self.stage {
            _ if is_patient && has_slow => Stage::Counting { began, patient_until },
            Stage::Holding { until, .. } if is_quiet || now >= until => {
                Stage::Withdrawing { since: now }
            }
            Stage::Holding { .. } => self.stage,
            _ if is_patient && answers.is_none() => Stage::Counting { began, patient_until },
            _ => Stage::Holding { began, until: now.plus(holding_time) },
        }
    }

    fn call_if_due(
        &mut self,
        affected: BTreeSet<ServiceName>,
        assignment: &Assignment,
        cx: &mut Context<'_>,
    ) {
        let holds = self.needs_hold();
        let is_repeat_due = self.repeat_at().is_some_and(|at| cx.now.mono >= at);
        if self.call.is_some() || (holds == self.is_holding && !is_repeat_due) {
            return;
        }
        let instance = assignment.instance();
        let call = Quiesce {
            instance: instance.id.clone(),
            deployment: instance.deployment.clone(),
            service: instance.service.clone(),
            affected,
            holds,
        };
        let members = cx.state.nodes.values();
        let up = members.filter(|node| node.status != NodeStatus::Down || node.id == cx.host.node);
        let nodes = up.map(|node| node.id.clone()).collect();
        self.is_holding = holds;
        self.call = Some(cx.ops.issue_for(&instance.id, |op| Effect::Quiesce { op, nodes, call }));
    }

    fn needs_hold(&self) -> bool {
        matches!(self.stage, Stage::Holding { .. } | Stage::Withdrawing { .. })
    }

    fn repeat_at(&self) -> Option<Mono> {
        if self.call.is_some() {
            return None;
        }
        let interval = match self.stage {
            Stage::Counting { .. } => COUNTING_INTERVAL,
            Stage::Holding { .. } => HOLDING_INTERVAL,
            Stage::Withdrawing { .. } => WITHDRAWING_INTERVAL,
            Stage::Idle | Stage::AwaitingFirewalls { .. } => return None,
        };
        Some(self.answered_at.map_or(Mono(0), |at| at.plus(interval)))
    }
}

/// Returns the stage in which the state has taken over from a withdrawal that began at `since`.
fn after_report(since: Mono, assignment: &Assignment, cx: &Context<'_>) -> Stage {
    let now = cx.now.mono;
    let instance = assignment.instance();
    let has_gone_on = now >= since.plus(REPORT_WAIT);
    if has_gone_on || !delays_connections(cx.state, &instance.deployment, &instance.service) {
        return Stage::Idle;
    }
    Stage::AwaitingFirewalls { until: now.plus(FIREWALL_WAIT) }
}
