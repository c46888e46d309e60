//! `GET /v1/deployments/{name}/wait`: streams the progress of a change until it succeeds or fails.

use crate::context::Api;
use crate::deployments::status_name;
use crate::response::ApiResult;
use crate::stream::{ndjson, next_state};
use crate::target::find_deployment;
use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use futures_util::stream;
use jaco_kit::Clock;
use jaco_model::entity::{
    Deployment, Desired, InstanceState, Replica, RevisionStatus, RolloutState,
};
use jaco_model::spec::ServiceSpec;
use jaco_model::view::{Progress, ServiceProgress, WaitFor};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName};
use jaco_state::State;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WaitQuery {
    /// The revision whose change is followed; the current one when left out.
    revision: Option<u64>,
    #[serde(default, rename = "for")]
    goal: WaitFor,
    /// Timeout in milliseconds; 0 disables it.
    #[serde(default)]
    timeout_ms: u64,
    /// Only this service.
    service: Option<String>,
}

/// `GET /v1/deployments/{name}/wait`
pub(crate) async fn wait(
    api: Data<Api>,
    name: Path<String>,
    query: Query<WaitQuery>,
) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let query = query.into_inner();
    let name = match find_deployment(&state, &name) {
        Err(_) if query.goal == WaitFor::Deleted => DeploymentName::new(name.as_str()),
        known => known?,
    };
    let current = state.deployments.get(&name).map(|deployment| deployment.revision);
    let watcher = Watcher {
        revision: query.revision.map(Revision).or(current).unwrap_or_default(),
        clock: Clock::new(),
        name,
        query,
        api: api.clone(),
        rolled_back: None,
    };
    Ok(ndjson(watcher.lines(api.backend.state())))
}

/// Follows one change of one deployment.
struct Watcher {
    name: DeploymentName,
    revision: Revision,
    query: WaitQuery,
    clock: Clock,
    api: Data<Api>,
    /// The failure that caused a rollback. It is reported once the rollback has finished.
    rolled_back: Option<Fault>,
}

/// The result of checking the state once.
enum Check {
    Step(Progress),
    End(Progress),
}

impl Watcher {
    /// Yields a line whenever the progress changes. The last line has the result.
    fn lines(
        self,
        states: watch::Receiver<Arc<State>>,
    ) -> impl futures_util::Stream<Item = Progress> {
        stream::unfold(Some((self, states, None)), |following| async move {
            let (mut watcher, mut states, mut last) = following?;
            loop {
                let state = states.borrow_and_update().clone();
                match watcher.check(&state) {
                    Check::End(progress) => return Some((progress, None)),
                    Check::Step(progress) if last.as_ref() != Some(&progress) => {
                        last = Some(progress.clone());
                        return Some((progress, Some((watcher, states, last))));
                    }
                    Check::Step(_) => {}
                }
                watcher.wait_for_change(&mut states).await?;
            }
        })
    }

    /// Waits for a state change or the timeout, but at most 1 s: pull progress is not in the state
    /// and has to be polled.
    async fn wait_for_change(&self, states: &mut watch::Receiver<Arc<State>>) -> Option<()> {
        let refresh = match self.time_left() {
            Some(time_left) => time_left.min(Duration::from_secs(1)),
            None => Duration::from_secs(1),
        };
        match tokio::time::timeout(refresh, next_state(states)).await {
            Ok(changed) => changed,
            Err(_) => Some(()),
        }
    }

    /// Time left; `None` when there is no limit.
    fn time_left(&self) -> Option<Duration> {
        let limit = (self.query.timeout_ms > 0).then_some(self.query.timeout_ms)?;
        Some(Duration::from_millis(limit.saturating_sub(self.clock.mono().0)))
    }

    fn check(&mut self, state: &State) -> Check {
        let Some(deployment) = state.deployments.get(&self.name) else {
            return Check::End(self.deleted());
        };
        let status = status_name(state, &deployment.name);
        let services = self.services(state, deployment);
        if let Some(error) = self.failure(state, deployment) {
            return Check::End(self.ended(error, status, deployment, services));
        }
        if self.reached(state, &services) {
            let revision = deployment.revision.0;
            return Check::End(match self.rolled_back.take() {
                Some(error) => self.ended(error, status, deployment, services),
                None => Progress::Reached { state: status.clone(), status, revision, services },
            });
        }
        if self.time_left() == Some(Duration::ZERO) {
            return Check::End(self.ended(
                self.timeout_fault(&services),
                status,
                deployment,
                services,
            ));
        }
        Check::Step(Progress::Step { state: status.clone(), status, services })
    }

