//! Graceful stop of a container: connection draining, the end of the commands in it, `pre_stop`
//! hooks, stop signal and removal.

use super::Phase;
use super::drain::{COUNT_INTERVAL, Traffic};
use crate::context::Context;
use crate::lease::LeasePolicy;
use crate::task::attempts::Attempts;
use crate::task::{Assignment, TrackedContainer, faults};
use crate::{Connections, Effect, EngineFault, ExecOutcome, Recipients};
use jaco_kit_core::{Mono, OpId};
use jaco_model::Millis;
use jaco_model::exit::Exit;
use std::time::Duration;

/// The longest time for which new connections prolong a drain. They come from a node that is late
/// in moving its traffic, but those of a sidecar or a health check look the same.
const ARRIVALS_MAX: Duration = Duration::from_secs(5);

/// Time to wait for the `die` event after a stop before starting again. A later event would be
/// mistaken for the exit of the new process.
const EXIT_EVENT_TIMEOUT: Duration = Duration::from_millis(500);

/// The time between the stop signal and the kill that hooks cannot take, as in Kubernetes.
const GRACE_AFTER_HOOKS_MIN: Millis = Millis::secs(2);

/// Success, and the end by a signal that can be a stop signal: HUP, INT, QUIT, KILL, USR1, USR2 and
/// TERM. The image may name any of them.
const CLEAN_EXIT_CODES: [i64; 8] = [0, 129, 130, 131, 137, 138, 140, 143];

/// A container being stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GracefulStop {
    after: AfterStop,
    step: Step,
    /// Start of the stop, and once the commands have ended, of the grace period.
    began: Mono,
    /// [`Connections::accepted`] of the last count.
    accepted: Option<u64>,
    /// The hooks may have run before an interruption.
    is_resumed: bool,
    /// No request runs, and the proxies hold new ones, so there is nothing to drain.
    is_quiesced: bool,
}

/// The action that follows the stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterStop {
    /// The same container starts again after this long.
    Restart(Duration),
    /// The same container starts again after a hold, which is no restart.
    Hold,
    /// The container is replaced by a new one of the same generation.
    Recreate,
    /// The instance failed permanently. The container is kept for inspection.
    End,
    /// The container is removed permanently.
    Retire,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    /// The ingress on every node stops sending new requests, while those in flight finish.
    Drain {
        until: Mono,
        limit: Mono,
    },
    /// The remaining connections are being counted.
    Count {
        op: OpId,
        limit: Mono,
    },
    /// No connections are left, or the drain timed out.
    Drained,
    /// The commands in the container use their grace period, while the lease lasts.
    EndCommands {
        op: OpId,
    },
    CommandsEnded,
    /// A `pre_stop` hook runs.
    Hook {
        op: OpId,
        index: usize,
    },
    /// The signal was sent.
    Stop {
        op: OpId,
    },
    /// The process exited, but its `die` event may not have arrived yet.
    AwaitExitEvent {
        until: Mono,
    },
    Stopped,
    /// The container is being removed.
    Remove {
        op: OpId,
    },
    /// The engine returned an error. The next attempt skips the hooks.
    Retry {
        until: Mono,
    },
    /// The next attempt is due.
    Again,
}

impl GracefulStop {
    pub(in crate::task) fn new(after: AfterStop, now: Mono) -> GracefulStop {
        GracefulStop {
            after,
            step: Step::Begin,
            began: now,
            accepted: None,
            is_resumed: false,
            is_quiesced: false,
        }
    }

    /// Resumes a stop that a restart of the engine or the daemon interrupted. Skips the drain and
    /// the hooks.
    pub(in crate::task) fn resumed(after: AfterStop, now: Mono) -> GracefulStop {
        GracefulStop { step: Step::Drained, is_resumed: true, ..GracefulStop::new(after, now) }
    }

    pub(in crate::task) fn skip_drain(&mut self) {
        self.is_quiesced = true;
    }

    /// Changes what follows the stop, keeping its progress.
    pub(in crate::task) fn followed_by(self, after: AfterStop) -> GracefulStop {
        GracefulStop { after, ..self }
    }

    /// Returns true if the instance is being retired.
    pub(crate) fn is_final(self) -> bool {
        self.after == AfterStop::Retire
    }

