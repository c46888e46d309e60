//! Tells of a new volume that the replicas of a service would share under Compose, but not here.

use jaco_endpoints::view::Warning;
use jaco_model::data::{Declaration, declared_data};
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, eligible_nodes};

pub(super) fn warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for service in spec.services.values().filter(|service| may_spread(state, spec, service)) {
        for used in declared_data(spec, service) {
            let Declaration::Volume(key, volume) = used.declaration else { continue };
            let current = state.current(&spec.name);
            let is_new = state.volumes_named(&volume.name).next().is_none()
                && current.is_none_or(|record| !record.spec.volumes.contains_key(key));
            let is_unspecified = !volume.external && !volume.per_replica;
            if is_new && is_unspecified && used.is_writable_part() {
                warnings.push(warning(service, key));
            }
        }
    }
    warnings
}

/// Returns true if the replicas can get to several nodes, and the file has not asked for that.
fn may_spread(state: &State, spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    matches!(service.mode, ServiceMode::Replicated { replicas } if replicas > 1)
        && service.placement.max_per_node != Some(1)
        && !volumes.any(|volume| volume.shared)
        && eligible_nodes(state, &service.placement).nth(1).is_some()
}

fn warning(service: &ServiceSpec, key: &str) -> Warning {
    let message = format!(
        "each node with a replica of {} gets a volume {key} of its own, with other files; \
         `x-jaco: {{shared: true}}` on the volume keeps the replicas on one node with one volume",
        service.name
    );
    Fault::new(ErrorCode::ValidationFailed, message).with_service(&service.name)
}
