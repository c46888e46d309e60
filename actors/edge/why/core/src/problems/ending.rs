//! Decides whether a problem that is no longer listed is over, and words its end.

use super::{cluster_backup, heartbeat, images, lost_host, memory, routes, volumes};
use crate::endpoint::is_down;
use crate::follow;
use crate::rollout::failed_revision;
use jaco_model::WallMs;
use jaco_model::entity::{Deployment, Instance, Leaving, Node, Role, RunState, ScheduleKey};
use jaco_model::spec::TlsMode;
use jaco_model::view::{Problem, ProblemKind};
use jaco_queries::{entry_candidates, serving_wildcard};
use jaco_reports::{is_converged, is_entry_settled};
use jaco_state::{State, Verdict, Wildcards, assess, routed_specs};

/// Returns the sentence about the end of a problem that [`crate::problems`] no longer lists, or
/// `None` while the outcome is open: the service is starting, the job or rollout is being repeated.
pub fn ending(state: &State, problem: &Problem) -> Option<String> {
    let subject = problem.subject.as_str();
    let deployment = problem.deployment.as_deref().and_then(|name| state.deployments.get(name));
    let deployment = deployment.filter(|deployment| deployment.deleting.is_none());
    let outcome = match (problem.kind, deployment) {
        (ProblemKind::NoLeader, _) => "has a leader again",
        (ProblemKind::RecoveryLate, _) => "no longer delays a deployment beyond the forecast",
        (ProblemKind::EntryDown, _) => of_entry(state, subject)?,
        (ProblemKind::HeartbeatFailing, _) => heartbeat::outcome(state)?,
        (ProblemKind::CertificateMissing | ProblemKind::CertificateExpiring, _) => {
            of_certificate(state, subject)?
        }
        _ if cluster_backup::is_about(problem) => cluster_backup::outcome(state)?,
        // These include the backups on a node's own schedule.
        _ if problem.deployment.is_none() => of_node(state, problem)?,
        (_, None) => "was deleted",
        (ProblemKind::FollowStuck, Some(deployment)) => follow::outcome(state, &deployment.name)?,
        (ProblemKind::ImageOutdated, Some(deployment)) => {
            images::outcome(state, &deployment.name, subject)
        }
        (ProblemKind::DataUnprotected, Some(deployment)) => {
            super::unprotected::outcome(state, deployment)?
        }
        (ProblemKind::ProtectionLost, Some(deployment)) => {
            lost_host::outcome_of_promise(state, deployment)?
        }
        (ProblemKind::RolloutFailed, Some(deployment)) => of_rollout(state, deployment)?,
        (ProblemKind::RouteFailing, Some(deployment))
            if routes::is_reported(state, &deployment.name, problem) =>
        {
            return None;
        }
        (kind, Some(deployment)) if volumes::KINDS.contains(&kind) => {
            volumes::outcome(state, deployment, problem)?
        }
        (_, Some(deployment)) => of_service(state, deployment, problem)?,
    };
    Some(format!("{subject} {outcome}"))
}

/// Returns the time at which a problem that is over has ended, as far as the state records it. It
/// serves a leader that has not seen the end itself.
pub fn ended_at(state: &State, problem: &Problem) -> Option<WallMs> {
    if problem.kind == ProblemKind::NodeLost {
        let node = state.nodes.values().find(|node| node.name.as_str() == problem.subject)?;
        return node.liveness_since;
    }
    if volumes::KINDS.contains(&problem.kind)
        || matches!(
            problem.kind,
            ProblemKind::ImageOutdated | ProblemKind::RouteFailing | ProblemKind::OomKilled
        )
    {
        return None;
    }
    let mut parts = problem.subject.splitn(3, '/');
    let deployment = parts.next()?.into();
    let service = parts.next()?.into();
    let key =
        ScheduleKey { deployment, service, name: parts.next().unwrap_or_default().to_owned() };
    if problem.kind != ProblemKind::ServiceDown && state.schedules.get(&key).is_some() {
        let ended = state.runs_of_schedule(&key).rev().filter(|run| run.state.has_ended());
        return ended.take_while(|run| run.state == RunState::Succeeded).last()?.finished_at;
    }
    let service = (key.deployment, key.service);
    let instances =
        state.replicas_of(&service).filter_map(|replica| assess(state, replica).instance);
    let node_since = |instance: &Instance| state.nodes.get(&instance.node)?.liveness_since;
    instances.map(|instance| node_since(instance).max(Some(instance.status.since))).max()?
}

