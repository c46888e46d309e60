//! The stopped and scaled services of a deployment, and the namespace and templates of an instance.

use jaco_model::entity::Instance;
use jaco_model::spec::ServiceSpec;
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ServiceName};
use jaco_state::State;
use jaco_views::OverrideView;

/// Returns the names of the stopped services.
pub fn stopped_services(state: &State, deployment: &DeploymentName) -> Vec<String> {
    let stopped =
        state.deployments.get(deployment).into_iter().flat_map(|deployment| &deployment.stopped);
    stopped.map(ToString::to_string).collect()
}

/// Returns the replica counts of the files that `jaco scale` overrides.
pub fn scale_overrides(state: &State, deployment: &DeploymentName) -> Vec<OverrideView> {
    let scale =
        state.deployments.get(deployment).into_iter().flat_map(|deployment| &deployment.scale);
    scale
        .map(|(service, scaled)| OverrideView {
            service: service.to_string(),
            file: scaled.file,
            replicas: scaled.replicas,
        })
        .collect()
}

/// Returns the expander of an instance's templates. `service` is the spec that it runs.
pub fn task_of<'a>(state: &'a State, instance: &'a Instance, service: &'a ServiceSpec) -> Task<'a> {
    Task {
        deployment: &instance.deployment,
        service,
        slot: &instance.slot,
        node: state.nodes.get(&instance.node).map(AsRef::as_ref),
        instance: Some(instance),
    }
}

/// Returns the running instance of `service` whose network namespace `instance` joins.
pub fn namespace_owner<'a>(
    state: &'a State,
    instance: &Instance,
    service: &ServiceName,
) -> Option<&'a Instance> {
    let is_host = |other: &&Instance| {
        other.deployment == instance.deployment
            && other.service == *service
            && other.run.is_none()
            && other.status.state.has_process()
    };
    state.instances_on(&instance.node).map(AsRef::as_ref).find(is_host)
}
