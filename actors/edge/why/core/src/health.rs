//! The one judgement of a service's health: it is well if it has no problem (ADR 0127).
//!
//! This file derives the status of a deployment and the conclusion of `jaco why` from the problems of
//! the services, so that neither can call a service well that the list of problems names.

use crate::chain::{Chain, broken};
use crate::checks::Context;
use crate::crashes::crash_loop;
use crate::facts::Observations;
use crate::problems::{ServiceFindings, search_services, service_problems};
use jaco_model::entity::Deployment;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, ServiceName, WallMs};
use jaco_state::{
    DeploymentStatus, DeploymentStatusSummary, State, Verdict, assess, deployment_status,
};

/// Returns the status of a deployment as users see it. A replica in a crash loop does not count as
/// running, and a deployment is not active while one of its services has a problem.
///
/// [`deployment_status`] alone describes the containers of the moment, which controllers act on.
pub fn deployment_health(
    state: &State,
    deployment: &Deployment,
    now: WallMs,
) -> DeploymentStatusSummary {
    let observed = Observations { now, ..Observations::default() };
    let cx = Context { state, observed: &observed };
    let mut summary = deployment_status(state, deployment);
    for service in &mut summary.services {
        let replicas = state.replicas_of(&(deployment.name.clone(), service.name.clone()));
        for replica in replicas.filter(|replica| crash_loop(cx, replica).is_some()) {
            let assessed = assess(state, replica);
            service.is_complete = false;
            if assessed.verdict == Verdict::Serving {
                service.running -= 1;
                service.updated -= u32::from(assessed.is_up_to_date);
                summary.running -= 1;
            }
        }
    }
    if summary.status == DeploymentStatus::Active
        && let Some(problem) = service_problems(state, &deployment.name, now).first()
    {
        summary.status = DeploymentStatus::Degraded;
        let details = [
            ("reason", problem.kind.as_str()),
            ("message", problem.summary.as_str()),
            ("service", service_of(problem)),
        ];
        summary.details = details.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    }
    summary
}

/// Returns the name of the service that one of [`service_problems`] is about.
pub fn service_of(problem: &Problem) -> &str {
    problem.subject.split_once('/').map_or("", |(_, service)| service)
}

/// Adds the problems of a deployment's services, unless the chain has found a fault in the state.
pub(crate) fn add_deployment_problems(cx: Context<'_>, chain: &mut Chain, name: &DeploymentName) {
    if !chain.has_fault_in_state() {
        for problem in service_problems(cx.state, name, cx.observed.now) {
            add_failure(chain, &problem);
        }
    }
}

/// Does the same for a replica or a route of one service. Unless the whole service is down, the
/// problem may lie with other replicas, and is only a warning.
pub(crate) fn add_service_problems(
    cx: Context<'_>,
    chain: &mut Chain,
    name: &DeploymentName,
    service: &ServiceName,
) {
    if chain.has_fault_in_state() {
        return;
    }
    let ServiceFindings { problems, behind_closed_routes } =
        search_services(cx.state, name, cx.observed.now);
    for problem in problems.iter().filter(|problem| service_of(problem) == service.as_str()) {
        match problem.kind {
            // The chain of such a route has its own link for the fault, and other routes work.
            ProblemKind::RouteFailing => {}
            ProblemKind::ServiceDown if behind_closed_routes.contains(&problem.subject) => {}
            ProblemKind::ServiceDown => add_failure(chain, problem),
            _ => add_warning(chain, "service", problem),
        }
    }
}

/// Adds a problem as an intact link with a warning.
pub(crate) fn add_warning(chain: &mut Chain, step: &str, problem: &Problem) {
    let Problem { kind, summary, command, .. } = problem;
    chain.add(step, "state", Ok(format!("{}: {summary}; see `{command}`", kind.as_str())));
    chain.warn_if(true);
}

fn add_failure(chain: &mut Chain, problem: &Problem) {
    let fix = problem.hint.clone().unwrap_or_else(|| format!("see `{}`", problem.command));
    chain.add("service", "state", broken(problem.kind.as_str(), &problem.summary, fix));
}
