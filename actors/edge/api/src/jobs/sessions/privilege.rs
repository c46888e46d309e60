//! Keeps a caller without the privileged right out of the containers of privileged services.

use crate::deploy::apply::gather::search;
use crate::server::context::Api;
use jaco_api_core::{InventoryRequest, Search};
use jaco_model::access::Rights;
use jaco_model::command::SessionKind;
use jaco_model::entity::Instance;
use jaco_model::spec::{DeploymentSpec, NetworkMode};
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName};
use std::collections::BTreeSet;

/// Rejects a session that would give the caller the privileges of a service.
pub(super) async fn check_unprivileged(
    api: &Api,
    instance: &Instance,
    kind: SessionKind,
) -> Result<(), Fault> {
    let state = api.states.unfiltered();
    let (spec, service) = state.specs_of(instance).ok_or_else(|| {
        Fault::new(ErrorCode::NotFound, format!("{} has been removed", instance.id))
    })?;
    // Ports give no privileges, unless they are those of the host.
    if kind == SessionKind::PortForward && service.container.network_mode == NetworkMode::Networks {
        return Ok(());
    }
    let mut volumes = BTreeSet::new();
    if has_volumes(spec) {
        let request = InventoryRequest { lists_privileged_volumes: true, ..Default::default() };
        volumes.extend(api.backend.inventory(&instance.node, &request).await?.privileged_volumes);
    }
    state.check_unprivileged_session(spec, &instance.service, &volumes)
}

/// Like [`check_unprivileged`], for a run that any node may get.
pub(crate) async fn check_run_privilege(
    api: &Api,
    rights: &Rights,
    spec: &DeploymentSpec,
    service: &ServiceName,
) -> Result<(), Fault> {
    if rights.privileged {
        return Ok(());
    }
    let state = api.states.unfiltered();
    let lists_privileged_volumes = has_volumes(spec);
    let request = InventoryRequest { lists_privileged_volumes, ..Default::default() };
    let Search { found, unsearched } = search(api, &state, request).await;
    let volumes =
        found.iter().flat_map(|(_, inventory)| inventory.privileged_volumes.clone()).collect();
    state.check_unprivileged_session(spec, service, &volumes)?;

    // The run would wait for the node of its volume, which has not told the volume's options.
    let is_silent = |node: &NodeId| !found.iter().any(|(answered, _)| answered.id == *node);
    let is_unknown = |key: &&str| {
        let mut records = state.volumes.values().filter(|record| record.deployment == spec.name);
        spec.volumes.get(*key).is_some_and(|volume| volume.external)
            || records.any(|record| record.key == *key && is_silent(&record.node))
    };
    let unknown = spec
        .runnable(service.as_str())
        .and_then(|runnable| runnable.mounted_volumes().find(is_unknown));
    let Some((fault, key)) = unsearched.into_iter().next().zip(unknown) else { return Ok(()) };
    let hint = format!("a token needs the privileged right to use the volume {key} meanwhile");
    Err(fault.with("hint", hint))
}

fn has_volumes(spec: &DeploymentSpec) -> bool {
    spec.all_services().any(|service| service.mounted_volumes().next().is_some())
}