    pub(in crate::task) fn advance(
        self,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        lease: LeasePolicy,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let now = cx.now.mono;
        let Some(id) = container.id() else {
            // The `destroy` event can overtake the result of a removal. The driver then still has to
            // delete the container's files, and would hit those of a successor with the same name.
            if matches!(self.step, Step::Remove { .. }) {
                return None;
            }
            return Some(self.next_phase(container, attempts, now));
        };
        let is_running = container.is_running();
        let traffic = Traffic::to(assignment, container);
        let step = match self.step {
            Step::Begin if cx.namespaces.has_leaving_guests(id) => return None,
            Step::Begin
            | Step::Drain { .. }
            | Step::Count { .. }
            | Step::Drained
            | Step::CommandsEnded
            | Step::Again
                if !is_running =>
            {
                Step::Stopped
            }
            Step::Begin if self.is_quiesced => end_commands(assignment, id, lease, cx),
            Step::Begin if self.is_final() && !assignment.is_job() => match traffic.drain_times(cx)
            {
                Some((least, most)) => {
                    Step::Drain { until: now.plus(least.min(most)), limit: now.plus(most) }
                }
                None => end_commands(assignment, id, lease, cx),
            },
            Step::Drain { until, .. } if now < until => return None,
            Step::Drain { limit, .. } if now < limit => {
                Step::Count { op: traffic.count_connections(id, cx), limit }
            }
            Step::Drain { .. } => Step::Drained,
            Step::Begin | Step::Drained => end_commands(assignment, id, lease, cx),
            Step::EndCommands { op } if lease.has_expired(cx.lease, now) => {
                cx.ops.forget(op);
                return Some(Phase::Stopping(self.after_commands(now)));
            }
            Step::CommandsEnded => self.run_hook(0, assignment, id, cx),
            Step::Again => self.send_signal(assignment, id, cx),
            Step::AwaitExitEvent { until } if is_running && now < until => return None,
            Step::AwaitExitEvent { .. } => {
                container.set_running(false);
                Step::Stopped
            }
            Step::Stopped if matches!(self.after, AfterStop::Recreate | AfterStop::Retire) => {
                let remove = |op| Effect::Remove { op, container: id.to_owned() };
                Step::Remove { op: cx.ops.issue_for(assignment.id(), remove) }
            }
            Step::Stopped => return Some(self.next_phase(container, attempts, now)),
            Step::Retry { until } if now >= until => Step::Again,
            Step::Count { .. }
            | Step::EndCommands { .. }
            | Step::Hook { .. }
            | Step::Stop { .. }
            | Step::Remove { .. }
            | Step::Retry { .. } => return None,
        };
        Some(Phase::Stopping(GracefulStop { step, ..self }))
    }

    /// Handles a connection count. Without counts, the drain ends after its minimum time.
    pub(in crate::task) fn counted(
        &mut self,
        op: OpId,
        connections: Option<Connections>,
        assignment: &Assignment,
        cx: &Context<'_>,
    ) {
        let Step::Count { op: awaited, limit } = self.step else { return };
        if awaited != op {
            return;
        }
        let now = cx.now.mono;
        let age = now.since(self.began);
        let accepted = connections.map(|connections| connections.accepted);
        // Short requests are rarely open during a count, but the stop would still hit one.
        let may_get_more = match accepted {
            Some(_) => accepted != self.accepted && age < ARRIVALS_MAX,
            None => age < cx.settings.drain,
        };
        let has_open = connections.is_some_and(|connections| connections.open > 0);
        if has_open || (may_get_more && assignment.has_serving_sibling(cx.state)) {
            self.step = Step::Drain { until: now.plus(COUNT_INTERVAL).min(limit), limit };
            self.accepted = accepted;
        } else {
            self.step = Step::Drained;
        }
    }

    /// Handles the result of a `pre_stop` hook. A failed hook does not prevent the stop.
    pub(in crate::task) fn executed(
        &mut self,
        op: OpId,
        result: &Result<ExecOutcome, EngineFault>,
        assignment: &Assignment,
        container: &TrackedContainer,
        attempts: &mut Attempts,
        cx: &mut Context<'_>,
    ) {
        let Step::Hook { op: awaited, index } = self.step else { return };
        if awaited != op {
            return;
        }
        let used_up = self.used_up_grace(assignment, cx.now.mono);
        if let Some(fault) = faults::pre_stop_failure(result, used_up) {
            attempts.record_unclean_stop(fault);
        }
        self.step = match container.running() {
            Some(running) => self.run_hook(index + 1, assignment, &running.id, cx),
            None => Step::Stopped,
        };
    }

    /// Records the exit of the process, and an unclean stop if it has failed or had to be killed.
    pub(in crate::task) fn exited(
        self,
        code: i64,
        assignment: &Assignment,
        attempts: &mut Attempts,
        cx: &Context<'_>,
    ) {
        attempts.record_exit_code(code);
        // The event can follow the result of the stop.
        let was_signalled = matches!(self.step, Step::Stop { .. } | Step::Remove { .. });
        if !was_signalled {
            return;
        }
        if code == Exit::KILLED
            && let Some(grace) = self.used_up_grace(assignment, cx.now.mono)
        {
            attempts.record_unclean_stop(faults::killed_after(grace));
        } else if !assignment.is_job() && !CLEAN_EXIT_CODES.contains(&code) {
            // The run of a job has the exit code.
            attempts.record_unclean_stop(faults::failed_in_stop(code));
        }
    }