    /// The final line for a deployment that no longer exists.
    fn deleted(&self) -> Progress {
        let (status, revision, services) = ("deleted".to_owned(), self.revision.0, Vec::new());
        if self.query.goal == WaitFor::Deleted {
            return Progress::Reached { state: status.clone(), status, revision, services };
        }
        let message = format!("deployment \"{}\" was deleted meanwhile", self.name);
        let error =
            Fault::new(ErrorCode::DeploymentNotFound, message).with("deployment", &self.name);
        let state = status.clone();
        Progress::Ended { error, state, status, revision, restored_revision: None, services }
    }

    fn ended(
        &self,
        error: Fault,
        status: String,
        deployment: &Deployment,
        services: Vec<ServiceProgress>,
    ) -> Progress {
        let rolled_back = error.code == ErrorCode::RolledBack;
        let restored_revision = rolled_back.then_some(deployment.revision.0);
        let revision = deployment.revision.0;
        let state = status.clone();
        Progress::Ended { error, state, status, revision, restored_revision, services }
    }

    /// Returns an error if the goal can no longer be reached.
    fn failure(&mut self, state: &State, deployment: &Deployment) -> Option<Fault> {
        if self.query.goal == WaitFor::Deleted {
            return None;
        }
        if deployment.deleting.is_some() {
            let message = format!("deployment \"{}\" is being deleted", self.name);
            return Some(Fault::new(ErrorCode::Conflict, message).with("operation", "delete"));
        }
        if deployment.revision != self.revision {
            return self.superseded(state, deployment);
        }
        let rollouts = state.rollouts.values();
        let mut paused = rollouts.filter(|rollout| {
            rollout.deployment == self.name
                && rollout.to == self.revision
                && rollout.state == RolloutState::Paused
                && self.wants(&rollout.service)
        });
        let rollout = paused.next()?;
        let reason = rollout.reason.as_ref().map(Fault::to_string).unwrap_or_default();
        let message = format!("the rollout of {} stopped: {reason}", rollout.service);
        let fault = Fault::new(ErrorCode::RolloutFailed, message).with("service", &rollout.service);
        Some(match &rollout.reason {
            Some(reason) => {
                let fault = reason.details.iter().fold(fault, |f, (key, value)| f.with(key, value));
                fault.with("code", reason.code)
            }
            None => fault,
        })
    }

    /// Handles a newer revision. A rollback is followed to its end; another apply is a conflict.
    fn superseded(&mut self, state: &State, deployment: &Deployment) -> Option<Fault> {
        let record = state.revision(&self.name, self.revision);
        if record.is_some_and(|record| record.status == RevisionStatus::RolledBack) {
            let message = format!(
                "revision {} failed; its predecessor runs again as revision {}",
                self.revision, deployment.revision
            );
            let fault = Fault::new(ErrorCode::RolledBack, message)
                .with("failed_revision", self.revision)
                .with("revision", deployment.revision);
            self.rolled_back = Some(with_cause(state, &self.name, self.revision, fault));
            self.revision = deployment.revision;
            return None;
        }
        let message = format!(
            "revision {} was replaced by revision {} meanwhile",
            self.revision, deployment.revision
        );
        Some(Fault::new(ErrorCode::Conflict, message).with("operation", "apply"))
    }

    fn timeout_fault(&self, services: &[ServiceProgress]) -> Fault {
        let waiting: Vec<String> = services
            .iter()
            .filter(|service| service.running < service.wanted)
            .map(|service| format!("{} {}/{}", service.name, service.running, service.wanted))
            .collect();
        let waiting = if waiting.is_empty() { self.name.to_string() } else { waiting.join(", ") };
        let limit = jaco_model::Millis(self.query.timeout_ms);
        let message = format!("timed out after {limit}; the change continues in the background");
        Fault::new(ErrorCode::WaitTimeout, message).with("waiting_for", waiting)
    }

    fn wants(&self, service: &ServiceName) -> bool {
        self.query.service.as_deref().is_none_or(|wanted| wanted == service.as_str())
    }

