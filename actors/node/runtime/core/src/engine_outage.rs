//! Tracks containers while their engine does not respond.
//!
//! A container can outlive its engine, so the kernel is asked for its processes, and network probes
//! go on. The outage is *long* after [`crate::Settings::engine_loss_after`].
//!
//! | instance | reported | in a long outage |
//! |---|---|---|
//! | serves, or is a one-shot that runs | as before | as before |
//! | runs, but is not ready or fails a probe | as before, or degraded | lost, so that the scheduler replaces it |
//! | has no process | pending | lost; pending if it may have completed or has only one attempt |
//! | is retired | as before | signalled directly; stopped once it has no process |
//!
//! Tested by `tests/testdata/28_engine_outage.txt`.

use crate::lifecycle::Context;
use crate::operations::{Operations, Subject};
use crate::task::health::checks::{Checks, HealthStatus};
use crate::task::{Phase, Status, Task};
use crate::{Effect, EngineFault, Processes};
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::InstanceState;
use jaco_model::spec::RestartCondition;
use jaco_model::{ErrorCode, Fault, InstanceId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval between two searches for processes, and the delay of the first.
const SEARCH_EVERY: Duration = Duration::from_secs(2);

/// Schedules the searches for processes, and keeps what is known of the engine from before.
#[derive(Debug, Default)]
pub(crate) struct OutageMonitor {
    /// The search in flight, and the containers that it looks for.
    search: Option<(OpId, BTreeSet<String>)>,
    search_at: Option<Mono>,
    /// This core has observed the engine, so every request in flight is its own.
    pub(crate) has_observed: bool,
    /// The last connected engine had live-restore.
    pub(crate) had_live_restore: bool,
}

/// The state of one instance during an outage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outage {
    /// The status to report instead of the last one.
    pub(crate) status: Option<Status>,
    /// A start was sent and not answered.
    has_open_start: bool,
    is_probed: bool,
    /// Time at which the stop without the engine began.
    stop_began: Option<Mono>,
    is_terminated: bool,
}

/// The result of one search, with the circumstances of the outage.
#[derive(Debug)]
pub(crate) struct Search {
    containers: BTreeSet<String>,
    found: Processes,
    is_long: bool,
    has_observed: bool,
    /// The engine has exited and was set to end its containers.
    ended_containers: bool,
}

impl Outage {
    pub(crate) fn new(has_open_start: bool) -> Outage {
        Outage { has_open_start, ..Outage::default() }
    }
}

impl OutageMonitor {
    /// Starts a search if one is due. `down_since` is `None` while the engine responds.
    pub(crate) fn search(
        &mut self,
        now: Mono,
        down_since: Option<Mono>,
        tasks: &BTreeMap<InstanceId, Task>,
        ops: &mut Operations,
    ) {
        let Some(since) = down_since.filter(|_| !tasks.is_empty()) else { return self.forget() };
        if self.search.is_some() || now < *self.search_at.get_or_insert(since.plus(SEARCH_EVERY)) {
            return;
        }
        let ids: BTreeSet<_> = tasks.values().filter_map(|task| task.view().container_id).collect();
        let op = ops
            .issue(Subject::Processes, |op| Effect::FindProcesses { op, containers: ids.clone() });
        self.search = Some((op, ids));
        self.search_at = Some(now.plus(SEARCH_EVERY));
    }

    /// Completes a search. Returns `None` if it failed or is stale.
    pub(crate) fn found(
        &mut self,
        op: OpId,
        found: Option<Processes>,
        is_long: bool,
    ) -> Option<Search> {
        let (_, containers) = self.search.take_if(|(of, _)| *of == op)?;
        let found = found?;
        let ended_containers = found.is_engine_gone && !self.had_live_restore;
        Some(Search {
            containers,
            found,
            is_long,
            has_observed: self.has_observed,
            ended_containers,
        })
    }

    pub(crate) fn forget(&mut self) {
        (self.search, self.search_at) = (None, None);
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.search_at.filter(|_| self.search.is_none())
    }
}

