//! Replicas that never become ready, or do not stay so, whatever the cluster does. They give the
//! checks of `check/explanations.rs` something to be wrong about.

use crate::client::spec::{apply, service};
use crate::clock::START;
use crate::event::HostId;
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::spec::{
    Condition, Constraint, ConstraintKey, Dependency, FailureAction, Probe, ProbeCheck, ProbeSpec,
    RestartCondition, ServiceSpec,
};
use jaco_model::{DeploymentName, ErrorCode, InstanceId, Millis, ServiceName};
use jaco_runtime_core::{Effect, Input, PullFault, PullReason};

/// The deployment of these services.
pub(crate) const HOPELESS: &str = "hopeless";

/// The services, each with the codes by which `why` may explain it once all faults have ended.
pub(crate) const CAUSES: [(&str, &[ErrorCode]); 6] = [
    ("sick", &[ErrorCode::Unhealthy, ErrorCode::StartTimeout]),
    ("imageless", &[ErrorCode::ImagePullFailed]),
    ("unplaced", &[ErrorCode::Unschedulable]),
    ("dependent", &[ErrorCode::DependsOnUnmet]),
    ("crashing", &[ErrorCode::RestartExhausted]),
    ("quitting", &[ErrorCode::ContainerExited, ErrorCode::RestartExhausted]),
];

/// Time for which the process of `quitting` serves, in milliseconds.
const QUITS_AFTER_MS: u64 = 6_000;

/// Builds the deployment.
pub(crate) fn deployment() -> Command {
    let mut request = apply(&DeploymentName::from(HOPELESS), 0, 0, 1, None);
    let pin = request.images.values().next().cloned().unwrap_or_default();
    let services = CAUSES.map(|(name, _)| (ServiceName::from(name), spec(name)));
    request.images = services.iter().map(|(name, _)| (name.clone(), pin.clone())).collect();
    request.spec.services = services.into();
    Command::Apply(Box::new(request))
}

fn spec(name: &str) -> ServiceSpec {
    let mut spec = ServiceSpec { name: ServiceName::from(name), ..service(0, 1) };
    // A paused rollout would give every replica a reason, and hold up the removal of nodes.
    spec.update.failure_action = FailureAction::Continue;
    match name {
        "sick" => {
            let second = Millis::secs(1);
            let probe = Probe {
                check: ProbeCheck::Tcp { port: 80 },
                interval: second,
                start_interval: second,
                timeout: second,
                failure_threshold: 3,
                success_threshold: 1,
                start_period: Millis(0),
            };
            spec.probe = Some(ProbeSpec { readiness: Some(probe), liveness: None });
        }
        "unplaced" => {
            let (key, value) = (ConstraintKey::Hostname, "nowhere".to_owned());
            spec.placement.constraints.push(Constraint {
                ignores_case: false,
                key,
                equal: true,
                value,
                data: [].into(),
            });
        }
        "dependent" => spec.depends_on.push(Dependency {
            service: ServiceName::from("unplaced"),
            condition: Condition::ServiceStarted,
            required: true,
            restart: false,
        }),
        "crashing" => spec.restart.max_attempts = Some(1),
        "quitting" => spec.restart.condition = RestartCondition::OnFailure,
        _ => {}
    }
    spec
}

/// Returns true if the instance belongs to this service of the deployment.
pub(crate) fn is_of(instance: &InstanceId, service: &str) -> bool {
    let rest = instance.replica.as_str().strip_prefix(HOPELESS);
    rest.and_then(|rest| rest.strip_prefix('-')).is_some_and(|rest| rest.starts_with(service))
}

/// Returns the failure of an operation that can never succeed.
pub(crate) fn hopeless_reply(world: &World, host: HostId, effect: &Effect) -> Option<Input> {
    match effect {
        Effect::Pull { op, instance, .. } if is_of(instance, "imageless") => {
            let (reason, message) = (PullReason::NotFound, "no such image".to_owned());
            let fault = PullFault { reason, message, retry_after_ms: None };
            Some(Input::Pulled { op: *op, result: Err(fault) })
        }
        Effect::Probe { op, container, .. } => {
            let instance = world.host(host).engine.inspect(container)?.instance?;
            let result = Err("connection refused".to_owned());
            is_of(&instance, "sick").then_some(Input::Probed { op: *op, result })
        }
        _ => None,
    }
}

/// Ends the processes that are due to exit.
pub(crate) fn end_hopeless_processes(world: &mut World) {
    let now_ms = START + world.now / 1_000;
    let mut due = Vec::new();
    for host in &world.hosts {
        for facts in host.engine.containers().filter(|facts| facts.running) {
            let Some((id, started)) = facts.instance.as_ref().zip(facts.started_at_ms) else {
                continue;
            };
            if is_of(id, "crashing") {
                due.push((host.id, facts.id.clone(), 1));
            } else if is_of(id, "quitting")
                && has_served(world, id)
                && now_ms > started + QUITS_AFTER_MS
            {
                due.push((host.id, facts.id.clone(), 0));
            }
        }
    }
    for (host, container, code) in due {
        world.end_process(host, container, code);
    }
}

/// A process that exits before its node has seen its open port cannot be told from a job.
fn has_served(world: &World, id: &InstanceId) -> bool {
    let instance = world.ledger.newest.instances.get(id);
    instance.is_some_and(|instance| !instance.status.listening.is_empty())
}