    fn reached(&self, state: &State, services: &[ServiceProgress]) -> bool {
        match self.query.goal {
            WaitFor::Active => jaco_state::is_converged(state, &self.name, self.revision),
            WaitFor::Running | WaitFor::Healthy => services.iter().all(|s| s.running >= s.wanted),
            WaitFor::Completed => {
                let instances = state.instances.values().filter(|i| i.deployment == self.name);
                let mut instances = instances.filter(|i| self.wants(&i.service)).peekable();
                instances.peek().is_some()
                    && instances.all(|i| i.status.state == InstanceState::Completed)
            }
            // Reached when the deployment is gone, which `check` sees first.
            WaitFor::Deleted => false,
        }
    }

    /// The progress of each service, sorted by name.
    fn services(&self, state: &State, deployment: &Deployment) -> Vec<ServiceProgress> {
        let Some(record) = state.current(&self.name) else { return Vec::new() };
        let services = record.spec.services.values().filter(|service| self.wants(&service.name));
        services.map(|service| self.progress(state, deployment, service)).collect()
    }

    /// Counts the replicas that are ready and up to date, and summarises the others.
    fn progress(
        &self,
        state: &State,
        deployment: &Deployment,
        service: &ServiceSpec,
    ) -> ServiceProgress {
        let key = (deployment.name.clone(), service.name.clone());
        let replicas: Vec<&Arc<Replica>> = state.replicas_of(&key).collect();
        let wanted = jaco_state::wanted_count(state, deployment, service);
        let mut view =
            ServiceProgress { name: service.name.to_string(), wanted, ..Default::default() };
        let mut doing: BTreeMap<String, u32> = BTreeMap::new();
        for replica in replicas {
            let instances = state.instances_of(&replica.id);
            let newest = instances.max_by_key(|i| (i.desired == Desired::Run, i.id.generation));
            let Some(instance) = newest else {
                *doing.entry(pending_text(replica)).or_default() += 1;
                continue;
            };
            let current = jaco_state::is_up_to_date(state, replica, instance);
            match jaco_state::shown_state(state, instance) {
                InstanceState::Running | InstanceState::Completed if current => view.running += 1,
                InstanceState::Running => {
                    *doing.entry("to be replaced".to_owned()).or_default() += 1
                }
                InstanceState::Failed => view.failed += 1,
                other => {
                    let host = jaco_state::host_of(state, &instance.node);
                    let images =
                        self.api.backend.images().ok().filter(|_| other == InstanceState::Pulling);
                    let pull = images.and_then(|it| it.progress(instance));
                    let pull = pull.map(|pull| format!(" ({pull})")).unwrap_or_default();
                    let lost = other == InstanceState::Lost;
                    let waits = replica.waiting.as_ref().filter(|_| lost);
                    let waits = waits.map(|why| format!(" ({})", why.code)).unwrap_or_default();
                    let text = format!("{} {host}{pull}{waits}", other.as_str());
                    *doing.entry(text).or_default() += 1;
                }
            }
        }
        view.doing = doing.into_iter().map(|(what, n)| format!("{n} {what}")).collect();
        view
    }
}

/// Adds the failed rollout's details about the replica that caused the failure.
fn with_cause(state: &State, name: &DeploymentName, failed: Revision, fault: Fault) -> Fault {
    let mut rollouts = state.rollouts.values().filter(|rollout| rollout.deployment == *name);
    let kept = state.revision(name, failed).and_then(|record| record.failure.clone());
    let cause = kept.or_else(|| rollouts.find_map(|rollout| rollout.reason.clone()));
    let Some(cause) = cause else { return fault };
    let mut fault = fault.with("code", cause.code).with("reason", &cause.message);
    for key in ["service", "replica", "instance", "host", "exit_code", "output"] {
        if let Some(value) = cause.detail(key) {
            fault = fault.with(key, value);
        }
    }
    fault
}

fn pending_text(replica: &Replica) -> String {
    match &replica.waiting {
        Some(fault) if fault.code == ErrorCode::Unschedulable => {
            let nodes = fault.details.iter().take(3).map(|(node, why)| format!("; {node}: {why}"));
            format!("pending ({}): {}{}", fault.code, fault.message, nodes.collect::<String>())
        }
        Some(fault) => format!("pending ({})", fault.code),
        None => "pending".to_owned(),
    }
}
