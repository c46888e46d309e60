//! The progress lines of a wait: counts the replicas that are done, and describes the others.

use crate::deploy::replicas::assess_for_users;
use crate::server::context::Api;
use jaco_endpoints::view::{Exemption, ServiceProgress, WaitFor};
use jaco_model::entity::{Desired, InstanceState, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{Fault, Millis, ServiceName};
use jaco_queries::instance_awaiting_requests;
use jaco_reports::{Goal, awaited_route_port, waiver_of};
use jaco_state::{Assessment, State, Verdict, host_of, wanted_count};
use jaco_why::crash_loop_fault;
use std::collections::BTreeMap;

/// The crash loop of each service that a wait has to outlast.
pub(crate) type CrashLoops = BTreeMap<ServiceName, Fault>;

/// Returns the progress of the goal's services. `stale` is the reason why `state` may be out of
/// date.
pub(crate) fn service_progress(
    api: &Api,
    state: &State,
    goal: Goal<'_>,
    crash_loops: &CrashLoops,
    stale: Option<&Fault>,
) -> Vec<ServiceProgress> {
    let Some(deployment) = state.deployments.get(goal.deployment) else { return Vec::new() };
    let progress = |service: &ServiceSpec| {
        let name = service.name.to_string();
        let wanted = wanted_count(state, deployment, service);
        let mut view = ServiceProgress { name, wanted, ..ServiceProgress::default() };
        let mut doing: BTreeMap<Activity, u32> = BTreeMap::new();
        let replicas = goal.replicas(state, service);
        let waiver = waiver_of(state, goal.deployment, &service.name);
        let is_scheduled = service.is_scheduled() && replicas.is_empty();
        view.exemption = waiver.clone().or(is_scheduled.then_some(Exemption::Scheduled));
        view.doing.extend(view.exemption.as_ref().map(|exemption| exemption.activity().to_owned()));
        view.completed = waiver.is_none()
            && !replicas.is_empty()
            && replicas
                .iter()
                .all(|replica| replica.is_done() && replica.verdict == Verdict::Finished);
        let mut is_replacing = false;
        let mut count = |replica: &Assessment<'_>| {
            let next = awaited_replacement(state, replica);
            let serving = instance_awaiting_requests(state, &replica.replica.id);
            is_replacing |=
                next.is_some() || serving.is_some_and(|old| old.desired == Desired::Stop);
            let what = next.map_or_else(
                || activity(api, state, replica),
                |next| Activity::explained("to be replaced", next),
            );
            *doing.entry(what).or_default() += 1;
        };
        for replica in replicas {
            let is_busy = (waiver.is_some() && !replica.state.has_ended())
                || instance_awaiting_requests(state, &replica.replica.id).is_some();
            if replica.is_done() && is_busy {
                count(&replica);
            }
            match replica.verdict {
                _ if replica.is_done() => view.running += 1,
                Verdict::Failed(_) if replica.instance.is_some() => view.failed += 1,
                _ => count(&replica),
            }
        }
        let mut with_message = Vec::new();
        for (what, n) in doing {
            with_message.extend(what.has_message.then_some(view.doing.len()));
            view.doing.push(format!("{n} {}", what.text));
        }
        let awaited_port = awaited_route_port(state, goal.deployment, &service.name);
        if let Some(fault) = awaited_port.as_ref().or(crash_loops.get(&service.name)) {
            with_message.push(view.doing.len());
            view.doing.push(format!("waiting: {}", fault.message));
        }
        view.doing.extend(stale.map(|cause| format!("as last known ({})", cause.code)));
        view.with_message = (!view.doing.is_empty()).then_some(with_message);
        view.replacing = (!view.doing.is_empty()).then_some(is_replacing);
        let serves = wanted > 0 && view.running == wanted && !view.completed;
        if serves && view.doing.is_empty() {
            view.monitor_ms = awaited_monitor(state, goal, service).map(|monitor| monitor.0);
        }
        view
    };
    goal.services(state).map(progress).collect()
}