    /// Handles the end of the commands, or the result of a stop or a removal.
    pub(in crate::task) fn finished(
        &mut self,
        op: OpId,
        result: &Result<(), EngineFault>,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        now: Mono,
    ) {
        if self.step == (Step::EndCommands { op }) {
            *self = self.after_commands(now);
            return;
        }
        let is_removal = self.step == Step::Remove { op };
        if !is_removal && self.step != (Step::Stop { op }) {
            return;
        }
        if result.is_err() {
            // A failed removal may mean that the process is still running.
            if is_removal {
                container.set_running(true);
            }
            self.step = Step::Retry { until: attempts.retry_at(now) };
            return;
        }
        attempts.stopped();
        self.step = if is_removal {
            container.forget();
            Step::Stopped
        } else if matches!(self.after, AfterStop::Restart(_) | AfterStop::Hold) {
            Step::AwaitExitEvent { until: now.plus(EXIT_EVENT_TIMEOUT) }
        } else {
            container.set_running(false);
            Step::Stopped
        };
    }

    pub(in crate::task) fn deadline(self) -> Option<Mono> {
        match self.step {
            Step::Retry { until } | Step::AwaitExitEvent { until } | Step::Drain { until, .. } => {
                Some(until)
            }
            Step::Begin
            | Step::Count { .. }
            | Step::Drained
            | Step::EndCommands { .. }
            | Step::CommandsEnded
            | Step::Hook { .. }
            | Step::Stop { .. }
            | Step::Stopped
            | Step::Remove { .. }
            | Step::Again => None,
        }
    }

    /// Starts the grace period, which neither the drain nor a command shortens.
    fn after_commands(self, now: Mono) -> GracefulStop {
        GracefulStop { step: Step::CommandsEnded, began: now, ..self }
    }

    /// Runs the hook at `index`. Stops the container if no hook or no grace time is left.
    fn run_hook(
        self,
        index: usize,
        assignment: &Assignment,
        container: &str,
        cx: &mut Context<'_>,
    ) -> Step {
        let timeout = self.grace_left(assignment, cx.now.mono);
        match assignment.service().container.pre_stop.get(index) {
            Some(hook) if timeout.0 > 0 && !self.is_resumed => {
                let op = cx.ops.issue_for(assignment.id(), |op| Effect::Exec {
                    op,
                    instance: assignment.id().clone(),
                    container: container.to_owned(),
                    hook: hook.clone(),
                    timeout,
                });
                Step::Hook { op, index }
            }
            Some(_) | None => self.send_signal(assignment, container, cx),
        }
    }

    fn send_signal(self, assignment: &Assignment, container: &str, cx: &mut Context<'_>) -> Step {
        let spec = &assignment.service().container;
        let mut grace = self.grace_left(assignment, cx.now.mono);
        if matches!(self.step, Step::Hook { .. }) {
            grace = Millis(grace.0.max(GRACE_AFTER_HOOKS_MIN.0.min(spec.stop_grace_period.0)));
        }
        let recipients = if cx.clients.has_hung_up(assignment) {
            Recipients::Terminal
        } else if assignment.is_job() {
            Recipients::BehindShell
        } else {
            Recipients::FirstProcess
        };
        let stop = |op| Effect::Stop { op, container: container.to_owned(), grace, recipients };
        Step::Stop { op: cx.ops.issue_for(assignment.id(), stop) }
    }

    /// Hooks and the wait for the process share one grace period.
    fn grace_left(self, assignment: &Assignment, now: Mono) -> Millis {
        let grace = assignment.service().container.stop_grace_period.std();
        let left = grace.saturating_sub(now.since(self.began));
        Millis(u64::try_from(left.as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns the grace period if nothing is left of it.
    fn used_up_grace(self, assignment: &Assignment, now: Mono) -> Option<Millis> {
        if self.grace_left(assignment, now).0 > 0 {
            return None;
        }
        Some(assignment.service().container.stop_grace_period)
    }

    /// Returns the phase that follows a completed stop.
    fn next_phase(self, container: &TrackedContainer, attempts: &mut Attempts, now: Mono) -> Phase {
        match self.after {
            AfterStop::Retire => Phase::Gone,
            AfterStop::End => Phase::Failed,
            AfterStop::Hold if container.exists() => Phase::Created,
            AfterStop::Hold | AfterStop::Recreate => Phase::IDLE,
            AfterStop::Restart(wait) => {
                let until = self.began.plus(wait);
                if wait.is_zero() || until <= now {
                    return attempts.start_again(container);
                }
                Phase::Backoff { until }
            }
        }
    }
}

/// Gives the commands in a container a grace period of their own, unless the lease has expired: the
/// watchdog would kill the first process before its signal.
fn end_commands(
    assignment: &Assignment,
    container: &str,
    lease: LeasePolicy,
    cx: &mut Context<'_>,
) -> Step {
    let grace = if lease.has_expired(cx.lease, cx.now.mono) {
        Millis(0)
    } else {
        assignment.service().container.stop_grace_period
    };
    let end = |op| Effect::EndCommands { op, container: container.to_owned(), grace };
    Step::EndCommands { op: cx.ops.issue_for(assignment.id(), end) }
}
