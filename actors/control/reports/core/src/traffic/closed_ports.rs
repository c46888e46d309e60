//! The ports of routes in a wait: those that are not judged yet, and the closed ones that have not
//! failed the rollout.

use jaco_model::entity::{Desired, Instance, RolloutState};
use jaco_model::{DeploymentName, Fault, ServiceName};
use jaco_queries::{inherited_route_ports, judged_ports, unreachable_by_routes};
use jaco_state::State;

/// Returns true if a route has a new port or service, and the rollout that judges it has not begun.
/// The deployment looks converged until then, because no container changes.
pub fn awaits_route_rollout(state: &State, name: &DeploymentName) -> bool {
    let Some(current) = state.current(name) else { return false };
    current.spec.services.keys().any(|service| {
        let key = (name.clone(), service.clone());
        let judged = state.rollouts.get(&key).and_then(|rollout| state.revision(name, rollout.to));
        let Some(judged) = judged else { return false };
        let is_serving = state.instances_of_service(&key).any(|instance| serves(instance));
        let has_new_port =
            !judged_ports(&current.spec, service).is_subset(&judged_ports(&judged.spec, service));
        let inherited = inherited_route_ports(state, &judged.spec, &current.spec, service);
        is_serving && (has_new_port || !inherited.is_empty())
    })
}

/// Returns the fault of a closed port that holds up the service's rollout.
pub fn awaited_route_port(
    state: &State,
    name: &DeploymentName,
    service: &ServiceName,
) -> Option<Fault> {
    let key = (name.clone(), service.clone());
    if state.rollouts.get(&key)?.state != RolloutState::InProgress {
        return None;
    }
    let hash = state.current(name)?.hashes.get(service)?;
    let is_awaited = |instance: &Instance| {
        let status = &instance.status;
        let has_open_port = status.route_ports.as_ref().is_some_and(|found| !found.open.is_empty());
        let has_visitors = status.state.is_ready() && has_open_port;
        instance.spec_hash == *hash && status.fault.is_none() && !has_visitors
    };
    state
        .instances_of_service(&key)
        .filter(|instance| is_awaited(instance))
        .find_map(|instance| unreachable_by_routes(state, instance))
}

/// Returns a warning for each service with a ready replica that the proxy cannot connect to.
pub fn route_port_warnings(state: &State, name: &DeploymentName) -> Vec<Fault> {
    let mut warnings = Vec::new();
    for service in state.services_with_replicas(name) {
        let key = (name.clone(), service.clone());
        let fault = state
            .instances_of_service(&key)
            .filter(|instance| serves(instance))
            .find_map(|instance| unreachable_by_routes(state, instance));
        if let Some(fault) = fault {
            let message = format!("{service}: {}", fault.message);
            warnings.push(Fault { message, ..fault }.with_service(&service));
        }
    }
    warnings
}

fn serves(instance: &Instance) -> bool {
    instance.desired == Desired::Run && instance.status.state.is_ready()
}
