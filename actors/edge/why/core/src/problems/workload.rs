//! The problems of a deployment: its rollout, services, jobs and schedules.

use super::{Search, conclude, firing, sentence};
use crate::checks::Context;
use crate::rollout::{self, Failure};
use crate::subject::Slot;
use crate::{crashes, data_move, job, replica};
use jaco_model::entity::{
    Deployment, Instance, InstanceState, Replica, Run, RunState, ScheduleKey,
};
use jaco_model::exit::is_for_memory;
use jaco_model::spec::{Schedule, ServiceSpec};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis};
use jaco_reports::{schedule_failure, shown_run};
use jaco_state::{Assessment, RecentCrashes, State, Verdict, assess, shown_state, wanted_count};
use jaco_views::WhyView;

/// A scheduled run that has waited this long for its start is overdue.
const PENDING_MAX: Millis = Millis::secs(15 * 60);

/// The kind of trouble behind the outage of a service. Unlike the sentence of the problem, it stays
/// the same while a replica goes through the steps of one failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its node or that node's engine is out of reach.
    Node,
    Memory,
    /// The program exits, or fails its checks.
    Program,
    Other(ErrorCode),
}

/// Returns the cause of a service's outage, or `None` for another problem or an unknown cause.
pub fn cause_of(state: &State, problem: &Problem) -> Option<Cause> {
    let replicas = replicas_in_outage(state, problem);
    let held_up = replicas.iter().find(|assessed| assessed.verdict.obstacle().is_some())?;
    let fault = held_up.verdict.obstacle()?;
    Some(match fault.code {
        _ if held_up.state == InstanceState::Lost => Cause::Node,
        _ if is_for_memory(&fault.details) => Cause::Memory,
        ErrorCode::ContainerExited
        | ErrorCode::RestartExhausted
        | ErrorCode::Unhealthy
        | ErrorCode::StartTimeout => Cause::Program,
        code => Cause::Other(code),
    })
}

/// Returns true if a service counts as down although a replica serves, as it does between crashes.
pub fn serves_meanwhile(state: &State, problem: &Problem) -> bool {
    replicas_in_outage(state, problem).iter().any(|assessed| assessed.verdict.is_available())
}

/// Returns the replicas of a service that is down, and none for another problem.
fn replicas_in_outage<'a>(state: &'a State, problem: &Problem) -> Vec<Assessment<'a>> {
    let (ProblemKind::ServiceDown, Some((deployment, service))) =
        (problem.kind, problem.subject.split_once('/'))
    else {
        return Vec::new();
    };
    let slots = state.replicas_of(&(deployment.into(), service.into()));
    slots.map(|replica| assess(state, replica)).collect()
}