impl Task {
    /// Updates the instance from a search for processes.
    pub(crate) fn searched(&mut self, search: &Search, cx: &mut Context<'_>) {
        let Phase::Unseen { last, .. } = &self.phase else { return };
        let last = Status::clone(last);
        // The task may be newer than the search.
        if last.container_id.as_ref().is_some_and(|id| !search.containers.contains(id)) {
            return;
        }
        let process = last.container_id.clone().filter(|id| search.found.running.contains(id));
        // A restart of the daemon does not begin the outage anew.
        let is_long = search.is_long || last.state == InstanceState::Lost;
        match process {
            Some(container) if !self.is_wanted() && is_long => self.terminate(container, cx),
            None if !self.is_wanted() && is_long && !self.may_start_unseen(&last, search) => {
                self.forget_container();
                self.phase = Phase::Gone;
            }
            _ if !self.is_wanted() || self.stays_ended(last.state) => {}
            Some(_) => {
                let state = match last.state {
                    _ if is_long => InstanceState::Lost,
                    InstanceState::Running => InstanceState::Degraded,
                    other => other,
                };
                let fails = !self.is_job && self.is_failing(&last, cx);
                self.outage.status = fails.then(|| without_engine(state, last));
            }
            None => {
                let is_lost = is_long && self.may_run_elsewhere(&last, search);
                let state = if is_lost { InstanceState::Lost } else { InstanceState::Pending };
                self.outage.status = Some(without_engine(state, last));
            }
        }
    }

    fn stays_ended(&self, state: InstanceState) -> bool {
        state == InstanceState::Completed
            || (state == InstanceState::Failed && !self.was_exhausted_from_outside())
    }

    /// Runs the probes that need no engine, and returns true if the instance does not serve.
    fn is_failing(&mut self, last: &Status, cx: &mut Context<'_>) -> bool {
        if !last.state.is_ready() {
            // Without the engine, nothing makes it ready. A one-shot may finish, though.
            return self.service.restart.condition == RestartCondition::Any || self.is_server();
        }
        if !std::mem::replace(&mut self.outage.is_probed, true) {
            self.checks = Checks::without_engine(&self.service, cx.now.mono);
        }
        if let (Some(address), Some(container)) =
            (cx.namespaces.probe_address(self), &self.container)
        {
            let at = (&self.instance.id, container.id.as_str(), address.as_str());
            self.checks.drive(cx.now.mono, true, cx.ops, at);
        }
        self.checks.verdict() == HealthStatus::Unhealthy
    }

    /// Returns true if a successor of an instance without a process repeats no work that must run
    /// only once.
    fn may_run_elsewhere(&self, last: &Status, search: &Search) -> bool {
        let was_cut_off = self.is_signalled || search.ended_containers;
        let is_between_runs = self.is_restart_due(last.state);
        last.container_id.is_none()
            || last.state == InstanceState::Lost
            || self.is_server()
            || match self.service.restart.condition {
                _ if self.has_one_attempt() => false,
                RestartCondition::Any => true,
                RestartCondition::OnFailure | RestartCondition::UnlessCompleted => {
                    was_cut_off || is_between_runs
                }
                RestartCondition::None => false,
            }
    }

    /// Returns true if a singleton without a known process could still run beside its successor.
    fn may_start_unseen(&self, last: &Status, search: &Search) -> bool {
        // The previous daemon may have sent a start. Only under a lease did it report the container
        // before that.
        let may_be_queued = self.outage.has_open_start || !search.has_observed;
        let may_be_unreported = !search.has_observed && last.container_id.is_none() && !last.leased;
        (self.service.singleton || last.leased)
            && (may_be_unreported || (may_be_queued && !search.found.is_engine_gone))
    }

    /// Sends the stop signal once traffic has moved away, and kills after the grace period.
    fn terminate(&mut self, container: String, cx: &mut Context<'_>) {
        let signal_at = self.outage.stop_began.get_or_insert(cx.now.mono).plus(cx.settings.drain);
        let kill_at = signal_at.plus(self.service.container.stop_grace_period.std());
        let by_force = self.outage.is_terminated;
        if cx.now.mono >= if by_force { kill_at } else { signal_at } {
            self.outage.is_terminated = true;
            let subject = Subject::Task(self.id().clone());
            cx.ops.issue(subject, |op| Effect::Terminate { op, container, by_force });
        }
    }
}

fn without_engine(state: InstanceState, last: Status) -> Status {
    let fault = Fault::new(ErrorCode::DockerError, "the Docker Engine of its node does not answer")
        .with("op", EngineFault::CONNECT)
        .with("hint", "run `systemctl status docker` on that node");
    Status { state, fault: Some(fault), ..last }
}
