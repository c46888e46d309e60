//! `GET /v1/deployments/{name}/wait`: streams the progress of a change until it succeeds or fails.

mod failure;

use crate::deploy::deployments::deployment_state;
use crate::deploy::progress::{awaited_recoveries, service_progress};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::states::States;
use crate::server::stream::{LineStream, POLL_EVERY};
use crate::server::target::{find_deployment, find_service};
use crate::traffic::ports::with_ports;
use futures_util::{StreamExt, stream};
use jaco_endpoints::view::{
    DeploymentState, Progress, RolloutFailure, ServiceProgress, WaitFor, Warning,
};
use jaco_endpoints::{Wait, WaitQuery};
use jaco_kit::{Clock, doubled};
use jaco_model::entity::{Deployment, RevisionStatus};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName};
use jaco_reports::{Goal, awaits_route_rollout, route_port_warnings, unawaited_notices};
use jaco_state::State;
use jaco_why::{PortCheck, PortReport, service_of};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a node to open a port. It exceeds the 5 s between the node's attempts.
const OPENING_MAX: Duration = Duration::from_secs(8);

/// The first and the longest pause between two checks of ports that are being opened.
const PORT_PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));

impl Handle for Wait {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<LineStream<Progress>> {
        let state = api.state()?;
        let Wait { name, query } = self;
        let name = match find_deployment(&state, &name) {
            Err(_) if query.goal == WaitFor::Deleted => DeploymentName::new(name.as_str()),
            known => known?,
        };
        let service = if query.goal == WaitFor::Deleted { None } else { query.service.as_deref() };
        let service = service.map(|service| find_service(&state, &name, service)).transpose()?;
        let current = state.deployments.get(&name).map(|deployment| deployment.revision);
        let watcher = Watcher {
            revision: query.revision.map(Revision).or(current).unwrap_or_default(),
            clock: Clock::new(),
            name,
            service,
            query,
            api: api.clone(),
            rolled_back: None,
            has_seen_deletion: false,
        };
        Ok(watcher.lines(api.states.clone()).boxed_local())
    }
}

/// Tracks one change of one deployment.
struct Watcher {
    name: DeploymentName,
    service: Option<ServiceName>,
    revision: Revision,
    query: WaitQuery,
    clock: Clock,
    api: Arc<Api>,
    /// The failure that caused a rollback. It is reported once the rollback has finished.
    rolled_back: Option<Fault>,
    /// The deployment was being deleted, or was gone, in an earlier state.
    has_seen_deletion: bool,
}

/// The result of checking the state once.
enum Check {
    Step(Progress),
    End(Progress),
}

impl Watcher {
    /// Yields a line whenever the progress changes. The last line has the result.
    fn lines(self, states: States) -> impl futures_util::Stream<Item = Progress> {
        stream::unfold(Some((self, states, None)), |following| async move {
            let (mut watcher, mut states, mut last) = following?;
            loop {
                let state = states.take_current();
                match watcher.check(state).await {
                    Check::End(progress) => return Some((progress, None)),
                    Check::Step(progress) if last.as_ref() != Some(&progress) => {
                        last = Some(progress.clone());
                        return Some((progress, Some((watcher, states, last))));
                    }
                    Check::Step(_) => {}
                }
                let limit = watcher.time_left().map_or(POLL_EVERY, |left| left.min(POLL_EVERY));
                states.settled_within(limit).await?;
            }
        })
    }

    /// Time left; `None` when there is no limit.
    fn time_left(&self) -> Option<Duration> {
        let limit = (self.query.timeout_ms > 0).then_some(self.query.timeout_ms)?;
        Some(Duration::from_millis(limit.saturating_sub(self.clock.mono().0)))
    }