impl Search<'_> {
    pub(super) fn deployment(&mut self, deployment: &Deployment) {
        let state = self.cx.state;
        let name = &deployment.name;
        let Some(record) = state.current(name) else { return };
        if let Some(Failure { outcome, cause, hint }) = rollout::failure(state, deployment) {
            let summary = outcome + &cause;
            let hint = Some(hint);
            let view = WhyView { summary, hint, ..WhyView::default() };
            self.add(ProblemKind::RolloutFailed, (name.as_str(), Some(name)), name.as_str(), view);
        }
        let services = record.spec.services.values();
        for service in services.filter(|service| !deployment.stopped.contains(&service.name)) {
            if state.wanted_replicas(deployment, service) != Some(0) {
                self.service(deployment, service);
                self.memory_kills(name, &service.name);
            }
        }
        self.closed_routes(deployment);
        for record in state.schedules_of(name).filter(|record| !record.paused && !record.stopped) {
            if let Some(schedule) = state.schedule_spec(&record.key) {
                self.schedule(&record.key, schedule);
            }
        }
    }

    /// Adds the services whose auth service is gone or no longer shared. One that is merely down has
    /// a problem of its own.
    fn closed_routes(&mut self, deployment: &Deployment) {
        let state = self.cx.state;
        let name = &deployment.name;
        let Some(spec) = state.current(name).map(|record| &record.spec) else { return };
        for route in &spec.routes {
            let auth =
                route.options.forward_auth.as_ref().filter(|auth| !state.hides_auth_service(auth));
            let fault = auth.and_then(|auth| state.check_auth_service(spec, auth).err());
            let target = route
                .target
                .as_ref()
                .filter(|target| !deployment.stopped.contains(&target.service));
            if let Some((fault, target)) = fault.zip(target) {
                let summary = format!("{}{} gets 503: {}", route.domain, route.path, fault.message);
                let hint = fault.detail("hint").map(str::to_owned);
                let view = WhyView { summary, hint, ..WhyView::default() };
                let subject = format!("{name}/{}", target.service);
                // An outage of the replicas was found first, and stays the problem.
                if !self.found.contains_key(&(ProblemKind::ServiceDown, subject.clone())) {
                    self.add(ProblemKind::ServiceDown, (&subject, Some(name)), name.as_str(), view);
                    self.behind_closed_routes.insert(subject);
                }
            }
        }
    }

    /// Notes that an overdue job waits for another service, if `fault` says so.
    fn note_wait(&mut self, subject: &str, deployment: &DeploymentName, fault: Option<&Fault>) {
        if let Some(other) = fault.and_then(|fault| fault.dependency()) {
            self.waits.push((subject.to_owned(), format!("{deployment}/{other}")));
        }
    }

    /// Drops the overdue jobs that only wait for a service with a problem of its own.
    pub(super) fn drop_consequences(&mut self) {
        self.waits.retain(|(_, other)| self.found.keys().any(|(_, subject)| subject == other));
        for (job, _) in self.waits.drain(..) {
            self.found.remove(&(ProblemKind::JobOverdue, job));
        }
    }

    fn service(&mut self, deployment: &Deployment, service: &ServiceSpec) {
        let cx = self.cx;
        let name = &deployment.name;
        let slots = cx.state.replicas_of(&(name.clone(), service.name.clone()));
        let replicas: Vec<Assessment<'_>> =
            slots.map(|replica| assess(cx.state, replica)).collect();
        let subject = format!("{name}/{}", service.name);
        let crashes_of = |assessed: &Assessment<'_>| unsteady(cx, assessed.replica, &subject);
        let serving = replicas
            .iter()
            .filter(|assessed| assessed.verdict.is_available() && crashes_of(assessed).is_none());
        let serving = serving.count();
        let held_up = replicas.iter().find(|assessed| assessed.verdict.obstacle().is_some());
        let held_up =
            held_up.or_else(|| replicas.iter().find(|assessed| crashes_of(assessed).is_some()));
        let held_up = held_up
            .or_else(|| replicas.iter().find(|assessed| waits_for_overdue_move(cx, assessed)));
        let (kind, culprit) = if cx.state.job(name, &service.name).is_some() {
            let has_failed = |assessed: &&Assessment<'_>| match &assessed.verdict {
                Verdict::Failed(cause) => cause.code != ErrorCode::RunCanceled,
                _ => false,
            };
            let is_stuck =
                |assessed: &&Assessment<'_>| matches!(assessed.verdict, Verdict::Stuck(_));
            match replicas.iter().find(has_failed) {
                Some(failed) => (ProblemKind::JobFailed, Some(failed)),
                None => (ProblemKind::JobOverdue, replicas.iter().find(is_stuck)),
            }
        } else if serving == 0 {
            let recovering = || replicas.iter().find(|assessed| is_recovering(cx.state, assessed));
            (ProblemKind::ServiceDown, held_up.or_else(recovering))
        } else {
            // A global service is not wanted on a node that is down.
            let is_short = serving < wanted_count(cx.state, deployment, service) as usize;
            if !is_short {
                return;
            }
            (ProblemKind::ServiceDegraded, held_up)
        };
        let Some(culprit) = culprit else { return };
        let id = &culprit.replica.id;
        let slot = Slot {
            replica: id.clone(),
            instance: culprit.instance.map(|instance| instance.id.clone()),
        };
        let is_any_running = replicas.iter().any(|assessed| assessed.verdict.is_available());
        let lead = match kind {
            ProblemKind::JobFailed => format!("the job {subject} has failed: "),
            ProblemKind::JobOverdue => format!("the job {subject} is stuck: "),
            ProblemKind::ServiceDown if is_any_running => {
                format!("no replica of {subject} stays up: ")
            }
            ProblemKind::ServiceDown => format!("no replica of {subject} serves: "),
            _ => format!("a replica of {subject} does not serve: "),
        };
        let view = match crashes_of(culprit) {
            // The lead would be untrue of a replica that runs between two crashes.
            Some(unsteady) if culprit.verdict.obstacle().is_none() => {
                sentence("", crashes::explain(cx, culprit, &unsteady))
            }
            _ => sentence(&lead, replica::explain(cx, &slot)),
        };
        self.note_wait(&subject, name, culprit.verdict.obstacle());
        self.add(kind, (&subject, Some(name)), id.as_str(), view);
    }

    fn schedule(&mut self, key: &ScheduleKey, schedule: &Schedule) {
        let cx = self.cx;
        let owner = Some(&key.deployment);
        let fault =
            schedule_failure(cx.state, key).filter(|fault| fault.code != ErrorCode::RunCanceled);
        if let Some(run) = fault.and_then(|fault| cx.state.runs.get(fault.run()?))
            && !has_forgotten_result(run)
        {
            let kind = match run.state {
                RunState::Missed | RunState::Skipped => ProblemKind::JobOverdue,
                _ => ProblemKind::JobFailed,
            };
            let view = conclude("", job::schedule_link(cx, key, schedule));
            let service = format!("{}/{}", key.deployment, key.service);
            self.add(kind, (&key.to_string(), owner), &service, view);
        }
        let is_late = |run: &Run| {
            run.state == RunState::Pending
                && cx.observed.now.0.saturating_sub(run.created_at.0) >= PENDING_MAX.0
        };
        if let Some(run) = cx.state.runs_of_schedule(key).find(|run| is_late(run)) {
            let view = sentence(&format!("{key} is overdue: "), job::explain_run(cx, &run.id));
            self.add(ProblemKind::JobOverdue, (&key.to_string(), owner), run.id.as_str(), view);
        }
        // A pending run also causes the next ones to be skipped.
        for run in cx.state.runs_of_schedule(key).filter(|run| run.state == RunState::Pending) {
            self.note_wait(&key.to_string(), &key.deployment, shown_run(cx.state, run).1.as_ref());
        }
    }
}

