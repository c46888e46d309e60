//! Passes the results of operations, the engine's events and observations to the parts of a task.
//!
//! A result is ignored unless the current phase still waits for it.

use super::Task;
use super::adopt::Adoption;
use super::attempts::{Ending, UNKNOWN_EXIT_CODE};
use super::phase::{AfterStop, Phase, Provisioning, Running, Startup};
use crate::context::Context;
use crate::engine_outage::Search;
use crate::{
    Connections, ContainerFacts, EngineEvent, EngineFault, ExecOutcome, PortTrial, PullFault,
    QuiesceAnswers, Writer,
};
use jaco_kit_core::{Now, OpId};
use jaco_model::WallMs;
use jaco_model::exit::Exit;
use std::collections::BTreeSet;

impl Task {
    pub(crate) fn pulled(&mut self, op: OpId, result: Result<(), PullFault>, now: Now) {
        if self.phase.pull() == Some(op) {
            self.phase = Provisioning::pulled(result, &self.assignment, &mut self.attempts, now);
        }
    }

    pub(crate) fn created(
        &mut self,
        op: OpId,
        result: Result<(String, Vec<String>), EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let Task { assignment, phase, container, attempts, .. } = self;
        if let Phase::Provisioning(step) = phase
            && let Some(next) = step.created(op, result, assignment, container, attempts, cx)
        {
            *phase = next;
        }
    }

    pub(crate) fn writers_listed(
        &mut self,
        result: Result<Vec<Writer>, EngineFault>,
        cx: &Context<'_>,
    ) {
        let Task { assignment, phase, container, attempts, gate, .. } = self;
        if matches!(phase, Phase::Created) && assignment.is_wanted() {
            gate.writers_listed(result, assignment, container, attempts, cx);
        }
    }

    /// Handles the result of a start, stop or removal.
    pub(crate) fn finished(
        &mut self,
        op: OpId,
        result: Result<(), EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let Task { assignment, phase, container, attempts, health, .. } = self;
        match phase {
            Phase::Starting(startup) if startup.is_start(op) => {
                *phase = match result {
                    Ok(()) => startup.started(assignment, container, attempts, health, cx),
                    Err(fault) => Startup::failed(&fault, assignment, container, attempts, cx),
                };
            }
            Phase::Stopping(stop) => stop.finished(op, &result, container, attempts, cx.now.mono),
            _ => {}
        }
    }

    /// Handles the result of a hook.
    pub(crate) fn executed(
        &mut self,
        op: OpId,
        result: Result<ExecOutcome, EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let Task { assignment, phase, container, attempts, .. } = self;
        match phase {
            Phase::Starting(startup) => {
                if let Some(next) =
                    startup.executed(op, result, assignment, container, attempts, cx)
                {
                    *phase = next;
                }
            }
            Phase::Stopping(stop) => {
                stop.executed(op, &result, assignment, container, attempts, cx);
            }
            _ => {}
        }
    }

    pub(crate) fn inspected(
        &mut self,
        op: OpId,
        result: Result<Option<ContainerFacts>, EngineFault>,
        cx: &Context<'_>,
    ) {
        let Task { assignment, phase, container, attempts, health, .. } = self;
        match phase {
            Phase::Starting(startup) if startup.is_inspection(op) => match result {
                Ok(Some(facts)) if facts.never_started && assignment.is_job() => {
                    *phase = Phase::Created;
                }
                Ok(Some(facts)) => {
                    container.update(&facts, assignment);
                    health.checks_mut().update(&facts);
                    *phase = Running::verify(cx.now.mono);
                    if !facts.running {
                        self.exited(facts.exit_code.unwrap_or(UNKNOWN_EXIT_CODE), cx);
                    }
                }
                Ok(None) => self.container_removed(cx),
                Err(_) => startup.repeat_inspection(),
            },
            Phase::Running(running) => {
                running.inspected(op, result.ok().flatten().as_ref(), attempts, health);
            }
            _ => {}
        }
    }

    pub(crate) fn probed(&mut self, op: OpId, result: Result<(), String>, now: Now) {
        self.health.probed(op, result, now);
    }

    pub(crate) fn ports_listed(
        &mut self,
        op: OpId,
        result: Result<BTreeSet<u16>, EngineFault>,
        cx: &Context<'_>,
    ) {
        self.health.ports_listed(op, result.ok(), &self.assignment, cx);
    }

    pub(crate) fn ports_tried(&mut self, op: OpId, trial: PortTrial, now: Now) {
        self.health.ports_tried(op, trial, &self.assignment, now.mono);
    }

    pub(crate) fn counted(
        &mut self,
        op: OpId,
        result: Result<Connections, EngineFault>,
        cx: &Context<'_>,
    ) {
        if let Phase::Stopping(stop) = &mut self.phase {
            stop.counted(op, result.ok(), &self.assignment, cx);
        }
    }

    pub(crate) fn quiesced(&mut self, op: OpId, answers: QuiesceAnswers, now: Now) {
        self.quiescence.answered(op, answers, now.mono);
    }

    /// Handles a search for processes while the engine is down.
    pub(crate) fn searched(&mut self, search: &Search, cx: &mut Context<'_>) {
        let Task { assignment, phase, container, attempts, health, .. } = self;
        if let Phase::Unseen(unseen) = phase
            && let Some(next) = unseen.searched(search, assignment, container, attempts, health, cx)
        {
            *phase = next;
        }
    }