/// Returns the crash loops that keep services from being healthy although their replicas run. No
/// other goal waits for that, or an apply that mends the program would take minutes to succeed.
pub(crate) fn awaited_recoveries(api: &Api, state: &State, goal: Goal<'_>) -> CrashLoops {
    if goal.condition != WaitFor::Healthy {
        return CrashLoops::new();
    }
    let now = api.backend.cluster_time();
    let of_service = |service: &ServiceSpec| {
        let key = (goal.deployment.clone(), service.name.clone());
        let fault =
            state.replicas_of(&key).find_map(|replica| crash_loop_fault(state, replica, now))?;
        Some((service.name.clone(), fault))
    };
    goal.services(state).filter_map(of_service).collect()
}

/// Returns the service's `monitor` if the goal waits for an update to a new version.
fn awaited_monitor(state: &State, goal: Goal<'_>, service: &ServiceSpec) -> Option<Millis> {
    let rollout = state.rollouts.get(&(goal.deployment.clone(), service.name.clone()))?;
    let current = state.current(goal.deployment)?;
    let old_hash = state.revision(goal.deployment, rollout.from?)?.hashes.get(&service.name)?;
    let is_updating = rollout.state == RolloutState::InProgress
        && rollout.to == current.number
        && !rollout.is_rollback
        && current.hashes.get(&service.name) != Some(old_hash);
    let is_job = current.spec.job(service).is_some();
    (goal.condition == WaitFor::Active && is_updating && !is_job).then_some(service.update.monitor)
}

/// Returns the verdict on the replacement of an old instance that has no successor yet.
fn awaited_replacement<'a>(state: &State, assessed: &'a Assessment<'_>) -> Option<&'a Verdict> {
    let old = assessed.instance?;
    let next = assessed.replacement.as_ref()?;
    let is_stopping = state.is_stopped(&assessed.replica.deployment, &assessed.replica.service)
        && assessed.state != InstanceState::Lost;
    let has_successor =
        state.instances_of(&old.id.replica).last().is_some_and(|newest| newest.id > old.id);
    let waits = assessed.verdict.is_available() || next.obstacle().is_some();
    (waits && !is_stopping && !has_successor).then_some(next)
}

/// Describes the newest instance of a replica that is not done, or the wait for one.
fn activity(api: &Api, state: &State, assessed: &Assessment<'_>) -> Activity {
    if assessed.obstacle().is_none()
        && let Some(serving) = instance_awaiting_requests(state, &assessed.replica.id)
    {
        let host = host_of(state, &serving.node);
        return Activity::plain(format!("to stop on {host} once running requests have ended"));
    }
    let is_stopped = state.is_stopped(&assessed.replica.deployment, &assessed.replica.service);
    let shown = match assessed.instance {
        None if is_stopped => return Activity::plain("stopped".to_owned()),
        None => return Activity::explained("pending", &assessed.verdict),
        Some(instance) if is_stopped && assessed.state != InstanceState::Lost => {
            return Activity::plain(format!("stopping {}", host_of(state, &instance.node)));
        }
        Some(instance) => instance,
    };
    let successor =
        state.instances_of(&shown.id.replica).last().filter(|instance| instance.id > shown.id);
    let instance = match (successor, &assessed.replacement) {
        (Some(successor), Some(_)) => successor,
        _ => shown,
    };
    let (shown, verdict) = assess_for_users(state, instance);
    if verdict.reason().is_some_and(Fault::awaits_deploy_backup) {
        return Activity::backing_up();
    }
    let pull = (shown == InstanceState::Pulling).then(|| api.images.progress(instance));
    let lead = format!("{} {}", shown.as_str(), host_of(state, &instance.node));
    match (pull.flatten(), verdict.reason()) {
        (Some(pull), _) => Activity::plain(format!("{lead} ({pull})")),
        (None, Some(fault)) if shown == InstanceState::Lost => {
            Activity::plain(format!("{lead} ({})", fault.code))
        }
        (None, _) => Activity::explained(&lead, &verdict),
    }
}

/// The description of a replica that is not done.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Activity {
    text: String,
    /// The text ends in the message of an error.
    has_message: bool,
}

impl Activity {
    fn plain(text: String) -> Activity {
        Activity { text, has_message: false }
    }

    fn backing_up() -> Activity {
        Activity::plain("waiting, backing up the data first".to_owned())
    }

    fn explained(lead: &str, verdict: &Verdict) -> Activity {
        let Some(fault) = verdict.reason() else { return Activity::plain(lead.to_owned()) };
        if fault.awaits_deploy_backup() {
            return Activity::backing_up();
        }
        Activity { text: format!("{lead} ({}): {}", fault.code, fault.message), has_message: true }
    }
}