fn of_node(state: &State, problem: &Problem) -> Option<&'static str> {
    let node = state.nodes.values().find(|node| node.name.as_str() == problem.subject);
    let Some(node) = node.filter(|node| node.leaving != Some(Leaving::Force)) else {
        return Some("was removed from the cluster");
    };
    match (problem.kind, &node.backups) {
        _ if is_down(node) => node.drain.map(|_| "was drained"),
        (ProblemKind::NodeLost, _) if has_diverged_copy(state, node) => Some(
            "is up again, with diverged data that may have writes which the services lack; \
             `jaco status` says how to save them",
        ),
        (ProblemKind::NodeLost, _) => Some("is up again"),
        (ProblemKind::NodeUnfit, _) if !node.is_healthy() => node.drain.map(|_| "was drained"),
        (ProblemKind::NodeUnfit, _) if node.lacks_engine() => node.drain.map(|_| "was drained"),
        (ProblemKind::NodeUnfit, _) => Some("can run replicas again"),
        (ProblemKind::PathBroken, _) if !node.paths.broken.is_empty() => None,
        (ProblemKind::PathBroken, _) => Some("has no broken path any more"),
        (ProblemKind::ClockSkew, _) => Some("has the right time again"),
        (ProblemKind::EngineDown, _) if node.lacks_engine() => node.drain.map(|_| "was drained"),
        (ProblemKind::EngineDown, _) => Some("has a working Docker Engine again"),
        (ProblemKind::EntryDegraded, _) => Some("no longer impairs the entry"),
        (ProblemKind::DiskFull, _) => Some("has enough disk space again"),
        (_, None) => Some("no longer has a backup schedule"),
        (_, Some(backups)) => backups.failure.is_none().then_some("takes its backups again"),
    }
}

fn has_diverged_copy(state: &State, node: &Node) -> bool {
    state.volume_copies.values().any(|copy| copy.role == Role::Diverged && copy.key.node == node.id)
}

fn of_entry(state: &State, subject: &str) -> Option<&'static str> {
    if crate::entry::subject(state).as_deref() != Some(subject) {
        return Some("is no longer the entry");
    }
    let now = state.cluster_time();
    // Without candidates and without a problem, a drained holder goes on serving.
    let is_served = is_entry_settled(state, now) || entry_candidates(state, now).is_empty();
    is_served.then_some("leads to the cluster again")
}

fn of_certificate(state: &State, domain: &str) -> Option<&'static str> {
    let mut routes =
        routed_specs(state).flat_map(|spec| spec.routes.iter().map(move |route| (spec, route)));
    let Some((spec, route)) =
        routes.find(|(_, route)| route.domain == domain && route.tls != TlsMode::Off)
    else {
        return Some("is no longer served over TLS");
    };
    let has_certificate = route.tls != TlsMode::Auto
        || state.certificates.get(domain).is_some_and(|certificate| certificate.issued.is_some())
        || serving_wildcard(&Wildcards::of(state), state, domain, &spec.name).is_some();
    has_certificate.then_some("has a new certificate")
}

fn of_rollout(state: &State, deployment: &Deployment) -> Option<&'static str> {
    if state.is_stopped_entirely(deployment) {
        return Some("was stopped");
    }
    let is_good = failed_revision(state, deployment).is_none()
        && is_converged(state, &deployment.name, deployment.revision);
    is_good.then_some("runs its current revision")
}

fn of_service(state: &State, deployment: &Deployment, problem: &Problem) -> Option<&'static str> {
    let mut parts = problem.subject.splitn(3, '/').skip(1);
    let service = parts.next()?;
    let entry = parts.next().unwrap_or_default();
    let name = &deployment.name;
    let Some(spec) = state.current(name)?.spec.services.get(service) else {
        return Some("was removed");
    };
    if deployment.stopped.contains(&spec.name) {
        return Some("was stopped");
    }
    if problem.kind == ProblemKind::OomKilled {
        return Some(memory::outcome(state, &(name.clone(), spec.name.clone())));
    }
    let deployment_name = name.clone();
    let service = spec.name.clone();
    let key = ScheduleKey { deployment: deployment_name, service, name: entry.to_owned() };
    match state.schedules.get(&key) {
        Some(schedule) if schedule.paused => return Some("was paused"),
        Some(_) if problem.kind != ProblemKind::ServiceDown => return of_schedule(state, &key),
        None if !entry.is_empty() => return Some("was removed"),
        _ => {}
    }
    let slots = state.replicas_of(&(key.deployment, key.service));
    let verdicts: Vec<Verdict> = slots.map(|replica| assess(state, replica).verdict).collect();
    if verdicts.is_empty() || state.wanted_replicas(deployment, spec) == Some(0) {
        Some("has no replicas any more")
    } else if state.is_waived(name, &spec.name) {
        Some("was left out by a rollback or restore")
    } else if verdicts.contains(&Verdict::Serving) {
        Some("serves again")
    } else {
        verdicts.iter().all(Verdict::is_available).then_some("has succeeded")
    }
}

fn of_schedule(state: &State, key: &ScheduleKey) -> Option<&'static str> {
    let last = state.runs_of_schedule(key).rfind(|run| run.state.has_ended());
    let has_succeeded = last.is_some_and(|run| run.state == RunState::Succeeded);
    has_succeeded.then_some("has succeeded")
}
