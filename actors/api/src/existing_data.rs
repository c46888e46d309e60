//! Finds data that the hosts had before an apply: docker compose volumes and bound directories.
//!
//! No service starts on an empty volume or directory while another node has its data.

use crate::adoption::{adopt_volumes, new_volumes};
use crate::backend::{Inventory, InventoryRequest};
use crate::context::Api;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Mount, PlacementPolicy, ServiceSpec,
};
use jaco_model::view::{PathKind, ProjectFiles, Warning};
use jaco_model::{ErrorCode, Fault, level};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

type Found<'a> = [(&'a Node, Inventory)];

/// Queries the nodes that are up, and adjusts the volumes and placement in `spec` to the data
/// found.
pub(crate) async fn apply_to_spec(
    api: &Api,
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Node>,
) -> Result<Vec<Warning>, Fault> {
    if state.feature_level() < level::COMPOSE {
        return Ok(Vec::new());
    }
    let candidates = new_volumes(state, spec, project);
    let free = spec.services.values().filter(|it| state.nodes.len() > 1 && is_unpinned(it));
    let request = InventoryRequest {
        volumes: candidates.values().flatten().cloned().collect(),
        paths: free
            .flat_map(|it| &it.container.mounts)
            .filter_map(Mount::bind_source)
            .map(str::to_owned)
            .collect(),
        pool_growth: None,
    };
    if request == InventoryRequest::default() {
        return Ok(Vec::new());
    }
    let query = async |node: &Arc<Node>| match node.status {
        NodeStatus::Down => Err(Fault::new(ErrorCode::NodeUnreachable, "it is down")),
        _ => api.backend.inventory(&node.id, &request).await,
    };
    let responses = futures_util::future::join_all(state.nodes.values().map(query)).await;
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (node, response) in state.nodes.values().map(AsRef::<Node>::as_ref).zip(responses) {
        match response {
            Ok(mut inventory) => {
                // The caller sees more of its own host than the daemon does.
                let seen =
                    project.paths.iter().filter(|_| home.is_some_and(|home| home.id == node.id));
                inventory
                    .paths
                    .extend(seen.map(|(path, kind)| (path.clone(), *kind != PathKind::Missing)));
                found.push((node, inventory));
            }
            Err(fault) => {
                let message =
                    format!("{} was not searched for existing data: {}", node.name, fault.message);
                warnings.push(Fault { message, ..fault });
            }
        }
    }
    adopt_volumes(spec, &candidates, &found, project.volumes)?;
    for service in spec.services.values_mut().filter(|it| is_unpinned(it)) {
        // Excluding a node that already runs the service would evict its replicas.
        let running: BTreeSet<_> = state
            .instances_of_service(&(spec.name.clone(), service.name.clone()))
            .map(|it| &it.node)
            .collect();
        for node in
            lacking_paths(service, &found).into_iter().filter(|node| !running.contains(&node.id))
        {
            service.placement.constraints.push(Constraint {
                key: ConstraintKey::Hostname,
                equal: false,
                value: node.name.to_string(),
            });
        }
    }
    Ok(warnings)
}

fn is_unpinned(service: &ServiceSpec) -> bool {
    matches!(service.placement.policy, PlacementPolicy::Spread | PlacementPolicy::Pack)
        && !service
            .placement
            .constraints
            .iter()
            .any(|it| it.equal && it.key == ConstraintKey::Hostname)
}

/// Returns the nodes that lack a bound path which another node has, unless that would exclude every
/// eligible node.
fn lacking_paths<'a>(service: &ServiceSpec, found: &Found<'a>) -> Vec<&'a Node> {
    let lacks = |inventory: &Inventory, mount: &Mount| {
        mount.bind_source().is_some_and(|path| {
            // A directory that the daemon cannot see counts as missing if it is to hold data.
            let is_here =
                inventory.paths.get(path).copied().unwrap_or(mount.host_folder().is_none());
            !is_here && found.iter().any(|(_, other)| other.paths.get(path) == Some(&true))
        })
    };
    let admitted = found.iter().filter(|(node, _)| service.placement.admits(node));
    let (lacking, having): (Vec<_>, Vec<_>) =
        admitted.partition(|(_, it)| service.container.mounts.iter().any(|mount| lacks(it, mount)));
    lacking.into_iter().filter(|_| !having.is_empty()).map(|(node, _)| *node).collect()
}
