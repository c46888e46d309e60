//! The services that a deployment needs in order to count as running, and its wish to survive a host.

use jaco_model::entity::Deployment;
use jaco_model::spec::{DeploymentSpec, ServiceSpec, StandbySpec};
use jaco_model::{DeploymentName, Millis, ServiceName, lease};
use jaco_state::{State, assess};

/// Returns the services that should have a replica at all times: no jobs, and none that is stopped.
pub fn lasting_services<'a>(state: &'a State, name: &DeploymentName) -> Vec<&'a ServiceSpec> {
    let Some((deployment, record)) = state.deployments.get(name).zip(state.current(name)) else {
        return Vec::new();
    };
    if deployment.deleting.is_some() {
        return Vec::new();
    }
    let is_lasting = |service: &&ServiceSpec| {
        !deployment.stopped.contains(&service.name)
            && state.wanted_replicas(deployment, service) != Some(0)
            && record.spec.job(service).is_none()
    };
    record.spec.services.values().filter(is_lasting).collect()
}

/// Returns true if a replica of the service is available on a node that is up.
pub fn is_serving(state: &State, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let mut replicas = state.replicas_of(&(deployment.clone(), service.clone()));
    replicas.any(|replica| assess(state, replica).verdict.is_available())
}

/// Returns those of the [`lasting_services`] that have no available replica.
pub fn interrupted_services<'a>(state: &'a State, name: &DeploymentName) -> Vec<&'a ServiceSpec> {
    let mut services = lasting_services(state, name);
    services.retain(|service| !is_serving(state, name, &service.name));
    services
}

/// Returns the time for which its own keys let a lost replica wait for its node.
pub fn rescheduling_delay(spec: &DeploymentSpec, service: &ServiceSpec) -> Millis {
    let lease = if service.singleton { Millis::from(lease::FAIL_OVER_AFTER) } else { Millis(0) };
    let volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    let graces = volumes.filter_map(|volume| volume.recreate_after);
    graces.chain(service.on_node_loss.grace).fold(lease, Millis::max)
}

/// Returns true if a deployment is in use, and has `auto` or `sync` for the project or a service.
pub fn asks_to_survive(state: &State, deployment: &Deployment) -> bool {
    let Some(record) = state.current(&deployment.name) else { return false };
    let of_project = record.spec.project_data.iter().filter_map(|data| data.standby.as_ref());
    let of_services = record.spec.services.values().filter_map(|service| service.standby.as_ref());
    of_project.chain(of_services).any(StandbySpec::fails_over)
        && !lasting_services(state, &deployment.name).is_empty()
}
