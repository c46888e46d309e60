//! The problem `oom_killed`. It lasts as long as `jaco why` counts a kill as a failure, so that a
//! service which is killed again and again has one incident.

use super::Search;
use crate::replica::has_recent_memory_kill;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, ServiceName, WallMs};
use jaco_state::State;
use jaco_views::WhyView;

impl Search<'_> {
    pub(super) fn memory_kills(&mut self, name: &DeploymentName, service: &ServiceName) {
        let state = self.cx.state;
        // A job that is killed has failed, which is a problem of its own.
        if state.job(name, service).is_some() {
            return;
        }
        let now = self.cx.observed.now;
        let instances = state.instances_of_service(&(name.clone(), service.clone()));
        let killed = instances.filter(|instance| has_recent_memory_kill(instance, now));
        let latest = killed.max_by_key(|instance| instance.status.last_memory_kill());
        let Some(instance) = latest else { return };
        let Some(kill) = state.memory_kill_in(instance) else { return };
        let replica = &instance.id.replica;
        let summary = format!("in {replica}, {}", kill.message);
        let hint = kill.detail("hint").map(str::to_owned);
        let view = WhyView { summary, hint, ..WhyView::default() };
        let subject = format!("{name}/{service}");
        self.add(ProblemKind::OomKilled, (&subject, Some(name)), replica.as_str(), view);
    }
}

/// Returns the time of the kill for an `oom_killed`. A leader that has just started sees it later.
pub fn killed_at(state: &State, problem: &Problem) -> Option<WallMs> {
    if problem.kind != ProblemKind::OomKilled {
        return None;
    }
    let (deployment, service) = problem.subject.split_once('/')?;
    let instances = state.instances_of_service(&(deployment.into(), service.into()));
    instances.filter_map(|instance| instance.status.last_memory_kill()).max()
}

/// Words the end of the problem for a service that still has replicas.
pub(super) fn outcome(state: &State, service: &(DeploymentName, ServiceName)) -> &'static str {
    let mut instances = state.instances_of_service(service);
    if instances.any(|instance| instance.status.last_memory_kill().is_some()) {
        "has had no kill for lack of memory for an hour"
    } else {
        "has had no further kill for lack of memory"
    }
}
