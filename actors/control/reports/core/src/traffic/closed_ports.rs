//! The ports of routes at the end of a wait: those that are not judged yet, and the closed ones that
//! have not failed the rollout.

use jaco_model::entity::{Desired, Instance};
use jaco_model::{DeploymentName, Fault, level};
use jaco_queries::{judged_ports, unreachable_by_routes};
use jaco_state::State;

/// Returns true if a route has a new port, and the rollout that judges it has not begun. The
/// deployment looks converged until then, because no container changes.
pub fn awaits_route_rollout(state: &State, name: &DeploymentName) -> bool {
    if state.feature_level() < level::ROUTE_PORTS {
        return false;
    }
    let Some(current) = state.current(name) else { return false };
    current.spec.services.keys().any(|service| {
        let key = (name.clone(), service.clone());
        let judged = state.rollouts.get(&key).and_then(|rollout| state.revision(name, rollout.to));
        let Some(judged) = judged else { return false };
        let is_serving = state.instances_of_service(&key).any(|instance| serves(instance));
        is_serving
            && !judged_ports(&current.spec, service).is_subset(&judged_ports(&judged.spec, service))
    })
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