    /// Reconciles the task with its container in an observation of the engine.
    pub(crate) fn observed(&mut self, facts: Option<&ContainerFacts>, cx: &mut Context<'_>) {
        let is_unstarted_job = self.is_unstarted_job();
        let Task { assignment, phase, container, attempts, health, .. } = self;
        match (&*phase, facts) {
            (Phase::Unseen(unseen), facts) => {
                let adoption = Adoption::of_unseen(unseen, assignment);
                *phase = adoption.adopt(facts, container, attempts, health, cx);
            }
            (Phase::Backoff { .. } | Phase::Completed | Phase::Failed, Some(facts))
                if facts.running =>
            {
                let adoption = Adoption::of_unexpected(assignment);
                *phase = adoption.adopt_running(facts, container, attempts, health, cx);
            }
            (Phase::Running(_), Some(facts)) => {
                container.update(facts, assignment);
                health.checks_mut().update(facts);
                health.checks_mut().set_paused(facts.paused, cx.now.mono);
                if !facts.running {
                    self.exited(facts.exit_code.unwrap_or_default(), cx);
                } else if !assignment.is_job() && container.confirm_disconnected(assignment) {
                    *phase = Phase::stop(AfterStop::Recreate, cx.now);
                }
            }
            // A create whose response was lost may have left a container behind.
            (_, Some(facts)) if phase.is_before_create() => {
                if let Some(pull) = phase.pull() {
                    cx.ops.forget(pull);
                }
                let adoption = Adoption::of_unexpected(assignment);
                *phase = adoption.adopt(Some(facts), container, attempts, health, cx);
            }
            // A create from before a restart of the core may have replaced the container.
            (Phase::Created, Some(facts)) if container.id() != Some(facts.id.as_str()) => {
                container.forget();
                let adoption = Adoption::of_unexpected(assignment);
                *phase = adoption.adopt(Some(facts), container, attempts, health, cx);
            }
            (_, Some(facts)) if is_unstarted_job && !facts.never_started => {
                *phase = Startup::inspect(assignment, container, cx);
            }
            (_, Some(_)) => {}
            (_, None) => self.container_removed(cx),
        }
    }

    pub(crate) fn handle_event(&mut self, event: &EngineEvent, cx: &mut Context<'_>) {
        match event {
            EngineEvent::Started => self.process_started(cx),
            EngineEvent::Died { exit_code } => self.process_died(*exit_code, cx),
            EngineEvent::OutOfMemory => self.process_killed_for_memory(cx),
            EngineEvent::Signalled => {
                self.attempts.mark_signalled();
                self.container.memory_kills_mut().dismiss();
            }
            EngineEvent::Paused(is_paused) => {
                self.health.checks_mut().set_paused(*is_paused, cx.now.mono);
            }
            EngineEvent::Health(health) => self.health.docker_reported(*health, cx.now),
            EngineEvent::Destroyed => self.container_removed(cx),
        }
    }

    /// Takes note of a start that this core did not request, such as by `docker start`.
    fn process_started(&mut self, cx: &mut Context<'_>) {
        self.container.memory_kills_mut().dismiss();
        // The event of a short job can arrive after its end.
        let is_revived = self.phase.is_after_exit() && !self.assignment.is_job();
        if is_revived {
            self.attempts.forget_interruption();
            self.health.restart(self.assignment.service(), cx.now.mono, None);
        }
        if is_revived || self.is_unstarted_job() {
            self.phase = Startup::inspect(&self.assignment, &self.container, cx);
        }
    }

    fn process_killed_for_memory(&mut self, cx: &Context<'_>) {
        let Task { assignment, phase, container, attempts, .. } = self;
        container.memory_kills_mut().record_event(cx.now);
        container.memory_kills_mut().report(cx.now);
        // With cgroup v2, this event can follow that of the exit.
        if phase.is_after_exit() {
            attempts.amend_kill(attempts.explain_exit(Exit::KILLED, assignment, container, cx.now));
        }
    }

    fn process_died(&mut self, code: i64, cx: &Context<'_>) {
        if self.assignment.is_job() {
            // A short job ends before its first inspection.
            self.container.assume_start(WallMs(cx.now.wall.0));
        }
        match &mut self.phase {
            Phase::Starting(Startup::Requested { has_exited, .. }) => *has_exited = true,
            Phase::Starting(_) | Phase::Running(_) => self.exited(code, cx),
            Phase::Stopping(stop) => {
                stop.exited(code, &self.assignment, &mut self.attempts, cx);
                self.container.set_running(false);
            }
            Phase::Unseen(_)
            | Phase::Provisioning(_)
            | Phase::Created
            | Phase::Backoff { .. }
            | Phase::Completed
            | Phase::Failed
            | Phase::Gone => {}
        }
    }

    fn container_removed(&mut self, cx: &Context<'_>) {
        if matches!(self.phase, Phase::Unseen(_)) {
            return;
        }
        self.container.forget();
        if matches!(self.phase, Phase::Created | Phase::Starting(_) | Phase::Running(_)) {
            // Back off, to avoid a tight loop with a tool that keeps removing the container.
            let code = self.attempts.assume_exit(&self.assignment);
            self.exited(code, cx);
        }
    }

    /// Handles an exit that this core did not request.
    fn exited(&mut self, code: i64, cx: &Context<'_>) {
        let exit = self.attempts.explain_exit(code, &self.assignment, &self.container, cx.now);
        let mut ending = Ending::new(exit, &self.health);
        // A long attempt of a job counts like a short one.
        if let Phase::Running(Running::Ready { since }) = self.phase
            && !self.assignment.is_job()
        {
            ending.ready_for = cx.now.mono.since(since);
        }
        self.container.set_running(false);
        self.phase = self.attempts.exited(ending, &self.assignment, cx);
    }

    /// Returns true for a job that waits for its first start. The engine may still carry out the
    /// request of an earlier daemon, and that start must count.
    fn is_unstarted_job(&self) -> bool {
        self.assignment.is_job()
            && matches!(self.phase, Phase::Created)
            && self.container.started_at().is_none()
    }
}
