//! The values of Docker's service templates for one instance.

use jaco_model::entity::Instance;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::{self, HOSTNAME, LABEL_PREFIX, SLOT};
use jaco_state::State;
use std::sync::Arc;

/// The spec with the hostname and the environment of this instance filled in.
pub(crate) fn fill(
    state: &State,
    instance: &Instance,
    spec: &Arc<DeploymentSpec>,
    service: &ServiceSpec,
) -> Arc<DeploymentSpec> {
    let mut spec = spec.clone();
    let mut texts = service.container.environment.values().chain(&service.container.hostname);
    if state.feature_level() >= jaco_model::level::COMPOSE
        && texts.any(|text| text.contains("{{"))
        && let Some(own) = Arc::make_mut(&mut spec).services.get_mut(&service.name)
    {
        for text in own.container.environment.values_mut().chain(&mut own.container.hostname) {
            *text = template::expand(text, |name| value(state, instance, service, name));
        }
    }
    spec
}

fn value(state: &State, instance: &Instance, service: &ServiceSpec, name: &str) -> Option<String> {
    let node = state.nodes.get(&instance.node)?;
    Some(match name {
        // Stack files look these two up in DNS, as in `tasks.{{.Service.Name}}`.
        ".Service.Name" => instance.service.to_string(),
        ".Task.Name" => instance.id.replica.to_string(),
        ".Service.ID" => format!("{}-{}", instance.deployment, instance.service),
        ".Task.ID" => instance.id.to_string().replace('.', "-"),
        SLOT => instance.slot.task_slot(),
        HOSTNAME => node.name.to_string(),
        ".Node.ID" => node.id.to_string(),
        ".Node.Platform.OS" => node.facts.platform.os.clone(),
        ".Node.Platform.Architecture" => node.facts.platform.arch.clone(),
        _ => service.labels.get(name.strip_prefix(LABEL_PREFIX)?).cloned().unwrap_or_default(),
    })
}
