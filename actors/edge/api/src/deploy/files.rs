//! The uploaded files of deployments: their versions, and the writes of containers to them.

use crate::server::cluster_handle::Cluster;
use jaco_endpoints::view::{MountedFileView, WrittenFileRow};
use jaco_model::DeploymentName;
use jaco_model::spec::DeploymentSpec;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Brings the record of written files up to date, before a command that depends on it.
pub(crate) async fn collect_writes(cluster: &Cluster, deployment: Option<&DeploymentName>) {
    if cluster.content.collect_writes(deployment).await {
        // Without a leader the command fails by itself, or works on the local state.
        let _ = cluster.read(true).await;
    }
}

/// Returns the files, secrets and configs that a revision mounts.
pub(crate) fn mounted(state: &State, spec: &DeploymentSpec) -> Vec<MountedFileView> {
    let views = spec.files().map(|file| {
        let object = file.source.external().and_then(|name| state.resolve_object(&spec.name, name));
        let name = file.source.to_string();
        let newest = object.map(|object| object.content.clone());
        (name.clone(), MountedFileView { name, content: file.content.clone(), newest })
    });
    views.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns the written files of one deployment, or of all that exist.
pub(crate) fn written(state: &State, of: Option<&DeploymentName>) -> Vec<WrittenFileRow> {
    let copies = state.written_files().filter(|copy| {
        of.map_or(state.deployments.contains_key(&copy.deployment), |name| copy.deployment == *name)
    });
    let rows = copies.map(|copy| {
        let users = state.users_of_file(copy).chain(state.stopped_users(copy));
        let users = users.map(|instance| instance.id.replica.to_string());
        WrittenFileRow {
            deployment: copy.deployment.to_string(),
            path: copy.key.clone(),
            host: jaco_state::host_of(state, &copy.node),
            volume: copy.name.clone(),
            replicas: users.collect::<BTreeSet<_>>().into_iter().collect(),
        }
    });
    rows.collect()
}