/// Returns the crashes because of which a replica does not count as serving, even while it runs. Once
/// the alert about its service fires, one crash is enough: with a long restart delay, the alert would
/// otherwise end and begin again before the crashes are a loop.
fn unsteady(cx: Context<'_>, replica: &Replica, service: &str) -> Option<RecentCrashes> {
    let crashes = cx.state.recent_crashes(replica, cx.observed.now)?;
    let is_outage =
        |problem: &Problem| problem.kind == ProblemKind::ServiceDown && problem.subject == service;
    (crashes.is_loop() || firing::announced(cx.state).any(is_outage)).then_some(crashes)
}

/// Returns true if a replica is starting because it has crashed or lost its node, and not because a
/// user has asked for that.
fn is_recovering(state: &State, assessed: &Assessment<'_>) -> bool {
    let is_lost = |instance: &Instance| shown_state(state, instance) == InstanceState::Lost;
    let is_restarting = assessed.instance.is_some_and(|instance| {
        let latest_first = instance.status.history.iter().rev();
        let mut since_ready = latest_first.take_while(|step| !step.to.is_ready());
        since_ready.any(|step| {
            step.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::ContainerExited)
        })
    });
    is_restarting || state.instances_of(&assessed.replica.id).any(|instance| is_lost(instance))
}

/// Returns true if a move has kept a replica stopped for longer than its user allows. A shorter stop
/// is no problem.
fn waits_for_overdue_move(cx: Context<'_>, assessed: &Assessment<'_>) -> bool {
    if assessed.verdict.is_available() {
        return false;
    }
    let lock = cx.state.restore_locking_slot(&assessed.replica.id);
    lock.is_some_and(|operation| data_move::is_overdue(cx, operation))
}

/// Returns true for a command whose result the engine has lost. Nothing shows that it has failed.
fn has_forgotten_result(run: &Run) -> bool {
    let is_engine_fault =
        run.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::DockerError);
    run.state == RunState::Unknown && is_engine_fault
}
