//! Expands the templates of an instance's container.

use jaco_model::entity::Instance;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_queries::task_of;
use jaco_state::State;
use std::sync::Arc;

/// Returns the spec with this instance's own service, and the templates of its container expanded.
pub(crate) fn fill(
    state: &State,
    instance: &Instance,
    spec: &Arc<DeploymentSpec>,
    service: &ServiceSpec,
) -> Arc<DeploymentSpec> {
    let mut spec = spec.clone();
    if instance.run.is_some() {
        Arc::make_mut(&mut spec).services.insert(instance.service.clone(), service.clone());
    }
    let mut texts = service.container.environment.values().chain(&service.container.hostname);
    if (service.container.expands_mounts || texts.any(|text| text.contains("{{")))
        && let Some(own) = Arc::make_mut(&mut spec).services.get_mut(&service.name)
    {
        let task = task_of(state, instance, service);
        own.container = task.with_mounts().into_owned();
        for text in own.container.environment.values_mut().chain(&mut own.container.hostname) {
            *text = task.text(text);
        }
    }
    spec
}