    fn goal(&self) -> Goal<'_> {
        Goal { deployment: &self.name, service: self.service.as_ref(), condition: self.query.goal }
    }

    /// Returns the state to judge, and the reason if it may be out of date. A goal that seems
    /// reached is checked again after a linearizable read, which fails without a majority.
    async fn confirm(&self, state: Arc<State>) -> (Arc<State>, Option<Fault>) {
        let goal = self.goal();
        let seems_reached = goal.condition != WaitFor::Deleted
            && goal.is_reached(&state)
            && awaited_recoveries(&self.api, &state, goal).is_empty();
        if !seems_reached {
            return self.api.shown(state);
        }
        match self.api.backend.read().await {
            Ok(_) => (self.api.states.current(), None),
            Err(fault) => {
                let (state, stale) = self.api.shown(state);
                (state, stale.or(Some(fault)))
            }
        }
    }

    async fn check(&mut self, state: Arc<State>) -> Check {
        let (state, stale) = self.confirm(state).await;
        let state = &*state;
        let deployment = state.deployments.get(&self.name);
        let is_live = deployment.is_some_and(|deployment| deployment.deleting.is_none());
        // An apply that has waited for the deletion may follow it before this wait sees its end.
        if self.query.goal == WaitFor::Deleted && self.has_seen_deletion && is_live {
            return Check::End(self.deleted());
        }
        self.has_seen_deletion |= !is_live;
        let Some(deployment) = deployment else { return self.check_gone(state) };
        let status = deployment_state(&self.api, state, &deployment.name);
        let crash_loops = awaited_recoveries(&self.api, state, self.goal());
        let mut services =
            service_progress(&self.api, state, self.goal(), &crash_loops, stale.as_ref());
        if stale.is_none() {
            if let Some(error) = self.failure(state, deployment) {
                return Check::End(self.failed(state, error, deployment, services));
            }
            if self.goal().is_reached(state) && crash_loops.is_empty() {
                if let Some(error) = self.rolled_back.take() {
                    return Check::End(self.failed(state, error, deployment, services));
                }
                let ports = self.settled_ports(state).await;
                let is_unjudged =
                    self.query.goal == WaitFor::Active && awaits_route_rollout(state, &self.name);
                if !ports.is_releasing && !is_unjudged {
                    return Check::End(self.reached(state, deployment, services, &ports));
                }
            } else if let Some(error) = self.goal().failure(state) {
                let error = self.rolled_back.take().unwrap_or(error);
                return Check::End(self.failed(state, error, deployment, services));
            }
        }
        if let Some(error) = &self.rolled_back {
            failure::mark_service(&mut services, error, RolloutFailure::RollingBack);
        }
        if let Some(stall) = stale.as_ref().filter(|cause| cause.code == ErrorCode::StorageFailed) {
            return Check::End(self.ended(state, failure::lost_track(stall), deployment, services));
        }
        if self.time_left() == Some(Duration::ZERO) {
            let awaited = self.awaited(state, &services);
            if stale.is_some() {
                let error = self.timeout_fault(&awaited, stale);
                return Check::End(self.ended(state, error, deployment, services));
            }
            let obstacle = self.goal().obstacle(state).or_else(|| crash_loops.into_values().next());
            let error = self.timeout_fault(&awaited, obstacle);
            return Check::End(self.failed(state, error, deployment, services));
        }
        Check::Step(Progress::Step { state: status.clone(), status, services })
    }

    /// Tracks the removal of volumes, which outlasts the record of their deployment.
    fn check_gone(&self, state: &State) -> Check {
        if self.query.goal != WaitFor::Deleted || self.goal().is_reached(state) {
            return Check::End(self.deleted());
        }
        let status = DeploymentState::Deleting;
        if let Some(error) = self.goal().failure(state) {
            return Check::End(self.ended_without_deployment(error, status));
        }
        if self.time_left() != Some(Duration::ZERO) {
            return Check::Step(Progress::Step {
                state: status.clone(),
                status,
                services: Vec::new(),
            });
        }
        let error = self.timeout_fault(&[], self.goal().obstacle(state));
        Check::End(self.ended_without_deployment(error, status))
    }

    /// Checks the ports of a goal that needs them, once the nodes have tried to open them.
    async fn settled_ports(&self, state: &State) -> PortReport {
        if !matches!(self.query.goal, WaitFor::Active | WaitFor::Running | WaitFor::Healthy) {
            return PortReport::default();
        }
        let check = PortCheck::new(state, Some(&self.name), self.service.as_ref());
        let began = self.clock.mono();
        let mut pause = PORT_PAUSES.0;
        loop {
            let report = self.api.check_ports(state, &check).await;
            let is_late = self.clock.mono().since(began) >= OPENING_MAX
                || self.time_left() == Some(Duration::ZERO);
            if !report.is_opening || is_late {
                return report;
            }
            tokio::time::sleep(pause).await;
            pause = doubled(pause, 1, PORT_PAUSES.1);
        }
    }

    /// The final line once the replicas have reached the goal. It is an error if no node listens on
    /// one of the ports. Nothing is rolled back, because the port opens as soon as it is free.
    fn reached(
        &self,
        state: &State,
        deployment: &Deployment,
        services: Vec<ServiceProgress>,
        ports: &PortReport,
    ) -> Progress {
        let revision = deployment.revision.0;
        let status = with_ports(deployment_state(&self.api, state, &self.name), &self.name, ports);
        let failure = ports.failure(&self.name);
        let others = ports.problems.iter().filter(|problem| Some(&problem.fault) != failure);
        let mut warnings = self.warnings(state);
        warnings.extend(others.map(crate::traffic::ports::warning));
        let state = status.clone();
        let Some(error) = failure.cloned() else {
            return Progress::Reached { state, status, revision, services, warnings };
        };
        let restored_revision = None;
        Progress::Ended { error, state, status, revision, restored_revision, services, warnings }
    }

    /// The final line for a deployment that no longer exists.
    fn deleted(&self) -> Progress {
        if self.query.goal == WaitFor::Deleted {
            return Progress::Reached {
                state: DeploymentState::Deleted,
                status: DeploymentState::Deleted,
                revision: self.revision.0,
                services: Vec::new(),
                warnings: Vec::new(),
            };
        }
        let message = format!("deployment \"{}\" was deleted meanwhile", self.name);
        let error = Fault::new(ErrorCode::DeploymentNotFound, message).with_deployment(&self.name);
        self.ended_without_deployment(error, DeploymentState::Deleted)
    }

    fn ended_without_deployment(&self, error: Fault, status: DeploymentState) -> Progress {
        Progress::Ended {
            error,
            state: status.clone(),
            status,
            revision: self.revision.0,
            restored_revision: None,
            services: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// The final line for an error in a state that is up to date.
    fn failed(
        &self,
        state: &State,
        mut error: Fault,
        deployment: &Deployment,
        mut services: Vec<ServiceProgress>,
    ) -> Progress {
        if let Some(first) = &self.rolled_back {
            failure::mark_service(&mut services, first, RolloutFailure::RollingBack);
            error.message = format!("{}; during the rollback: {}", first.message, error.message);
        }
        if error.code == ErrorCode::RolledBack {
            failure::mark_service(&mut services, &error, RolloutFailure::RolledBack);
        } else if error.code == ErrorCode::RolloutFailed {
            failure::mark_service(&mut services, &error, RolloutFailure::Paused);
        }
        if !matches!(self.query.goal, WaitFor::Deleted | WaitFor::Stopped) {
            error = failure::with_outlook(state, deployment, error);
        }
        self.ended(state, error, deployment, services)
    }

    fn ended(
        &self,
        state: &State,
        error: Fault,
        deployment: &Deployment,
        services: Vec<ServiceProgress>,
    ) -> Progress {
        let rolled_back = error.code == ErrorCode::RolledBack;
        let restored_revision = rolled_back.then_some(deployment.revision.0);
        let warnings = if rolled_back { self.rollback_warnings(state) } else { Vec::new() };
        let revision = deployment.revision.0;
        let status = deployment_state(&self.api, state, &self.name);
        let state = status.clone();
        Progress::Ended { error, state, status, revision, restored_revision, services, warnings }
    }

    fn rollback_warnings(&self, state: &State) -> Vec<Warning> {
        jaco_reports::rollback_warnings(state, &self.name, &|other| self.api.states.shows(other))
    }

    /// Returns what a reached goal does not show: jobs that a rollback has not undone, services
    /// that may still fail, and closed ports of routes.
    fn warnings(&self, state: &State) -> Vec<Warning> {
        if !matches!(self.query.goal, WaitFor::Active | WaitFor::Running | WaitFor::Healthy) {
            return Vec::new();
        }
        let mut warnings = self.rollback_warnings(state);
        warnings.extend(unawaited_notices(state, &self.name));
        warnings.extend(route_port_warnings(state, &self.name));
        // The replicas run, but may have yet to show that a crash loop is over.
        let problems =
            jaco_why::service_problems(state, &self.name, self.api.backend.cluster_time());
        warnings.extend(problems.iter().map(|problem| {
            Fault::new(ErrorCode::Unhealthy, &problem.summary).with_service(service_of(problem))
        }));
        let service = self.service.as_ref().map(ServiceName::as_str);
        warnings.retain(|warning| service.is_none() || warning.service() == service);
        warnings
    }

    /// Returns an error if the change that is followed has stopped or was replaced.
    fn failure(&mut self, state: &State, deployment: &Deployment) -> Option<Fault> {
        if self.query.goal == WaitFor::Deleted {
            return None;
        }
        if deployment.deleting.is_some() {
            let message = format!("deployment \"{}\" is being deleted", self.name);
            return Some(Fault::new(ErrorCode::Conflict, message).during_deletion());
        }
        if self.query.goal == WaitFor::Stopped {
            return None;
        }
        // A wait that names no revision has waited for the switch of an upgrade or undo, and so for its revision.
        if self.query.revision.is_none()
            && state.has_begun_with_switch(&self.name, deployment.revision)
        {
            self.revision = deployment.revision;
        }
        if deployment.revision != self.revision {
            return self.superseded(state, deployment);
        }
        Some(failure::paused(state, self.goal().paused_rollout(state)?))
    }

    /// Handles a newer revision. A rollback is followed to its end; another apply is a conflict.
    fn superseded(&mut self, state: &State, deployment: &Deployment) -> Option<Fault> {
        let record = state.revision(&self.name, self.revision);
        if record.is_some_and(|record| record.status == RevisionStatus::RolledBack) {
            self.rolled_back = Some(failure::rolled_back(state, deployment, self.revision));
            self.revision = deployment.revision;
            return None;
        }
        let awaited = self.revision;
        let current = deployment.revision;
        let message = if awaited.0 > current.0 {
            format!("there is no revision {awaited} yet; the current one is {current}")
        } else {
            format!("revision {awaited} was replaced by revision {current} meanwhile")
        };
        Some(Fault::new(ErrorCode::Conflict, message).with("operation", "apply"))
    }

    /// Describes the services that have not reached the goal.
    fn awaited(&self, state: &State, services: &[ServiceProgress]) -> Vec<String> {
        if self.query.goal == WaitFor::Stopped {
            let goal = self.goal();
            let names = goal.services(state).map(|service| &service.name);
            let left =
                names.filter(|service| state.left_to_stop(&self.name, service).next().is_some());
            return left.map(ToString::to_string).collect();
        }
        services
            .iter()
            .filter(|service| service.running < service.wanted)
            .map(|service| format!("{} {}/{}", service.name, service.running, service.wanted))
            .collect()
    }

    fn timeout_fault(&self, waiting: &[String], obstacle: Option<Fault>) -> Fault {
        let waiting = if waiting.is_empty() { self.name.to_string() } else { waiting.join(", ") };
        let limit = jaco_model::Millis(self.query.timeout_ms);
        failure::timed_out(limit, &waiting, obstacle)
    }
}
